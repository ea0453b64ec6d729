/**
 * `tsswarm upgrade` logs in to all nodes, judges them (`plan.ts`) and uploads the release. Only then
 * does it upgrade one node after the other (`trial.ts`). It keeps no record, because the nodes tell
 * their versions. A second run therefore continues where the first one has ended.
 */
import { hash, randomUUID } from 'node:crypto'
import { defined } from '../../lib/assert.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import type { Invocation, World } from '../command.ts'
import type { Context } from '../context/store.ts'
import { findArchitecture } from '../machine/checks.ts'
import { readFacts } from '../machine/facts.ts'
import { printMachines } from '../machine/list.ts'
import type { Login } from '../machine/login.ts'
import { Logins } from '../machine/logins.ts'
import { forAll, refuse } from '../machine/prepare.ts'
import { Progress } from '../machine/progress.ts'
import { readTrust, removeUpload, upload } from '../machine/release.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { getChosenContext } from '../machine/saved-machines.ts'
import { becomeRoot } from '../machine/sudo.ts'
import { buildArchive } from '../release/archive.ts'
import { verifyArchive } from '../release/verify.ts'
import { parseSshAddress } from '../ssh/address.ts'
import { readTarget } from './archives.ts'
import { listFenceWarnings } from './fences.ts'
import { Managers, pause } from './managers.ts'
import {
  judgeDowngrade,
  listArchitectures,
  listBuildWarnings,
  listDowngradeWarnings,
} from './own-version.ts'
import {
  findSkipped,
  isManager,
  judgeAccess,
  judgeHosts,
  listIncluded,
  listPending,
  versionOf,
} from './plan.ts'
import { readMs } from './time-limit.ts'
import { readHostState, Trial, type Upgrade } from './trial.ts'
import { formatVerdict, RESUME_SCRIPT, TAKE_OVER_SCRIPT, UPLOAD_PREFIX } from './trial-script.ts'

const STOPPED =
  'The upgrade has stopped. A host puts its previous version back unless the new one was confirmed. To continue, run the command again.'
const DEBIAN_NOTE =
  'dpkg will still list the earlier Debian package. Reinstalling that package would put its version back'

type Host = { readonly id: string; readonly name: string; readonly login: Login }

export async function upgradeSwarm(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  // A busy host can need a minute, and a needless way back can stop its fenced tasks.
  const timeoutMs = readMs(flags, 'timeout', '90s')
  const monitorMs = readMs(flags, 'monitor', '10s')
  const context = getChosenContext(given)
  const progress = new Progress(world, flags)
  const read: typeof readTarget = (files, verify) =>
    progress.during('release', 'reading', () => readTarget(files, verify))
  const trust = readTrust(given, args)
  const named =
    args.length === 0
      ? undefined
      : await read(args, (path, packed) => verifyArchive(path, packed, trust))
  const logins = new Logins(world, progress)
  try {
    const { manager, nodes } = await logins.openManager(context.name, context.addresses)
    const skipping = { skipped: findSkipped(flags.list('skip'), nodes) }
    refuse(judgeAccess(nodes, context.machines, skipping))
    const target =
      named ??
      (await read(await buildOwn(listIncluded(nodes, skipping), world, progress), (_, packed) =>
        hash('sha256', packed),
      ))
    const plan = { ...skipping, target }
    const hosts: Host[] = []
    const managerLogins = [manager]
    for (const node of listIncluded(nodes, plan)) {
      const host = await logIn(node, context, logins)
      hosts.push(host)
      if (isManager(node)) managerLogins.push(host.login)
    }
    await becomeRoot([...new Set(hosts.map(({ login }) => login))], world)

    const managers = new Managers(managerLogins, world)
    const folder = UPLOAD_PREFIX + randomUUID()
    const byNode = new Map(hosts.map(({ id, login }) => [id, login]))
    const job = {
      ...plan,
      logins: byNode,
      world,
      progress,
      managers,
      upload: folder,
      timeoutMs,
      monitorMs,
    }
    try {
      await prepare(hosts, job, named === undefined)
      printMachines(world, flags, context, await upgradeNodes(hosts, job))
    } finally {
      await Promise.allSettled(hosts.map(({ login }) => removeUpload(login, folder)))
    }
  } finally {
    await logins.close()
  }
}

/** Returns the archives of this command's version for the processors of the nodes. */
async function buildOwn(
  nodes: readonly Json[],
  { env }: World,
  progress: Progress,
): Promise<readonly string[]> {
  const onProgress = (text: string): void => progress.say('release', text)
  const paths: string[] = []
  for (const architecture of listArchitectures(nodes))
    paths.push((await buildArchive(architecture, { env, onProgress })).path)
  return paths
}

async function logIn(node: Json, { machines }: Context, logins: Logins): Promise<Host> {
  const id = textAt(node, 'ID')
  const machine = machines.find(({ nodeId }) => nodeId === id)
  const { address } = defined(machine, 'the addresses have been checked')
  return { id, name: nameOfNode(node), login: await logins.open(parseSshAddress(address)) }
}

/** Checks all hosts, and uploads the release to those that lack it. */
async function prepare(hosts: readonly Host[], job: Upgrade, isOwn: boolean): Promise<void> {
  const { world, progress, target } = job
  await endOtherTrials(hosts, job)
  await forAll(hosts, ({ login }) => login.run('ending an earlier pause', RESUME_SCRIPT))
  const nodes = await progress.during('swarm', 'checking', () => job.managers.awaitHealthy(job))
  const examined = await forAll(hosts, async (host) => ({
    ...host,
    node: nodes.find((node) => textAt(node, 'ID') === host.id),
    facts: await readFacts(host.login, world),
    state: await readHostState(host.login),
  }))
  if (isOwn) refuse(judgeDowngrade(examined, job))
  refuse(judgeHosts(examined, job))
  for (const warning of (isOwn ? listBuildWarnings : listDowngradeWarnings)(examined, job))
    world.warn(warning)
  for (const warning of listFenceWarnings(await job.managers.readSwarm(nodes), job))
    world.warn(warning)
  await forAll(examined, async ({ name, login, node, facts, state }) => {
    await login.run('removing earlier uploads', TAKE_OVER_SCRIPT)
    if (versionOf(node) === target.version) return progress.say(name, 'has this version already')
    if (state.hasDebianPackage) progress.say(name, DEBIAN_NOTE)
    const architecture = defined(findArchitecture(facts), 'the processor has been checked')
    const release = defined(target.paths.get(architecture), 'the archives have been checked')
    await progress.during(name, 'uploading the release', (tell) =>
      upload(login, release, tell, job.upload),
    )
  })
  // Another run cannot begin a further node now, but it may have begun one meanwhile.
  await endOtherTrials(hosts, job)
}

/** Has each host take back a release that an earlier run has not confirmed. */
async function endOtherTrials(hosts: readonly Host[], job: Upgrade): Promise<void> {
  await forAll(hosts, async ({ name, login }) => {
    if (!(await readHostState(login)).isBusy) return
    await job.progress.during(name, 'ending an earlier upgrade', async () => {
      await login.run('ending the upgrade', formatVerdict('another upgrade has taken over'))
      while ((await readHostState(login)).isBusy) await pause(job.world)
    })
  })
}

/** Returns the nodes at the end. The order is chosen anew for each node, because leaders change. */
async function upgradeNodes(hosts: readonly Host[], job: Upgrade): Promise<readonly Json[]> {
  // Ctrl-C also ends the logins, so the hosts have to finish on their own.
  const release = job.world.onInterrupt(() => {
    job.progress.say('swarm', STOPPED)
    release()
    process.kill(process.pid, 'SIGINT')
  })
  try {
    for (;;) {
      const nodes = await job.progress.during('swarm', 'checking', () =>
        job.managers.awaitHealthy(job),
      )
      const pending = listPending(nodes, job)
      const [node] = pending
      if (node === undefined) return nodes
      const host = hosts.find(({ id }) => id === textAt(node, 'ID'))
      if (host === undefined) throw new Error(`${nameOfNode(node)} has joined during the upgrade`)
      job.progress.say(host.name, `is next (nodes left: ${pending.length})`)
      await new Trial(host.login, node, job).run()
    }
  } catch (cause) {
    throw new SwarmError('failed-precondition', `${messageOf(cause)}\n${STOPPED}`, { cause })
  } finally {
    release()
  }
}
