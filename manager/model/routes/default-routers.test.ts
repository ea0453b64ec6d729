/** Tests which nodes route in a swarm that has not chosen its routers by a label. */
import { expect, test } from 'vitest'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyRouting, emptyRoutingSpec } from '../../../proto/gen/routes.ts'
import { applyTo, node, type Part, storeWith } from '../../../test/build.ts'
import { hasEnoughRouters, REPLACE_AFTER_MS, reconcileRouters } from './default-routers.ts'
import { getRoutingSpec, isRouter } from './routes.ts'

const DOWN = { status: { state: 'down' }, stateSinceMs: 1_000 } as const
const LOST_MS = 1_000 + REPLACE_AFTER_MS
const EDGE = { spec: { annotations: { labels: new Map([['edge', '']]) } } }

function nodes(prefix: string, count: number, part: Part<Node> = {}): readonly Node[] {
  const shared = { description: { router: { error: '' } }, isSpareRouter: prefix === 's', ...part }
  return Array.from({ length: count }, (_, at) => node({ id: `${prefix}${at}`, ...shared }))
}

function settle(all: readonly Node[], now: number, nodeLabel = '') {
  const routings = [{ ...emptyRouting, id: 'r', spec: { ...emptyRoutingSpec, nodeLabel } }]
  const store = storeWith({ nodes: all, routings })
  applyTo(store, reconcileRouters({ view: store.view(), now }).changes)
  const view = store.view()
  const { changes, nextMs } = reconcileRouters({ view, now })
  expect(changes).toEqual([])
  const after = [...view.nodes.list()]
  return {
    routers: after.filter((each) => isRouter(getRoutingSpec(view), each)).length,
    spares: after.filter(({ isSpareRouter }) => isSpareRouter).map(({ id }) => id),
    nextMs,
  }
}

test.each([
  ['19 routers', nodes('r', 19), false],
  ['20 routers', nodes('r', 20), true],
  ['20 routers, of which one is down', [...nodes('r', 19), ...nodes('d', 1, DOWN)], false],
  ['19 routers and a spare', [...nodes('r', 19), ...nodes('s', 1)], false],
])('whether a swarm with %s has enough routers', (_, all, expected) => {
  const view = storeWith({ nodes: all }).view()

  expect(hasEnoughRouters(view)).toBe(expected)
})

test('all routers of a large swarm stay routers', () => {
  expect(settle([...nodes('r', 50), ...nodes('s', 1)], LOST_MS).routers).toBe(50)
})

test('a removed router is replaced by a spare that can route', () => {
  const unable: readonly Part<Node>[] = [DOWN, { spec: { availability: 'drain' } }]
  const spares = [
    ...unable.flatMap((part, at) => nodes('s', 1, { ...part, id: `a${at}` })),
    node({ id: 'a2', isSpareRouter: true }),
    ...nodes('s', 2),
  ]

  expect(settle([...nodes('r', 19), ...spares], 0).spares).toEqual(['a0', 'a1', 'a2', 's1'])
})

test('a router that is down is replaced only after a while, and stays a router', () => {
  const all = [...nodes('r', 19), ...nodes('d', 1, DOWN), ...nodes('s', 2)]

  expect(settle(all, LOST_MS - 1)).toEqual({ routers: 20, spares: ['s0', 's1'], nextMs: LOST_MS })
  expect(settle(all, LOST_MS)).toEqual({ routers: 21, spares: ['s1'], nextMs: undefined })
})

test('a spare that a label has chosen goes on routing when the setting is reset', () => {
  const all = [...nodes('r', 20), ...nodes('s', 1), ...nodes('s', 1, { ...EDGE, id: 'edge' })]

  expect(settle(all, 0, 'edge')).toMatchObject({ routers: 1, spares: ['s0'] })
  expect(settle(all, 0, '*')).toMatchObject({ routers: 22, spares: [] })
})
