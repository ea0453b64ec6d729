/**
 * Sends a stack change to the daemon, prints the result, and waits for the managers' verdict.
 */

import type { ProtectionJson } from '../../rules/api/protection.ts'
import type { StackChanges } from '../../rules/api/stacks.ts'
import type { Invocation } from '../command.ts'
import { awaitVerdict, type VerdictOptions } from '../service/verdict.ts'
import { parseDuration } from '../text/units.ts'
import { awaitProtection } from './announce-protection.ts'
import { waitForData } from './preview-data.ts'
import { printNotes } from './print-notes.ts'
import { waitForStack } from './wait-for-stack.ts'

type Kind = Pick<VerdictOptions, 'onFailure' | 'onRollback'> & {
  readonly isRollback?: boolean
  readonly isAtomic?: boolean
}

/**
 * Sends the request that changes a stack, and prints the changes. Unless `--detach` was given, it
 * then waits for the services. Invalid flags are refused before the request is sent.
 */
export async function changeStack(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  send: () => Promise<StackChanges>,
  { isRollback = false, isAtomic = false, onFailure, onRollback }: Kind = {},
): Promise<void> {
  const timeoutMs = readTimeoutMs(flags)
  const reply = await send()
  if (!flags.has('json')) printChanges(reply, world.print)
  printNotes(world, reply)
  if (isRollback && reply.Changes.every(({ Action }) => Action === 'none'))
    world.warn(
      `note: that version runs already: to go further back, see 'tsswarm stack history ${reply.Name}', and add --revision`,
    )
  const isQuiet = flags.has('json') || flags.has('quiet')
  let Protection: ProtectionJson | undefined
  try {
    const startMs = world.nowMs()
    if (reply.Data !== undefined && reply.Data.State !== 'ready' && !flags.has('detach'))
      await waitForData({ world, client }, reply.Name, { isQuiet, timeoutMs })
    const rest = { isQuiet, timeoutMs: timeoutMs - (world.nowMs() - startMs) }
    if (!flags.has('detach'))
      await waitForChange({ world, client }, reply, {
        ...rest,
        isRollback,
        isAtomic,
        onFailure,
        onRollback,
      })
    if (flags.has('json') && !isRollback)
      Protection = await awaitProtection({ flags, world, client }, reply.Name)
  } finally {
    if (flags.has('json')) world.print(JSON.stringify({ ...reply, Protection }))
  }
}

export function readTimeoutMs(flags: Invocation['flags']): number {
  const timeout = flags.text('timeout')
  return timeout === undefined ? Number.POSITIVE_INFINITY : parseDuration(timeout, 'timeout') / 1e6
}

/** Shows the services' progress, and waits for the managers' verdict on the revision. */
async function waitForChange(
  context: Pick<Invocation, 'world' | 'client'>,
  { Name: name, Revision, FormerRevision = 0, Changes }: StackChanges,
  options: VerdictOptions & { readonly isRollback: boolean },
): Promise<void> {
  const services = Changes.filter((each) => each.Kind === 'service' && each.Action !== 'remove')
  // The reply has the newest revision, which may be the rollback already, or 0 after a removal.
  const revision =
    FormerRevision === 0 ? Revision || undefined : Math.min(Revision, FormerRevision + 1)
  const before = Changes.every(({ Action }) => Action === 'none') ? Revision : FormerRevision
  await awaitVerdict(context, { kind: 'stack', name, revision, before }, options, (more) =>
    waitForStack(context, services, { ...options, ...more }),
  )
}

const VERBS: Readonly<Record<string, string>> = {
  create: 'created',
  update: 'updated',
  remove: 'removed',
}

function printChanges(reply: StackChanges, print: (line: string) => void): void {
  const changes = reply.Changes.filter((change) => change.Action !== 'none')
  for (const change of changes) {
    const verb = VERBS[change.Action] ?? change.Action
    print(`${change.Kind} ${change.Name}: ${verb}`)
  }
  const revision = reply.Revision
  const what = changes.length === 0 ? 'nothing has changed, ' : ''
  print(`stack ${reply.Name}: ${what}revision ${revision}`)
}
