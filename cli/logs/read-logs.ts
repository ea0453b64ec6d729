/** Reads logs for `service logs` and `stack logs`, including those of removed tasks. */
import { STREAMS } from '../../lib/docker/frames.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Input } from '../../rules/api/operations.ts'
import { STORES_NOTHING } from '../../rules/log-driver.ts'
import type { Invocation } from '../command.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'
import { type Frame, readFrames } from '../frames.ts'
import { untilInterrupted } from '../interrupt.ts'
import { readLogQuery } from '../log-flags.ts'
import { exitWith, usageError } from '../usage-error.ts'

const SLOW_MS = 1_000

export type LogReading = {
  /** The parameters that select the services, and the format of the lines. */
  readonly query: Input<'GET /logs'>
  readonly print: (frame: Frame) => Promise<void>
}

/**
 * A search that has missed some logs ends with the exit code 1, so that no script trusts it. So does
 * a stack with a service whose log cannot be read.
 */
export async function readLogs(
  { flags, world, client }: Invocation,
  { query, print }: LogReading,
): Promise<void> {
  const grep = flags.text('grep')
  if (grep === '') throw usageError('--grep needs a text to search for')
  const { tail, since, until } = readLogQuery(flags, world.nowMs())
  const [follow, timestamps] = [flags.has('follow'), flags.has('timestamps')]
  const input = { tail, since, until, follow, timestamps, grep, ...query }
  await untilInterrupted(world, async (signal) => {
    let hasFailed = false
    const slow = setTimeout(() => {
      if (grep !== undefined && !follow && world.terminal) world.warn('searching on the nodes')
    }, SLOW_MS)
    try {
      for await (const frame of readFrames(client.askForBytes('GET /logs', input, { signal }))) {
        clearTimeout(slow)
        if (frame.stream !== STREAMS.error) await print(frame)
        else {
          const warning = frame.data.toString().trimEnd()
          hasFailed ||= grep !== undefined || ('stack' in query && warning.includes(STORES_NOTHING))
          world.warn(warning)
        }
      }
    } catch (error) {
      if (!(error instanceof DaemonRefusal) || error.code !== 'not-found') throw error
      throw new SwarmError('not-found', error.refusal.message)
    } finally {
      clearTimeout(slow)
    }
    if (hasFailed) throw exitWith(1)
  })
}
