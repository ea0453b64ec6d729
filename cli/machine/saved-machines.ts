/** Finds the context that a `machine` command works on, and edits the machines in it. */
import { SwarmError } from '../../lib/errors.ts'
import { textAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { findSetting } from '../context/choice.ts'
import {
  type Context,
  checkContextName,
  DEFAULT_CONTEXT,
  findContext,
  getContext,
  type Machine,
  readContexts,
} from '../context/store.ts'
import { usageError } from '../usage-error.ts'

export const FIRST_CONTEXT = 'swarm'

export function getChosenContext({ hostFlags, world }: Invocation): Context {
  const setting = findSetting(hostFlags, world.env)
  const name = setting?.value ?? readContexts(world.env).current
  if (setting?.kind === 'address')
    throw usageError(
      `machines belong to a context, but ${setting.source} names a daemon: remove it, or put --context NAME before "machine"`,
    )
  if (name !== DEFAULT_CONTEXT) return getContext(world.env, name)
  throw new SwarmError(
    'failed-precondition',
    "machines belong to a context, and none is in use: run 'tsswarm context use NAME', or 'tsswarm machine add HOST'",
  )
}

/** Returns the context of `machine add`. A new one has no addresses, and is not saved yet. */
export async function chooseContextToAddTo(given: Invocation): Promise<Context> {
  const { flags, hostFlags, world } = given
  const name = flags.text('context')
  if (name !== undefined) {
    if (hostFlags.host || hostFlags.context)
      throw usageError(
        'the flags before and after "machine add" both choose the swarm: leave one out',
      )
    checkContextName(name)
    return findContext(world.env, name) ?? { name, addresses: [], machines: [] }
  }
  const { current, contexts } = readContexts(world.env)
  if (findSetting(hostFlags, world.env) !== undefined || current !== DEFAULT_CONTEXT)
    return getChosenContext(given)
  // The user may mean a swarm that was saved earlier, or the one in which this computer is a node.
  if (contexts.length === 0) {
    const info = await given.client.get('/info').catch(() => undefined)
    if (textAt(info, 'Swarm', 'NodeID') === '')
      return { name: FIRST_CONTEXT, addresses: [], machines: [] }
  }
  throw usageError(
    'no context is in use, so it is unclear which swarm the hosts should join: add --context NAME. With a new name, the first host creates a swarm, unless it is a manager already',
  )
}

/** Finds a machine by its name, its node's ID or its SSH address. */
export function findMachine({ machines }: Context, ref: string): Machine | undefined {
  return machines.find(({ name, nodeId, address }) =>
    [name, nodeId, address, address.replace('ssh://', '')].includes(ref),
  )
}

export function unknownMachine({ name, machines }: Context, ref: string): SwarmError {
  const known = machines.map((machine) => machine.name).join(', ') || 'none'
  return new SwarmError(
    'not-found',
    `the context "${name}" has no machine "${ref}" (it has ${known}): 'tsswarm machine add HOST' saves a node's SSH address`,
  )
}

/** Adds a machine, or replaces the entries for its node or its address. The order is stable. */
export function withMachine(context: Context, machine: Machine, isManager: boolean): Context {
  const isSame = ({ nodeId, address }: Machine): boolean =>
    nodeId === machine.nodeId || address === machine.address
  const outdated = context.machines.filter(isSame).map(({ address }) => address)
  const kept = context.addresses.filter((address) =>
    address === machine.address ? isManager : !outdated.includes(address),
  )
  return {
    ...context,
    addresses: isManager ? [...new Set([...kept, machine.address])] : kept,
    machines: [...context.machines.filter((each) => !isSame(each)), machine].toSorted((a, b) =>
      a.address < b.address ? -1 : 1,
    ),
  }
}

export function withoutMachine(context: Context, nodeId: string): Context {
  const gone = context.machines.find((machine) => machine.nodeId === nodeId)
  return {
    ...context,
    addresses: context.addresses.filter((address) => address !== gone?.address),
    machines: context.machines.filter((machine) => machine !== gone),
  }
}
