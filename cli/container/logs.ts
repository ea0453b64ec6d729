/** `tsswarm logs` prints the output of one container unchanged. stdout and stderr stay separate. */

import { STREAMS } from '../../lib/docker/frames.ts'
import { flagAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { readFrames, readLines } from '../frames.ts'
import { untilInterrupted } from '../interrupt.ts'
import { readLogQuery } from '../log-flags.ts'
import { findContainer } from '../task/relay-stdio.ts'

export async function printContainerLogs({
  args,
  flags,
  world,
  client,
}: Invocation): Promise<void> {
  const query = {
    ...readLogQuery(flags, world.nowMs()),
    details: flags.has('details') ? '1' : undefined,
  }
  const path = `/containers/${encodeURIComponent(await findContainer(client, args[0] ?? ''))}`
  const isTerminal = flagAt(await client.get(`${path}/json`), 'Config', 'Tty')
  await untilInterrupted(world, async (signal) => {
    const chunks = client.stream(`${path}/logs`, { query, signal })
    for await (const frame of isTerminal ? readLines(chunks) : readFrames(chunks)) {
      const stream = frame.stream === STREAMS.stdout ? 'stdout' : 'stderr'
      if (flags.has('json'))
        world.print(JSON.stringify({ stream, text: frame.data.toString().replace(/\r?\n$/, '') }))
      else await world.writeBytes(stream, frame.data)
    }
  })
}
