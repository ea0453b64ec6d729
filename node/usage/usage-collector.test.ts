/** Tests which nodes a manager collects resource usage from, and when it reconnects to them. */

import { setImmediate as settle } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { Figures } from '../../manager/autoscaling/figures.ts'
import {
  emptyNodeUsage,
  type FromContainer,
  type ToContainer,
} from '../../proto/gen/container-streams.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { ClientStream } from '../../proto/rpc.ts'
import { node, storeWith } from '../../test/build.ts'
import { newStreamPair } from '../io/stream-pair.ts'
import { OPENED_PER_CHECK_MAX, OPENING_MAX } from './node-followers.ts'
import { UsageCollector } from './usage-collector.ts'

const ready = (id: string): Node => node({ id, description: {} })

/**
 * Creates a UsageCollector with fake nodes. Connecting to a node whose id starts with `mute` hangs
 * forever.
 */
function newWorld(nodes: readonly Node[]) {
  const world = { view: storeWith({ nodes }).view() }
  const asked: string[] = []
  const streams: ClientStream<ToContainer, FromContainer>[] = []
  const collector = new UsageCollector(
    {
      view: () => world.view,
      random: newSeededRandom('usage'),
      log: silentLog,
      figures: new Figures(),
      listRoutes: () => [],
      open: async (nodeId) => {
        asked.push(nodeId)
        if (nodeId.startsWith('mute')) await new Promise(() => undefined)
        const { near, far } = newStreamPair<FromContainer, ToContainer>()
        streams.push(far)
        return { ...near, close: () => near.cancel() }
      },
    },
    () => undefined,
  )
  const round = async (monotonicMs: number): Promise<void> => {
    collector.round({ monotonicMs, wallMs: monotonicMs })
    await settle()
  }
  return { world, asked, streams, collector, round }
}

test('a manager records the reports of ready nodes, and asks no others', async () => {
  const down = node({ id: 'down', description: {}, status: { state: 'down' } })
  const { asked, streams, collector, round } = newWorld([ready('a'), down])
  await round(0)

  const nodeUsage = { ...emptyNodeUsage, millicores: 2_000 }
  await streams[0]?.send({ body: { kind: 'nodeUsage', nodeUsage } })
  await settle()
  await round(5_000)

  expect(asked).toEqual(['a'])
  expect(collector.history.read({ kind: 'node', id: 'a' }, 1, 5_000)[0]?.means?.[0]).toBe(2)
})

test('a broken stream is opened again after a backoff', async () => {
  const { asked, streams, round } = newWorld([ready('a')])
  await round(0)
  streams[0]?.cancel()
  await settle()

  await round(1_000)
  expect(asked).toHaveLength(1)
  await round(4_000)
  expect(asked).toHaveLength(2)
})

test('a silent stream is replaced, and the stream of a removed node is closed', async () => {
  const { world, streams, round } = newWorld([ready('a')])
  const listClosed = () => streams.map(({ signal }) => signal.aborted)
  await round(0)

  await round(31_000)
  expect(listClosed()).toEqual([true, false])
  world.view = storeWith({}).view()
  await round(32_000)
  expect(listClosed()).toEqual([true, true])
})

test('only a few streams are opened at once', async () => {
  const { asked, round } = newWorld(Array.from({ length: 50 }, (_, at) => ready(`mute${at}`)))

  await round(0)
  await round(1_000)

  expect(asked).toHaveLength(OPENING_MAX)
})

test('a stream that has opened makes room for the next one, up to a limit for each second', async () => {
  const { asked, round } = newWorld(Array.from({ length: 100 }, (_, at) => ready(`n${at}`)))

  await round(0)
  expect(asked).toHaveLength(OPENED_PER_CHECK_MAX)
  await round(1_000)
  expect(asked).toHaveLength(100)
})
