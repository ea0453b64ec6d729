/**
 * Simulates weeks of certificate orders: the real `Issuer` and handlers against a model of an ACME
 * authority. Leaders crash between any two steps, replies get lost, and the authority has outages.
 */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { getCertificateStatus } from '../../manager/model/routes/status.ts'
import { CertificateWorld } from './certificates/world.ts'

const SEEDS = Array.from({ length: 20 }, (_, seed) => seed)
const HOSTS = ['shop.example.com', 'blog.example.com', '*.apps.example.com']

test.each(SEEDS)(
  'seed %i: each host is ordered once and renewed in time, despite faults',
  (seed) => {
    const world = new CertificateWorld(seed, 15)
    world.route([...HOSTS, 'shop.test'])

    world.run(2 * HOUR_MS)
    expect(world.authority.orders.map(({ host }) => host).sort()).toEqual(HOSTS.toSorted())
    expect([...world.authority.txtRecords]).toEqual([])
    for (let day = 0; day < 200; day++) {
      world.run(DAY_MS)
      for (const host of [...HOSTS, 'shop.test'])
        expect(getCertificateStatus(world.view, world.find(host), world.wallMs).state).toBe('valid')
    }

    // Certificates last 90 days and are renewed after 60.
    expect(world.authority.orders).toHaveLength(4 * HOSTS.length)
    expect(world.authority.accounts.size).toBe(1)
  },
)

test('a name that does not point here causes no order until it does', () => {
  const world = new CertificateWorld(1)
  world.authority.answers.set('a.example.com', [])
  world.authority.answers.set('b.example.com', [{ address: '192.0.2.7', answer: 'other' }])
  world.route(['a.example.com', 'b.example.com'])

  world.run(DAY_MS)
  expect(world.authority.orders).toEqual([])
  expect(world.find('a.example.com')?.failure?.reason).toContain('has no address in DNS')
  expect(world.find('b.example.com')?.failure?.reason).toContain('points to 192.0.2.7')

  world.authority.answers.clear()
  world.run(6 * MINUTE_MS)
  expect(world.find('a.example.com')).toMatchObject({ failure: undefined, issued: {} })
})

test('refused validations stay below five an hour, whoever asks for another try', () => {
  const world = new CertificateWorld(1)
  world.authority.unreachable.add('shop.example.com')
  world.route(['shop.example.com'])

  for (let minute = 0; minute < 59; minute++) {
    world.run(MINUTE_MS)
    world.write({
      kind: 'retryCertificateId',
      retryCertificateId: world.find('shop.example.com')?.id ?? '',
    })
    world.route(minute % 2 === 0 ? [] : ['shop.example.com'])
  }

  expect(world.authority.orders).toHaveLength(4)
  expect(world.find('shop.example.com')?.failure?.reason).toContain('connection refused')
})

test("the authority's Retry-After holds across leaders", () => {
  const world = new CertificateWorld(1)
  world.authority.limitedUntilMs = world.wallMs + 2 * DAY_MS
  world.route(['shop.example.com'])

  for (let hour = 0; hour < 47; hour++) {
    world.run(HOUR_MS)
    world.crash()
  }
  expect(world.authority.limitedCalls).toBe(1)

  world.run(2 * HOUR_MS)
  expect(world.find('shop.example.com')?.issued).toBeDefined()
})

test('many new hosts stay within the orders of an account, and say why they wait', () => {
  const world = new CertificateWorld(1)
  const hosts = Array.from({ length: 280 }, (_, at) => `h${at}.example.com`)
  world.route(hosts)

  world.run(2 * HOUR_MS)
  expect(world.authority.orders).toHaveLength(250)
  const waiting = hosts.map((host) => world.find(host)).find((each) => each?.issued === undefined)
  expect(getCertificateStatus(world.view, waiting, world.wallMs).problem).toContain('three hours')

  world.run(2 * HOUR_MS)
  expect(world.authority.orders).toHaveLength(280)
})

test('the advice to renew early is followed, and the order names what it replaces', () => {
  const world = new CertificateWorld(1)
  world.authority.hasAdvice = true
  world.route(['shop.example.com'])
  world.run(10 * DAY_MS)
  const { ariId = '' } = world.find('shop.example.com')?.issued ?? {}

  world.authority.revoked.add(ariId)
  world.run(7 * HOUR_MS)

  expect(world.authority.orders.map(({ replaces }) => replaces)).toEqual(['', ariId])
})

test('a route that returns needs no order, and an unused certificate goes when it expires', () => {
  const world = new CertificateWorld(1)
  for (const hosts of [['shop.example.com', 'shop.test'], [], ['shop.example.com'], []]) {
    world.route(hosts)
    world.run(DAY_MS)
  }
  expect([...world.view.certificates.list()].map(({ name }) => name)).toEqual(['shop.example.com'])

  world.run(90 * DAY_MS)
  expect(world.view.certificates.size).toBe(0)
  expect(world.authority.orders).toHaveLength(1)
})

test('an authority that has lost the account gets it again', () => {
  const world = new CertificateWorld(1)
  world.route(['a.example.com'])
  world.run(MINUTE_MS)

  world.authority.accounts.clear()
  world.route(['b.example.com'])
  world.run(MINUTE_MS)

  expect(world.find('b.example.com')?.issued).toBeDefined()
})

test('a wildcard waits for a DNS hook, and is ordered as soon as there is one', () => {
  const world = new CertificateWorld(1)
  world.setAcme({ dnsHook: '' })
  world.route(['*.example.com'])
  world.run(DAY_MS)
  expect(world.find('*.example.com')?.failure?.reason).toContain('needs a DNS hook')

  world.setAcme({ dnsHook: '/hook' })
  world.run(30 * SECOND_MS)

  expect(world.find('*.example.com')?.issued).toBeDefined()
})
