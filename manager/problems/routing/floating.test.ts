/** Tests the advice for a floating address that cannot move, or that several routers hold. */
import { expect, test } from 'vitest'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyRouting, emptyRoutingSpec } from '../../../proto/gen/routes.ts'
import { node, storeWith } from '../../../test/build.ts'
import { findFloatingProblems } from './floating.ts'

function router(id: string, holdsFloating: boolean, state: 'ready' | 'down' = 'ready'): Node {
  return node({
    id,
    status: { state, addr: '192.0.2.1' },
    description: { router: { holdsFloating, error: '' } },
  })
}

test.each([
  ['one holder and a spare', [router('a', true), router('b', false)], /^$/],
  ['no spare', [router('a', true, 'down'), router('b', true)], /add a router/],
  ['two holders', [router('a', true), router('b', true)], /^allow 7946\/udp/],
])('the advice for %s', (_, nodes, fix) => {
  const spec = { ...emptyRoutingSpec, floatingAddress: '192.0.2.9', apiHost: 'api.test' }
  const view = storeWith({ nodes, routings: [{ ...emptyRouting, id: 'routing', spec }] }).view()

  expect(findFloatingProblems({ view })[0]?.fix ?? '').toMatch(fix)
})
