/**
 * Ends a deployment with what the loss of a host would do to its services (docs/protection.md). All
 * of it goes to stderr, because scripts read stdout.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { ProtectionJson } from '../../rules/api/protection.ts'
import type { Invocation } from '../command.ts'
import { formatProtection, formatSome } from '../pretty/protection.ts'
import { parseDuration } from '../text/units.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

const WAIT_MAX_MS = 2 * MINUTE_MS
const POLL_MS = SECOND_MS
const NAMED_MAX = 3

export async function announceProtection(given: CommandContext, stack: string): Promise<void> {
  const { flags, world } = given
  if (flags.has('json')) return
  const protection = await awaitProtection(given, stack)
  if (flags.has('quiet') || !protection?.Services.length) return
  for (const line of ['', ...formatProtection(protection, world.columns)]) world.warn(line)
}

/**
 * Returns the table, after it has waited a while for what is being set up. The deployment has
 * succeeded, so a token without the right causes no error.
 */
export async function awaitProtection(
  { flags, world, client }: CommandContext,
  stack: string,
): Promise<ProtectionJson | undefined> {
  const read = (): Promise<ProtectionJson | undefined> =>
    client.ask('GET /protection', { stack }).catch(() => undefined)
  const timeout = flags.text('timeout')
  const limitMs = timeout === undefined ? WAIT_MAX_MS : parseDuration(timeout, 'timeout') / 1e6
  const endMs = world.nowMs() + (flags.has('detach') ? 0 : Math.min(limitMs, WAIT_MAX_MS))
  let protection = await read()
  const interrupted = new AbortController()
  const release = world.onInterrupt(() => interrupted.abort())
  let shown = ''
  try {
    while (protection?.Pending.length) {
      if (world.nowMs() >= endMs || interrupted.signal.aborted) break
      const line = `waiting for ${formatSome(protection.Pending, NAMED_MAX)}`
      if (line !== shown && !flags.has('quiet') && !flags.has('json')) world.warn(line)
      shown = line
      await world.sleep(POLL_MS, interrupted.signal)
      protection = (await read()) ?? protection
    }
  } finally {
    release()
  }
  return protection
}
