/**
 * `machine restore` brings a lost swarm back on new hosts from its recovery file (docs/recovery.md).
 * The first host reads the backup itself, so no data passes through the user's computer.
 *
 * A restore pauses the swarm's backups, and this command resumes them last. So paused backups mark
 * an unfinished restore, which a second run continues. `restore-finish.ts` has the later steps.
 */
import { assert, defined } from '../../lib/assert.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt, objectAt, textAt } from '../../lib/json/json.ts'
import type { StoredRestorePlanJson } from '../../rules/api/backups.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { Recovery } from '../../rules/data/recovery-file.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { checkCurrent, getSwarmId, readRecoveryFile } from '../backup/recovery-file.ts'
import type { Invocation, World } from '../command.ts'
import { findSetting } from '../context/choice.ts'
import { checkContextName, findContext, saveContext, useContext } from '../context/store.ts'
import { parseLabels } from '../service/label.ts'
import { formatSshAddress, parseSshAddress } from '../ssh/address.ts'
import { usageError } from '../usage-error.ts'
import { formatMinute } from '../volume/phrases.ts'
import { findOwnNode, judgeHosts } from './checks.ts'
import { formSwarm, isEncrypting, reportEncryption } from './form-swarm.ts'
import { printMachines } from './list.ts'
import type { Login } from './login.ts'
import { Logins } from './logins.ts'
import { findInfo } from './old-machines.ts'
import { listPorts } from './port-checks.ts'
import { examine, forAll, type Host, type NewHost, prepareHosts, refuse } from './prepare.ts'
import { Progress } from './progress.ts'
import { readGivenReleases } from './release.ts'
import { listNodes, newAsker } from './remote-daemon.ts'
import { describeAnswering, findContextObstacle, judgeMembers } from './restore-checks.ts'
import { finishRestore } from './restore-finish.ts'
import { FIRST_CONTEXT } from './saved-machines.ts'
import { becomeRoot } from './sudo.ts'

const UNCHANGED = 'The hosts have tsswarm now, but no swarm was created or changed.'

type Request = Input<'POST /stored-backups/restore'>['body']

export async function restoreMachines(given: Invocation): Promise<void> {
  const { flags, world } = given
  const [path = '', ...names] = given.args
  const recovery = readRecoveryFile(path)
  checkCurrent(recovery, world.env)
  const addresses = names.map(parseSshAddress)
  const labels = parseLabels(flags.list('label'), 'label')
  const archives = await readGivenReleases(given)
  const [network, backup] = ['advertise-addr', 'backup'].map(flags.text)
  if (backup === '') throw usageError('--backup must not be empty')
  const isDrill = flags.has('drill')
  const name = chooseContextName(given, recovery)
  const progress = new Progress(world, flags)
  const logins = new Logins(world, progress)
  try {
    const opened = new Set<Login>()
    for (const address of addresses) opened.add(await logins.open(address))
    await becomeRoot([...opened], world)
    const hosts = await forAll([...opened], (login) => examine(login, world, progress))

    const begun = await findBegun(hosts, recovery.swarmId)
    const manager = (begun ?? defined(hosts[0], 'the command has a host')).login
    const swarm = objectAt(begun?.facts.info, 'Swarm')
    // The lost nodes must not keep new hosts from having their names.
    const nodes = (begun ? await listNodes(manager) : []).filter(
      (node) =>
        textAt(node, 'Status', 'State') !== 'down' ||
        hosts.some(({ facts }) => findOwnNode(facts, [node]) !== undefined),
    )
    const ownIds = nodes.map((node) => textAt(node, 'ID'))
    const dataPathPort = numberAt(swarm, 'Cluster', 'DataPathPort')
    refuse(judgeMembers(hosts, nodes, recovery.swarmId))
    refuse(judgeHosts(hosts, { nodes, ports: listPorts(dataPathPort), network }))
    if (!isDrill)
      await progress.during('swarm', 'looking for its old hosts', () =>
        refuseOldManagers(world, recovery, { name, ownIds }),
      )

    // Only the backup tells whether the swarm encrypts its networks.
    const encrypts = (all: readonly NewHost[]): boolean =>
      begun ? isEncrypting(swarm) : all.some(({ ip }) => isPublicAddress(ip))
    const known = { swarm, nodes, manager: begun?.login }
    const preparation = { ...known, world, progress, given: archives, network, encrypts }
    const newcomers = await prepareHosts(hosts, preparation)

    const ip = newcomers.find(({ login }) => login === manager)?.ip
    const request = { ...toRequest(recovery), Backup: backup, AdvertiseAddr: ip }
    const plan = await progress.during(manager.name, 'reading the backup', () =>
      readPlan(manager, request, path),
    )
    const answering = plan.OldNodes.filter(({ ID, Answers }) => Answers && !ownIds.includes(ID))
    if (!isDrill && answering.length > 0)
      throw stop(describeAnswering(answering.map(({ Name }) => Name)))
    const oldIds = plan.OldNodes.map(({ ID }) => ID).filter((id) => !ownIds.includes(id))
    const saved = findContext(world.env, name)
    const use = { isDrill, oldIds, ownIds, addresses: addresses.map(formatSshAddress) }
    const obstacle = saved && findContextObstacle(saved, use)
    if (obstacle !== undefined) throw stop(obstacle)

    if (begun) progress.say(manager.name, 'continuing the restore')
    else {
      const step = `restoring backup ${plan.Backup} of ${formatMinute(plan.Report.CreatedAt)}`
      const body = { ...request, Backup: plan.Backup }
      await progress.during(manager.name, step, () =>
        newAsker(manager).ask('POST /stored-backups/restore', { body }),
      )
    }
    const machines = saved?.machines.filter(({ nodeId }) => ownIds.includes(nodeId)) ?? []
    const context = { name, addresses: machines.map(({ address }) => address), machines }
    saveContext(world.env, context)
    if (!isDrill) useContext(world.env, name)
    const job = { world, progress, context, labels, spec: undefined, isManagerWanted: true }
    await formSwarm(hosts, newcomers, manager, job)
    await reportEncryption(manager, newcomers, progress)

    const session = { world, progress, manager, hosts }
    const { notes, failures } = await finishRestore(session, { plan, oldIds, isDrill })
    printMachines(world, flags, findContext(world.env, name) ?? context, await listNodes(manager))
    for (const note of [describeContext(given, name), ...notes]) progress.say('swarm', note)
    if (failures.length > 0) throw new Error(failures.join('\n'))
  } finally {
    await logins.close()
  }
}

function chooseContextName({ flags, hostFlags }: Invocation, { context }: Recovery): string {
  const named = flags.text('context')
  if (hostFlags.host || (hostFlags.context && named !== undefined))
    throw usageError('a restore is saved in one context: name it with --context after the command')
  const own = `${context || FIRST_CONTEXT}${flags.has('drill') ? '-drill' : ''}`
  const name = named ?? (hostFlags.context || own)
  checkContextName(name)
  return name
}

function describeContext({ flags, world }: Invocation, name: string): string {
  if (flags.has('drill')) return `look at the drill with 'tsswarm --context ${name} COMMAND'`
  const rival = findSetting({ host: undefined, context: undefined }, world.env)
  const isUsed = rival === undefined || rival.value === name
  return `commands ${isUsed ? 'now use' : `use, once you unset ${rival.source},`} the context "${name}" with the new hosts`
}

/** Returns a host on which a restore of the swarm has begun and not ended. */
async function findBegun(hosts: readonly Host[], swarmId: string): Promise<Host | undefined> {
  for (const host of hosts.filter(({ facts }) => getSwarmId(facts.info) === swarmId)) {
    // A manager that has survived alone cannot answer.
    const schedule = await newAsker(host.login)
      .ask('GET /backup-schedule', {})
      .catch(() => undefined)
    if (schedule?.Paused) return host
  }
  return undefined
}

async function refuseOldManagers(
  { env }: World,
  { swarmId, context }: Recovery,
  { name, ownIds }: { readonly name: string; readonly ownIds: readonly string[] },
): Promise<void> {
  const addresses = new Set(
    [name, context].flatMap((each) => findContext(env, each)?.addresses ?? []),
  )
  const isOld = (info: Json): boolean =>
    getSwarmId(info) === swarmId && !ownIds.includes(textAt(info, 'Swarm', 'NodeID'))
  const infos = await Promise.all(
    [...addresses]
      .filter((address) => address.startsWith('ssh://'))
      .map((address) => findInfo(parseSshAddress(address), env)),
  )
  const names = infos.filter(isOld).map((info) => textAt(info, 'Name'))
  if (names.length > 0)
    throw new SwarmError('failed-precondition', `${describeAnswering(names)}\nNothing was changed.`)
}

function toRequest({ swarmId, repository, password, credentials }: Recovery): Request {
  const encode = (text: string): string => Buffer.from(text).toString('base64')
  return {
    From: { Repository: repository, Password: encode(password), Credentials: encode(credentials) },
    SwarmID: swarmId,
  }
}

async function readPlan(login: Login, body: Request, path: string): Promise<StoredRestorePlanJson> {
  const plan = await newAsker(login)
    .ask('POST /stored-backups/restore', { plan: true, body })
    .catch((error: unknown) => {
      throw stop(`${messageOf(error)}\nThe repository, its password and its keys are in ${path}.`)
    })
  assert('Report' in plan, 'a plan gets a report')
  return plan
}

function stop(message: string): SwarmError {
  return new SwarmError('failed-precondition', `${message}\n${UNCHANGED}`)
}
