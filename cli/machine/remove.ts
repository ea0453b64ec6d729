/**
 * `machine rm` takes machines out of the swarm and the context, unless `removal-checks.ts` objects.
 * tsswarm and the files of volumes stay on the host. A run that has failed can be repeated.
 */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { at, type Json, textAt, textsAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { type Context, getContext, type Machine, saveContext } from '../context/store.ts'
import { formatSshAddress, parseSshAddress } from '../ssh/address.ts'
import { formatProblems, type Problem } from './checks.ts'
import type { Login } from './login.ts'
import { Logins } from './logins.ts'
import { Progress } from './progress.ts'
import {
  awaitNode,
  callDaemon,
  deleteNode,
  demoteNode,
  leaveSwarm,
  readOperation,
} from './remote-daemon.ts'
import { judgeQuorum, judgeVolumes, nameOfNode } from './removal-checks.ts'
import { findMachine, getChosenContext, unknownMachine, withoutMachine } from './saved-machines.ts'
import { becomeRoot } from './sudo.ts'

/** A node that has joined in another way has no machine, and a removed machine has no node. */
type Target = {
  readonly name: string
  readonly id: string
  readonly machine: Machine | undefined
  readonly node: Json
}

export async function removeMachines(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const context = getChosenContext(given)
  const progress = new Progress(world, flags)
  const logins = new Logins(world, progress)
  try {
    const theirs = args.map((name) => findMachine(context, name)?.address)
    const addresses = context.addresses.toSorted(
      (a, b) => Number(theirs.includes(a)) - Number(theirs.includes(b)),
    )
    const { manager, nodes } = await logins.openManager(context.name, addresses)
    const found = args.map((name) => getTarget(name, context, nodes))
    // The managers that are down leave first, so that the quorum holds after each step.
    const targets = [...new Map(found.map((each) => [each.id, each])).values()].toSorted(
      (a, b) => Number(isUp(a.node)) - Number(isUp(b.node)),
    )
    const leaving = targets.flatMap(({ node }) => (node === undefined ? [] : [node]))
    const losses = flags.list('accept-loss')
    const all = await readOperation(manager, 'GET /volumes')
    // With `--force`, the managers move what they can, and refuse the rest themselves.
    const volumes = flags.has('force') ? [] : all.filter(({ Name }) => !losses.includes(Name))
    refuse([...judgeQuorum(leaving, nodes), ...judgeVolumes(leaving, volumes)])
    if (theirs.includes(formatSshAddress(manager.address)))
      refuse([
        {
          host: manager.name,
          cause: 'it is the only manager of the context that answers',
          fix: "save another one with 'tsswarm machine add --manager HOST'",
        },
      ])

    const reached = new Map<Target, Login>()
    for (const target of targets) {
      const login = await reach(target, logins, flags.has('force'))
      if (login !== undefined) reached.set(target, login)
    }
    await becomeRoot([...reached.values()], world)

    for (const target of targets) {
      const { name, id } = target
      if (target.node !== undefined) await removeNode(target, manager, given, progress)
      const login = reached.get(target)
      // The managers have let the node go, but its own orders may be older.
      const homed = all.filter(({ Home }) => Home?.NodeID === id).map(({ Name }) => Name)
      const isClean =
        login !== undefined &&
        (await progress.during(name, 'leaving', () => leave(login, id, homed)))
      if (!isClean)
        progress.say(
          name,
          "its daemon was not reached, so run 'tsswarm leave --force' there before you use the host again",
        )
      saveContext(world.env, withoutMachine(getContext(world.env, context.name), id))
      world.print(flags.has('json') ? JSON.stringify({ Name: name, NodeID: id }) : name)
    }
  } finally {
    await logins.close()
  }
}

function getTarget(name: string, context: Context, nodes: readonly Json[]): Target {
  const saved = findMachine(context, name)
  const [node, twin] = nodes.filter((each) =>
    saved === undefined
      ? [nameOfNode(each), textAt(each, 'ID')].includes(name)
      : textAt(each, 'ID') === saved.nodeId,
  )
  if (twin !== undefined)
    throw new Error(`several nodes have the name ${name}: use an ID from 'tsswarm node ls'`)
  const id = saved?.nodeId ?? textAt(node, 'ID')
  if (id === '') throw unknownMachine(context, name)
  return { name, id, node, machine: context.machines.find(({ nodeId }) => nodeId === id) }
}

/** Logs in to a machine. A node that is down is removed without that. */
async function reach(
  { name, machine, node }: Target,
  logins: Logins,
  isForced: boolean,
): Promise<Login | undefined> {
  let cause = `${name}: its SSH address is not saved`
  try {
    if (machine !== undefined) return await logins.open(parseSshAddress(machine.address))
  } catch (error) {
    cause = messageOf(error)
  }
  if (isUp(node) && !isForced)
    throw new SwarmError(
      'unavailable',
      `${cause}\nNothing was removed. With --force, the swarm removes the node without a login.`,
    )
  return undefined
}

async function removeNode(
  { name, id, node }: Target,
  manager: Login,
  { world, flags }: Invocation,
  progress: Progress,
): Promise<void> {
  if (textAt(node, 'Spec', 'Role') === 'manager' || !isWorker(node))
    await progress.during(name, 'becoming a worker', async () => {
      await demoteNode(manager, world, id)
      await awaitNode(manager, world, { id, name, what: 'a worker', isReached: isWorker })
    })
  const reply = await progress.during(name, 'moving its tasks to other nodes', () =>
    deleteNode(manager, world, id, flags.list('accept-loss')),
  )
  for (const warning of textsAt(reply, 'Warnings')) progress.say(name, warning)
}

/** Returns whether the daemon answers. One that has joined another swarm meanwhile is left alone. */
async function leave(login: Login, id: string, homed: readonly string[]): Promise<boolean> {
  const info = await callDaemon(login, 'GET', '/info').catch(() => undefined)
  if (textAt(info, 'Swarm', 'NodeID') === id) await leaveSwarm(login, homed)
  return info !== undefined
}

function isWorker(node: Json): boolean {
  return at(node, 'ManagerStatus') === undefined
}

function isUp(node: Json): boolean {
  return textAt(node, 'Status', 'State') === 'ready'
}

function refuse(problems: readonly Problem[]): void {
  if (problems.length > 0)
    throw new SwarmError('failed-precondition', `${formatProblems(problems)}\nNothing was removed.`)
}
