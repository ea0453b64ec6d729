/**
 * Sends a stack change to the daemon, prints the result, and waits for all services to converge.
 */
import { at, type Json, listAt, textAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { parseDuration } from '../text/units.ts'
import { printNotes } from './print-notes.ts'
import { waitForStack } from './wait-for-stack.ts'

/**
 * Sends the request that changes a stack, and prints the changes. Unless `--detach` was given, it
 * then waits for the services. Invalid flags are refused before the request is sent.
 */
export async function changeStack(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  send: () => Promise<Json>,
  { isRollback = false }: { readonly isRollback?: boolean } = {},
): Promise<void> {
  const timeout = flags.text('timeout')
  const timeoutMs =
    timeout === undefined ? Number.POSITIVE_INFINITY : parseDuration(timeout, 'timeout') / 1e6
  const reply = await send()
  if (flags.has('json')) world.print(JSON.stringify(reply))
  else printChanges(reply, world.print)
  printNotes(world, reply)
  if (flags.has('detach')) return
  const services = listAt(reply, 'Changes').filter(
    (change) => textAt(change, 'Kind') === 'service' && textAt(change, 'Action') !== 'remove',
  )
  await waitForStack({ world, client }, services, {
    isQuiet: flags.has('json') || flags.has('quiet'),
    timeoutMs,
    isRollback,
  })
}

const VERBS: Readonly<Record<string, string>> = {
  create: 'created',
  update: 'updated',
  remove: 'removed',
}

function printChanges(reply: Json, print: (line: string) => void): void {
  const changes = listAt(reply, 'Changes').filter((change) => textAt(change, 'Action') !== 'none')
  for (const change of changes) {
    const verb = VERBS[textAt(change, 'Action')] ?? textAt(change, 'Action')
    print(`${textAt(change, 'Kind')} ${textAt(change, 'Name')}: ${verb}`)
  }
  const revision = at(reply, 'Revision')
  const what = changes.length === 0 ? 'nothing has changed, ' : ''
  print(`stack ${textAt(reply, 'Name')}: ${what}revision ${revision}`)
}
