/**
 * Simulates weeks of certificate orders: the real `Issuer` and handlers against a model of an ACME
 * authority. Leaders crash between any two steps, replies get lost, and the authority has outages.
 */
import { assert, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { Issuer } from '../../manager/certificates/issuer.ts'
import { getAcmeSpec } from '../../manager/model/routes/acme.ts'
import { findRouting } from '../../manager/model/routes/routes.ts'
import { getCertificateStatus } from '../../manager/model/routes/status.ts'
import { emptyIssuedCertificate } from '../../proto/gen/routes.ts'
import { refuse } from './certificates/authority.ts'
import { CertificateWorld, LOST, NODE_ADDRESS } from './certificates/world.ts'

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

test('a token gets half of the orders that others leave, also if it replaces its routes', () => {
  const world = new CertificateWorld(1)
  for (const round of ['a', 'b']) {
    world.route([])
    for (const name of [0, 1, 2].map((at) => `${round}${at}`))
      world.routeAs(
        'ci',
        name,
        Array.from({ length: 50 }, (_, at) => `${name}-${at}.example.com`),
      )
    world.run(HOUR_MS / 2)
  }
  expect(world.authority.orders).toHaveLength(125)
  const { problem } = getCertificateStatus(world.view, world.find('b0-0.example.com'), world.wallMs)
  expect(problem).toContain('its share')

  world.routeAs('other', 'other', [HOST])
  world.run(MINUTE_MS)
  expect(world.find(HOST)?.issued).toBeDefined()
  world.run(3 * HOUR_MS)
  expect(world.authority.orders).toHaveLength(251)
})

test("a token's slow calls leave half of the issuer to others", () => {
  const world = new CertificateWorld(1)
  const hostsOf = (name: string) => Array.from({ length: 20 }, (_, at) => `${name}${at}.localhost`)
  world.route(['first.localhost'])
  world.run(MINUTE_MS)
  const issuer = new Issuer(newSeededRandom(1), world.wallMs)
  const begin = (token: string): number => {
    world.routeAs(token, token, hostsOf(token))
    issuer.invalidate()
    return issuer.tick(world.view, world.wallMs).length
  }

  expect(['a', 'b', 'c'].map(begin)).toEqual([4, 2, 1])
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

const HOST = 'shop.example.com'

function newWorld(host = HOST): CertificateWorld {
  const world = new CertificateWorld(1)
  world.route([host])
  return world
}

function getWaitMs(world: CertificateWorld): number {
  const { retryMs = 0, failedMs = 0 } = world.find(HOST)?.failure ?? {}
  return retryMs - failedMs
}

test('a challenge is answered once, although it stays pending during its validation', () => {
  const world = newWorld()
  world.authority.validationMs = 10 * SECOND_MS
  world.authority.unreachable.add(HOST)

  world.runUntil(() => world.find(HOST)?.refusedMs.length === 2)

  expect(world.authority.count('answer-challenge')).toBe(2)
})

test('an order is finalized once, although the authority still shows it as ready', () => {
  const world = newWorld()
  world.authority.scripted.set('finalize', Array(100).fill({ kind: 'done' }))

  world.run(MINUTE_MS)

  expect(world.authority.count('finalize')).toBe(1)
})

test("a leader that could not store an order's URL finds the order again", () => {
  const world = newWorld()
  world.runUntil(() => world.find(HOST)?.order)
  world.refusedWrites = 1

  world.runUntil(() => world.find(HOST)?.issued)

  expect(world.authority.orders).toHaveLength(1)
})

test('a long validation that a former leader has begun is no failure', () => {
  const world = newWorld()
  world.authority.scripted.set('answer-challenge', Array(100).fill(refuse('conflict')))

  world.run(2 * MINUTE_MS)

  expect(world.find(HOST)?.failure).toBeUndefined()
})

test('an order whose validation never ends is given up after an hour', () => {
  const world = newWorld()
  world.authority.validationMs = DAY_MS

  expect(world.runUntil(() => world.find(HOST)?.failure)).toBeGreaterThan(HOUR_MS)
  expect(world.find(HOST)?.failure?.reason).toContain('did not finish the order')
})

test.each([10 * SECOND_MS, 10 * MINUTE_MS, 2 * HOUR_MS])(
  'a new leader finishes an order within seconds after %i ms without a leader',
  (absentMs) => {
    const world = newWorld()
    world.authority.validationMs = 1.5 * SECOND_MS
    world.runUntil(() => world.find(HOST)?.order?.url)

    world.wallMs += absentMs
    world.crash()

    expect(world.runUntil(() => world.find(HOST)?.issued)).toBeLessThan(4 * SECOND_MS)
    expect(world.authority.orders).toHaveLength(1)
  },
)

test.each([
  ['answer-challenge', 'conflict'],
  ['answer-challenge', 'malformed'],
  ['finalize', 'orderNotReady'],
  ['read-order', 'malformed'],
  ['download', 'malformed'],
] as const)('a passing refusal of %s (%s) costs a second and is no failure', (kind, type) => {
  const world = newWorld()
  world.authority.scripted.set(kind, [refuse(type)])

  const tookMs = world.runUntil(() => world.find(HOST)?.issued ?? world.find(HOST)?.failure)

  expect(world.find(HOST)?.failure).toBeUndefined()
  expect(tookMs).toBeLessThan(10 * SECOND_MS)
})

test('a lasting refusal ends the order with its cause, and removes the TXT record', () => {
  const world = newWorld('*.example.com')
  world.authority.scripted.set('finalize', Array(100).fill(refuse('caa')))

  world.run(2 * MINUTE_MS)

  expect(world.find('*.example.com')).toMatchObject({
    order: undefined,
    failure: { reason: 'caa' },
  })
  expect(world.authority.count('finalize')).toBeLessThan(10)
  expect([...world.authority.txtRecords]).toEqual([])
})

test.each(['read-order', 'answer-challenge', 'finalize', 'download'] as const)(
  'a rate limit on %s delays the order and does not replace it',
  (kind) => {
    const world = newWorld()
    world.authority.scripted.set(kind, [refuse('rateLimited', MINUTE_MS)])

    const tookMs = world.runUntil(() => world.find(HOST)?.issued)

    expect(Math.floor(tookMs / MINUTE_MS)).toBe(1)
    expect(world.authority.orders).toHaveLength(1)
  },
)

test('an order survives an outage of the authority, and shows its cause all the time', () => {
  const world = newWorld()
  world.authority.validationMs = 3 * SECOND_MS
  world.authority.scripted.set('answer-challenge', Array(100).fill(LOST))
  world.run(2 * HOUR_MS)
  expect(world.find(HOST)?.failure?.reason).toBe('timeout')

  world.authority.scripted.clear()
  world.run(5 * MINUTE_MS)

  expect(world.find(HOST)?.issued).toBeDefined()
  expect(world.authority.orders).toHaveLength(1)
})

test("a new leader finds the last one's order, even if its clock is behind", () => {
  const world = newWorld()
  world.runUntil(() => world.find(HOST)?.order)
  const { account } = findRouting(world.view) ?? {}
  assert(account !== undefined)
  const authority = { spec: getAcmeSpec(world.view), account }
  world.authority.perform(
    { kind: 'create-order', authority, host: HOST, replaces: '', mayExist: false },
    world.wallMs,
  )

  world.wallMs -= MINUTE_MS
  world.crash()
  world.runUntil(() => world.find(HOST)?.issued)

  expect(world.authority.orders).toHaveLength(1)
})

test('a leader whose clock is behind the last change of the settings still waits after a failure', () => {
  const world = newWorld()
  world.authority.scripted.set('register', Array(100).fill(refuse('invalidContact')))
  world.wallMs -= HOUR_MS
  world.crash()

  world.run(MINUTE_MS)

  expect(world.authority.count('register')).toBe(1)
})

test.each([
  ['a new leader', (world: CertificateWorld) => world.crash()],
  ['another authority', (world: CertificateWorld) => world.setAcme({ directory: 'https://b' })],
])('the routers get time to learn the account of %s', (_, change) => {
  const world = newWorld()
  world.runUntil(() => world.find(HOST))
  world.authority.answers.set(HOST, [{ address: '192.0.2.1', answer: 'other' }])
  world.wallMs += MINUTE_MS

  change(world)
  world.run(10 * SECOND_MS)
  expect(world.find(HOST)?.failure).toBeUndefined()

  world.authority.answers.clear()
  expect(world.runUntil(() => world.find(HOST)?.order)).toBeLessThan(2 * SECOND_MS)
})

test('the waits after refused orders begin with five minutes, however long the checks failed', () => {
  const world = newWorld()
  world.authority.answers.set(HOST, [])
  world.run(HOUR_MS)
  world.authority.answers.clear()
  world.authority.unreachable.add(HOST)

  const waits = [1, 2, 3].map((count) => {
    world.runUntil(() => world.find(HOST)?.refusedMs.length === count)
    return getWaitMs(world) / MINUTE_MS
  })
  world.run(2 * DAY_MS)

  expect([...waits, getWaitMs(world) / MINUTE_MS]).toEqual([5, 10, 20, 360])
})

test('a challenge is not answered before the name servers have its record', () => {
  const world = newWorld('*.example.com')
  world.authority.scripted.set('read-txt', Array(1_000).fill({ kind: 'txt', values: ['other'] }))

  expect(world.runUntil(() => world.find('*.example.com')?.failure)).toBeGreaterThan(10 * MINUTE_MS)
  expect(world.find('*.example.com')?.failure?.reason).toContain('did not appear')
  expect(world.authority.count('answer-challenge')).toBe(0)
})

test('an open order ends if its DNS hook is removed', () => {
  const world = newWorld('*.example.com')
  world.runUntil(() => world.find('*.example.com')?.order?.url)

  world.setAcme({ dnsHook: '' })
  world.run(MINUTE_MS)

  expect(world.find('*.example.com')?.failure?.reason).toContain('needs a DNS hook')
})

test('advice to renew every certificate at once does not use up the orders', () => {
  const world = newWorld()
  world.authority.hasAdvice = true
  for (let order = 0; order < 100; order++) world.authority.revoked.add(`ari ${order}`)

  world.run(3 * HOUR_MS)

  expect(world.authority.orders).toHaveLength(2)
})

test('a renewal is ordered without naming a certificate that was replaced already', () => {
  const world = newWorld()
  world.run(DAY_MS)
  world.authority.scripted.set('create-order', [refuse('alreadyReplaced')])

  world.run(61 * DAY_MS)

  expect(world.authority.orders.map(({ replaces }) => replaces)).toEqual(['', ''])
})

test('nobody asks for advice on an expired certificate', () => {
  const world = newWorld()
  world.authority.hasAdvice = true
  world.run(DAY_MS)
  world.authority.unreachable.add(HOST)
  const asked = world.authority.count('read-advice')

  world.wallMs += 90 * DAY_MS
  world.run(DAY_MS)

  expect(world.authority.count('read-advice')).toBe(asked)
})

test.each([
  [['unknown', 'unknown'], false],
  [['unknown', 'ours'], true],
] as const)('routers that answer %j allow an order: %s', (answers, isOrdered) => {
  const world = newWorld()
  world.authority.answers.set(
    HOST,
    answers.map((answer) => ({ address: NODE_ADDRESS, answer })),
  )

  world.run(MINUTE_MS)

  expect(world.authority.orders.length > 0).toBe(isOrdered)
})

test("silence from an address that is no node's allows an order", () => {
  const world = newWorld()
  world.authority.answers.set(HOST, [{ address: '192.0.2.99', answer: 'unknown' }])

  world.run(MINUTE_MS)

  expect(world.find(HOST)?.issued).toBeDefined()
})

test("a host with a user's certificate causes no order, even after that has expired", () => {
  const world = newWorld()
  const expiresMs = world.wallMs + DAY_MS
  const addCertificate = { ...emptyIssuedCertificate, hosts: ['*.example.com'], expiresMs }
  world.write({ kind: 'addCertificate', addCertificate })

  world.run(MINUTE_MS)
  world.wallMs += 2 * DAY_MS
  world.run(MINUTE_MS)

  expect(world.authority.calls).toEqual([])
})

test("another authority replaces the certificate, and is not told the old one's identifier", () => {
  const world = newWorld()
  world.run(DAY_MS)

  world.setAcme({ directory: 'https://b' })
  world.run(MINUTE_MS)

  expect(world.find(HOST)?.issued?.directory).toBe('https://b')
  expect(world.authority.orders.map(({ replaces }) => replaces)).toEqual(['', ''])
})

test('a contact that the authority refuses holds up no order', () => {
  const world = newWorld()
  world.run(MINUTE_MS)
  world.authority.scripted.set('register', Array(100).fill(refuse('invalidContact')))
  world.setAcme({ email: 'a@example.com' })

  world.route(['b.example.com'])
  world.run(MINUTE_MS)

  expect(world.find('b.example.com')?.issued).toBeDefined()
})

test('new hosts that have used up their orders hold up no renewal', () => {
  const world = newWorld()
  world.run(60 * DAY_MS - HOUR_MS)
  const routing = findRouting(world.view)
  assert(routing?.account !== undefined)
  const account = { ...routing.account, orderedMs: Array(250).fill(world.wallMs) }
  world.write({ kind: 'putKeys', putKeys: { ...routing, account } })

  world.route([HOST, 'new.example.com'])
  world.run(2 * HOUR_MS)

  expect(world.authority.orders.map(({ host }) => host)).toEqual([HOST, HOST])
})
