/** Tests the limits of certificates on demand. */
import { expect, test } from 'vitest'
import { DAY_MS } from '../../../lib/clock.ts'
import { applyTo, node, storeWith } from '../../../test/build.ts'
import { issuedCertificate, routedService } from '../../../test/routed-objects.ts'
import { findDemand, ON_DEMAND_MAX } from './on-demand.ts'

function find(route: string, stored: number, ageMs: number): ReturnType<typeof findDemand> {
  const approvedHosts = ['c0.example', 'new1.example', 'new2.example']
  const store = storeWith({
    services: [routedService('app', route)],
    nodes: [node({ description: { router: { error: '', approvedHosts } } })],
  })
  const objects = Array.from({ length: stored }, (_, at) => issuedCertificate(`c${at}.example`, 1))
  applyTo(
    store,
    objects.map((object) => ({ kind: 'create', table: 'certificates', object })),
  )
  const createdMs = store.view().certificates.get('c0.example')?.meta?.createdMs ?? 0
  return findDemand(store.view(), createdMs + ageMs)
}

test.each([
  [ON_DEMAND_MAX.recent - 1, 0, ['new2.example']],
  [ON_DEMAND_MAX.recent, 0, ['new1.example', 'new2.example']],
  [ON_DEMAND_MAX.recent, DAY_MS, []],
  [ON_DEMAND_MAX.all, DAY_MS, ['new1.example', 'new2.example']],
])(
  '%i certificates that are %i ms old hold new hosts back, but no renewal',
  (stored, ageMs, held) => {
    const demand = find('*:80,approve=/ok', stored, ageMs)

    expect([demand?.held, demand?.admitted[0]]).toEqual([held, 'c0.example'])
  },
)

test("a router's word counts only while a route asks for approvals", () => {
  expect(find('*:80', 1, 0)).toBeUndefined()
})
