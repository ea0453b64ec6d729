/** `tsswarm logs` prints the output of one container unchanged. stdout and stderr stay separate. */
import { flagAt } from '../../lib/json.ts'
import type { Invocation } from '../command.ts'
import { readFrames, readLines, STDOUT } from '../frames.ts'
import { findContainer } from '../task/relay-stdio.ts'
import { parseTimestamp } from '../text/units.ts'

export async function printContainerLogs({
  args,
  flags,
  world,
  client,
}: Invocation): Promise<void> {
  const query = {
    ...{ stdout: '1', stderr: '1', tail: flags.text('tail') ?? 'all' },
    details: flags.has('details') ? '1' : undefined,
    follow: flags.has('follow') ? '1' : undefined,
    timestamps: flags.has('timestamps') ? '1' : undefined,
    since: parseTimestamp(flags.text('since'), 'since', world.nowMs()),
    until: parseTimestamp(flags.text('until'), 'until', world.nowMs()),
  }
  const path = `/containers/${encodeURIComponent(await findContainer(client, args[0] ?? ''))}`
  const isTerminal = flagAt(await client.get(`${path}/json`), 'Config', 'Tty')
  const stop = new AbortController()
  const release = world.onInterrupt(() => stop.abort())
  try {
    const chunks = client.stream(`${path}/logs`, { query, signal: stop.signal })
    for await (const frame of isTerminal ? readLines(chunks) : readFrames(chunks)) {
      const stream = frame.stream === STDOUT ? 'stdout' : 'stderr'
      if (flags.has('json'))
        world.print(JSON.stringify({ stream, text: frame.data.toString().replace(/\r?\n$/, '') }))
      else await world.writeBytes(stream, frame.data)
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error
  } finally {
    release()
  }
}
