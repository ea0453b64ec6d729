/**
 * Makes prepared hosts the nodes of a swarm, and saves them in its context. Each step looks at what
 * is there, so a second run continues where the first one has ended.
 */

import { defined } from '../../lib/assert.ts'
import { at, type Json, type JsonObject, objectAt, textAt } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import type { World } from '../command.ts'
import { findSetting } from '../context/choice.ts'
import { type Context, findContext, saveContext, useContext } from '../context/store.ts'
import { formatSshAddress } from '../ssh/address.ts'
import { isReachable } from '../upgrade/plan.ts'
import type { Login } from './login.ts'
import { forAll, type Host, type NewHost } from './prepare.ts'
import type { Progress } from './progress.ts'
import { awaitNode, callDaemon, listNodes, updateNode } from './remote-daemon.ts'
import { withMachine } from './saved-machines.ts'

type Job = {
  readonly world: World
  readonly progress: Progress
  readonly context: Context
  readonly isManagerWanted: boolean
  readonly labels: JsonObject
  /** The settings of a new swarm. */
  readonly spec: JsonObject | undefined
}

export function isEncrypting(swarm: Json): boolean {
  return extensionsOf<'swarm'>(at(swarm, 'Cluster')).Spec?.EncryptNetworks === true
}

export async function reportEncryption(
  manager: Login,
  newcomers: readonly NewHost[],
  progress: Progress,
): Promise<void> {
  if (!newcomers.some(({ ip }) => isPublicAddress(ip))) return
  const isOn = isEncrypting(objectAt(await callDaemon(manager, 'GET', '/info'), 'Swarm'))
  const off =
    "WARNING: its networks cross the internet unencrypted. To change that, run 'tsswarm swarm update --encrypt-networks'"
  progress.say('swarm', isOn ? 'it encrypts all traffic between its nodes' : off)
}

/** Without a manager, the first host creates the swarm. */
export async function formSwarm(
  hosts: readonly Host[],
  newcomers: readonly NewHost[],
  known: Login | undefined,
  job: Job,
): Promise<void> {
  const manager = known ?? defined(hosts[0], 'the command has a host').login
  const admit = async ({ name, login }: Host): Promise<void> => {
    const ip = newcomers.find((each) => each.login === login)?.ip
    if (ip === undefined) job.progress.say(name, 'is in the swarm already')
    else if (login !== manager)
      await job.progress.during(name, 'joining', () => join(login, ip, manager, job))
    else if (known === undefined)
      await job.progress.during(name, 'creating the swarm', () =>
        callDaemon(login, 'POST', '/swarm/init', { AdvertiseAddr: ip, Spec: job.spec }),
      )
    await complete(login, manager, job)
  }
  const others = hosts.filter(({ login }) => login !== manager)
  for (const host of hosts) if (host.login === manager) await admit(host)
  if (!job.isManagerWanted) await forAll(others, admit)
  // Each new manager changes the quorum, so the next one waits until it is reachable.
  else for (const host of others) await admit(host)
}

async function join(login: Login, ip: string, manager: Login, job: Job): Promise<void> {
  const swarm = await callDaemon(manager, 'GET', '/swarm')
  const nodes = await listNodes(manager)
  await callDaemon(login, 'POST', '/swarm/join', {
    AdvertiseAddr: ip,
    RemoteAddrs: nodes.filter(isReachable).map((node) => textAt(node, 'ManagerStatus', 'Addr')),
    JoinToken: textAt(swarm, 'JoinTokens', job.isManagerWanted ? 'Manager' : 'Worker'),
  })
}

/** Gives a member its labels and its role, waits until it is ready, and saves it in the context. */
async function complete(login: Login, manager: Login, job: Job): Promise<void> {
  const { world, progress, labels, isManagerWanted } = job
  const { name } = login
  const id = textAt(await callDaemon(login, 'GET', '/info'), 'Swarm', 'NodeID')
  const isChanged = await updateNode(manager, id, (spec) => ({
    ...spec,
    Role: isManagerWanted ? 'manager' : spec['Role'],
    Labels: { ...objectAt(spec, 'Labels'), ...labels },
  }))
  if (isChanged) progress.say(name, 'updated its labels or its role')
  const isReached = (node: Json): boolean =>
    textAt(node, 'Status', 'State') === 'ready' &&
    (textAt(node, 'Spec', 'Role') === 'worker' || isReachable(node))
  const node = await progress.during(name, 'waiting until the node is ready', () =>
    awaitNode(manager, world, { id, name, what: 'ready', isReached }),
  )
  if (isReachable(node)) await admitToSocket(login, progress)
  remember(login, node, job)
}

/** A context reaches the daemon without sudo, so the user must be in the socket's group. */
async function admitToSocket(login: Login, progress: Progress): Promise<void> {
  if (login.user.isRoot) return
  const user = quote(login.user.name)
  const script = `id -nG -- ${user} | tr ' ' '\\n' | grep -qx tsswarm || { usermod -aG tsswarm -- ${user} && echo added; }`
  if ((await login.run('usermod', script)).endsWith('added\n'))
    progress.say(login.name, `${login.user.name} is now in the group tsswarm, which equals root`)
}

function remember(login: Login, node: Json, { world, progress, context }: Job): void {
  const before = findContext(world.env, context.name)
  const machine = {
    name: textAt(node, 'Description', 'Hostname'),
    nodeId: textAt(node, 'ID'),
    address: formatSshAddress(login.address),
  }
  const after = withMachine(before ?? context, machine, isReachable(node))
  if (JSON.stringify(after) !== JSON.stringify(before)) saveContext(world.env, after)
  if (before !== undefined) return
  useContext(world.env, context.name)
  const rival = findSetting({ host: undefined, context: undefined }, world.env)?.source
  const use = rival === undefined ? 'now use' : `use once you unset ${rival}`
  progress.say(login.name, `is saved in the context "${context.name}", which commands ${use}`)
}
