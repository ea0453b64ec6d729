/**
 * Implements `Kernel`, which changes the host's network by running commands through the daemon's
 * helper process (the keeper). Independent changes run in parallel, and the failed ones are
 * returned. `engine/network/commands/commands.ts` builds the commands, and `kernel-view.ts` reads
 * the current state.
 */

import type { LinkChange, NetworkChange, SegmentLinkChange } from '../../engine/network/change.ts'
import type { NetworkCommand } from '../../engine/network/command.ts'
import {
  formatChange,
  formatHostSides,
  formatMarks,
  formatTaskSide,
} from '../../engine/network/commands/commands.ts'
import {
  formatSegmentLinks,
  formatSegmentSide,
  formatSegmentTaskSide,
} from '../../engine/network/commands/segment-commands.ts'
import type { FailedChange, Kernel } from '../../engine/network/kernel.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { newCommandFailure, runOrThrow } from '../keeper/client/command-failure.ts'
import type { HostCommands } from '../keeper/client/keeper-client.ts'
import { readKernel, readSiteRoutes, readTaskTables } from './kernel-view.ts'

export function newKernel(keeper: HostCommands, hash: string): Kernel {
  return {
    read: (unread) => readKernel(keeper, hash, unread),
    readRoutes: () => readSiteRoutes(keeper, hash),
    readTaskTables: (taskIds) => readTaskTables(keeper, hash, taskIds),
    claimGateway: (address) => claimGateway(keeper, address),
    apply: async (changes) => {
      const failed: FailedChange[] = []
      for (const group of groupByKind(changes)) failed.push(...(await applyGroup(keeper, group)))
      return failed
    },
  }
}

async function claimGateway(keeper: HostCommands, address: string): Promise<boolean> {
  const argv = ['ip', 'address', 'add', `${address}/32`, 'dev', 'lo']
  const result = await keeper.run(argv)
  if (result.exitCode === 0) return true
  // The kernel reports a duplicate address as `File exists` before version 6.3, and as `Address
  // already assigned` from 6.3 on.
  if (/exists|already assigned/.test(result.stderr)) return false
  throw newCommandFailure(argv, result.stderr)
}

/**
 * Splits a list of network changes into runs of the same kind, keeping their order. The caller can
 * apply the changes of one run in parallel.
 */
function groupByKind(changes: readonly NetworkChange[]): readonly (readonly NetworkChange[])[] {
  const groups: NetworkChange[][] = []
  for (const change of changes) {
    const last = groups.at(-1)
    if (last?.[0]?.kind === change.kind) last.push(change)
    else groups.push([change])
  }
  return groups
}

async function applyGroup(
  keeper: HostCommands,
  group: readonly NetworkChange[],
): Promise<readonly FailedChange[]> {
  const links = group.filter((change) => change.kind === 'add-link')
  if (links.length > 0) return addLinks(keeper, links)
  const segmentLinks = group.filter((change) => change.kind === 'add-segment-link')
  if (segmentLinks.length > 0) return addSegmentLinks(keeper, segmentLinks)
  return applyEach(group, async (change) => {
    if (change.kind === 'add-link' || change.kind === 'add-segment-link') return
    await applyCommands(keeper, formatChange(change))
  })
}

/**
 * Creates the veth pairs for several tasks with one command. If one pair fails, the rest are still
 * created. A missing pair is detected in the next step, which configures the task's end of each
 * pair.
 */
async function addLinks(
  keeper: HostCommands,
  changes: readonly LinkChange[],
): Promise<readonly FailedChange[]> {
  const host = await findFailure(applyCommands(keeper, [formatHostSides(changes)]))
  const failed = await applyEach(changes, (change) => applyCommands(keeper, formatTaskSide(change)))
  const whole = changes.filter((change) => !failed.some((each) => each.change === change))
  if (whole.length > 0) await applyCommands(keeper, [formatMarks(whole)])
  return withCause(failed, host)
}

async function addSegmentLinks(
  keeper: HostCommands,
  changes: readonly SegmentLinkChange[],
): Promise<readonly FailedChange[]> {
  const made = await findFailure(applyCommands(keeper, [formatSegmentLinks(changes)]))
  const tasks = await applyTogether(changes, 'namespace', (namespace, own) =>
    applyCommands(keeper, formatSegmentTaskSide(namespace, own)),
  )
  const whole = changes.filter((change) => !tasks.some((each) => each.change === change))
  const segments = await applyTogether(whole, 'segment', (segment, own) =>
    applyCommands(keeper, formatSegmentSide(segment, own)),
  )
  return withCause([...tasks, ...segments], made)
}

/** Applies all changes for one network namespace atomically, with a single command. */
async function applyTogether(
  changes: readonly SegmentLinkChange[],
  key: 'namespace' | 'segment',
  apply: (name: string, own: readonly SegmentLinkChange[]) => Promise<void>,
): Promise<readonly FailedChange[]> {
  const groups = [...Map.groupBy(changes, (change) => change[key])]
  const failed = await Promise.all(
    groups.map(async ([name, own]) => {
      const error = await findFailure(apply(name, own))
      return error === undefined ? [] : own.map((change) => ({ change, error }))
    }),
  )
  return failed.flat()
}

async function applyEach<T extends NetworkChange>(
  changes: readonly T[],
  apply: (change: T) => Promise<void>,
): Promise<readonly FailedChange[]> {
  const failed = await Promise.all(
    changes.map(async (change) => {
      const error = await findFailure(apply(change))
      return error === undefined ? [] : [{ change, error }]
    }),
  )
  return failed.flat()
}

/**
 * If `cause` is given, replaces the error of each failed network change with it. If creating an
 * interface fails, configuring it fails too, and the first error is the useful one.
 */
function withCause(
  failed: readonly FailedChange[],
  cause: SwarmError | undefined,
): readonly FailedChange[] {
  return failed.map(({ change, error }) => ({ change, error: cause ?? error }))
}

async function findFailure(work: Promise<void>): Promise<SwarmError | undefined> {
  try {
    await work
    return undefined
  } catch (error) {
    if (error instanceof SwarmError) return error
    throw error
  }
}

/**
 * Runs the commands in order. If a command fails, throws a SwarmError and does not run the
 * remaining commands.
 */
export async function applyCommands(
  keeper: HostCommands,
  commands: readonly NetworkCommand[],
): Promise<void> {
  for (const command of commands) await applyCommand(keeper, command)
}

async function applyCommand(keeper: HostCommands, command: NetworkCommand): Promise<void> {
  switch (command.kind) {
    case 'sysctl':
      return keeper.writeSysctl(command.path, command.value)
    case 'ensure': {
      const check = await keeper.run(command.check)
      if (check.exitCode !== 0) await runOrThrow(keeper, command.argv)
      return
    }
    case 'run':
      // Ignore a missing `conntrack` program. The host feature check has already warned the user
      // about it.
      if (command.mayFail)
        await keeper.run(command.argv, { input: command.input }).catch(ignoreNotFound)
      else await runOrThrow(keeper, command.argv, { input: command.input })
      return
    default:
      command satisfies never
  }
}
