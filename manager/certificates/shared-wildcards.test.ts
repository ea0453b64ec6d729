/** Tests that one ordered wildcard certificate serves the hosts under it. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { emptyAcmeSpec, emptyRoutingSpec } from '../../proto/gen/routes.ts'
import { parseRoutingSpec } from '../../rules/routes/routing-spec.ts'
import { CertificateWorld } from '../../test/sim/certificates/world.ts'

const WILDCARD = '*.preview.example.com'
const SHARED = { dnsHook: '/hook', wildcards: [WILDCARD] }
const HOSTS = Array.from({ length: 60 }, (_, at) => `pr-${at}.preview.example.com`)

test('sixty hosts cause one order, and others get their own', () => {
  const world = new CertificateWorld(1)
  world.setAcme(SHARED)
  const others = ['a.b.preview.example.com', 'preview.example.com']

  world.route([...HOSTS, ...others])
  world.run(HOUR_MS)

  expect(world.authority.orders.map(({ host }) => host).sort()).toEqual([WILDCARD, ...others])
  expect(new Set(HOSTS.map((host) => world.find(host)?.issued?.hosts[0]))).toEqual(
    new Set([WILDCARD]),
  )
})

test('the wildcard is renewed while no preview exists', () => {
  const world = new CertificateWorld(1)
  world.setAcme(SHARED)

  world.run(100 * DAY_MS)

  expect(world.find(WILDCARD)?.issued?.expiresMs).toBeGreaterThan(world.wallMs)
})

test('a host keeps its certificate until the wildcard has one', () => {
  const world = new CertificateWorld(1)
  const [host = ''] = HOSTS
  world.route([host])
  world.run(HOUR_MS)

  world.setAcme(SHARED)

  world.runUntil(() => {
    expect(world.find(host)?.issued).toBeDefined()
    return world.find(host)?.name === WILDCARD
  })
})

test.each([
  [{ ...SHARED, wildcards: ['preview.example.com'] }, 'is no wildcard'],
  [{ ...SHARED, wildcards: ['*.com'] }, 'below a domain'],
  [{ ...SHARED, wildcards: HOSTS }, 'at most 20'],
  [{ wildcards: [WILDCARD] }, '--acme-dns-hook'],
])('the setting %# is refused', (acme, message) => {
  const spec = { ...emptyRoutingSpec, acme: { ...emptyAcmeSpec, ...acme } }

  expect(() => parseRoutingSpec(spec)).toThrow(message)
})

test("a host's own certificate is renewed while the wildcard cannot be had", () => {
  const world = new CertificateWorld(1)
  const [host = ''] = HOSTS
  world.route([host])
  world.run(HOUR_MS)
  // The hook reports success, but sets no record.
  world.authority.txtRecords.add = () => world.authority.txtRecords

  world.setAcme(SHARED)
  world.run(100 * DAY_MS)

  expect(world.find(WILDCARD)?.issued).toBeUndefined()
  expect(world.find(host)?.issued?.expiresMs).toBeGreaterThan(world.wallMs)
})
