/**
 * `machine add` turns hosts into nodes. It logs in, judges the hosts (`checks.ts`), installs
 * tsswarm (`prepare.ts`), creates or joins the swarm (`form-swarm.ts`), and sets up its mirrors
 * and backups (`production.ts`). A second run continues where the first one has ended.
 */

import { defined } from '../../lib/assert.ts'
import { flagAt, numberAt, objectAt } from '../../lib/json/json.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { findKeySource } from '../backup/keys.ts'
import { askForBackups, checkNewSwarm } from '../backup/new-swarm.ts'
import { applyWish, type Backups, readWish } from '../backup/production.ts'
import { PRODUCTION_NAMES } from '../backup/production-flags.ts'
import type { Invocation } from '../command.ts'
import { findContext } from '../context/store.ts'
import { Prompt, withPromptOnStderr } from '../prompt.ts'
import { parseLabels } from '../service/label.ts'
import { parseSshAddress } from '../ssh/address.ts'
import { usageError } from '../usage-error.ts'
import { judgeHosts } from './checks.ts'
import { formSwarm, isEncrypting, reportEncryption } from './form-swarm.ts'
import { printMachines } from './list.ts'
import type { Login } from './login.ts'
import { Logins } from './logins.ts'
import { listPorts } from './port-checks.ts'
import { examine, forAll, type NewHost, prepareHosts, refuse } from './prepare.ts'
import { checkSwarm, probeHosts } from './production.ts'
import { Progress } from './progress.ts'
import { readGivenReleases } from './release.ts'
import { callDaemon, listNodes, newAsker } from './remote-daemon.ts'
import { chooseContextToAddTo } from './saved-machines.ts'
import { becomeRoot } from './sudo.ts'

export async function addMachines(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const addresses = args.map(parseSshAddress)
  const labels = parseLabels(flags.list('label'), 'label')
  const archives = await readGivenReleases(given)
  const network = flags.text('advertise-addr')
  const context = await chooseContextToAddTo(given)
  const wish = readWish(flags, world, context.name)
  const readKeys = findKeySource(flags, world)
  const progress = new Progress(world, flags)
  const logins = new Logins(world, progress)
  try {
    const opened = new Set<Login>()
    for (const address of addresses) opened.add(await logins.open(address))
    const saved =
      context.addresses.length === 0
        ? undefined
        : await logins.openManager(context.name, context.addresses)
    // Nothing can be asked earlier, because this process would compete with `ssh` for the keyboard.
    const prompt = new Prompt(withPromptOnStderr(world))
    await becomeRoot([...opened], world, prompt)
    const hosts = await forAll([...opened], (login) => examine(login, world, progress))

    const first = defined(hosts[0], 'the command has a host')
    const isFirstManager = flagAt(first.facts.info, 'Swarm', 'ControlAvailable')
    const login = saved?.manager ?? (isFirstManager ? first.login : undefined)
    const nodes = saved?.nodes ?? (login ? await listNodes(login) : [])
    const swarm = login && objectAt(await callDaemon(login, 'GET', '/info'), 'Swarm')
    const dataPathPort = numberAt(swarm, 'Cluster', 'DataPathPort')
    refuse(judgeHosts(hosts, { nodes, ports: listPorts(dataPathPort), network }))
    const choice = flags.choice('encrypt-networks')
    if (login !== undefined && choice !== undefined && choice !== isEncrypting(swarm))
      throw usageError(
        "--encrypt-networks is for a new swarm: change this one with 'tsswarm swarm update --encrypt-networks'",
      )
    let backups: Backups | undefined
    if (login === undefined) {
      checkNewSwarm(given, wish)
      backups = await askForBackups(given, wish, prompt, progress)
    } else if (PRODUCTION_NAMES.some(flags.isGiven)) {
      backups = { wish, keys: await readKeys(prompt, (text) => progress.say('destination', text)) }
      await checkSwarm(backups, login)
    }
    const encrypts = (all: readonly NewHost[]): boolean =>
      login ? isEncrypting(swarm) : (choice ?? all.some(({ ip }) => isPublicAddress(ip)))

    const known = { swarm, nodes, manager: login }
    const preparation = { ...known, world, progress, given: archives, network, encrypts }
    const newcomers = await prepareHosts(hosts, preparation)

    if (backups) await probeHosts(backups, [...opened], progress)

    const spec = { EncryptNetworks: encrypts(newcomers) }
    const job = { world, progress, context, labels, spec, isManagerWanted: flags.has('manager') }
    await formSwarm(hosts, newcomers, login, job)
    await reportEncryption(login ?? first.login, newcomers, progress)
    if (backups)
      await applyWish({ client: newAsker(login ?? first.login), world, progress }, backups)
    const all = await listNodes(login ?? first.login)
    printMachines(world, flags, findContext(world.env, context.name) ?? context, all)
  } finally {
    await logins.close()
  }
}
