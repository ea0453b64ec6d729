/** Tests the heartbeat period for different numbers of nodes. */
import { expect, test } from 'vitest'
import { cluster, node, storeWith } from '../../test/build.ts'
import { heartbeatPeriodOf } from './heartbeat.ts'

test.each([
  [2_000, 2_000, 2_000],
  [2_001, 2_000, 3_000],
  [4_001, 2_000, 5_000],
  [9_000, 2_000, 5_000],
  [4_001, 30_000, 30_000],
  [1, 9_223_372_036_854, 60_000],
])(
  'with %i nodes and a period of %i ms, agents send a heartbeat every %i ms',
  (count, heartbeatPeriodMs, expected) => {
    const nodes = Array.from({ length: count }, (_, at) => node({ id: `n${at}` }))
    const store = storeWith({ nodes, clusters: [cluster({ spec: { heartbeatPeriodMs } })] })

    expect(heartbeatPeriodOf(store.view())).toBe(expected)
  },
)
