/** Tests where a host holds the floating address, and what the keeper does about it. */
import { describe, expect, test } from 'vitest'
import { emptyRouterSettings } from '../../proto/gen/routes.ts'
import { FLOATING_ROUTERS_MAX } from '../../rules/routes/route.ts'
import { type FloatingPlace, FloatingState, type Orders, type Sight } from './floating.ts'
import { planFloating } from './floating-place.ts'

const routers = ['192.0.2.1', '192.0.2.2', '198.51.100.3'].map((addr, at) => ({
  nodeId: `n${at}`,
  addr,
}))

function plan(address: string, cidr: string, hook = ''): ReturnType<typeof planFloating> {
  const floating = { address, hook, password: 'abc', routers }
  const links = { addresses: [{ device: 'eth0', cidr }], uplink: 'wan0' }
  return planFloating({ ...emptyRouterSettings, floating }, 'n1', links)
}

function step(
  state: FloatingState,
  sight: Partial<Sight>,
  part: Partial<FloatingPlace> = {},
): Orders {
  const place = plan('192.0.2.9', '192.0.2.2/24', '/hook')
  if (typeof place !== 'object') throw new Error(place)
  const usual = { nowMs: 0, isHeld: true, hasHeardRival: false, isServing: true }
  return state.step({ ...place, ...part }, { ...usual, ...sight })
}

describe('the place', () => {
  test('has only the peers on its link as neighbours, because a copy to others would come back', () => {
    expect(plan('192.0.2.9', '192.0.2.2/24')).toMatchObject({
      device: 'eth0',
      ownAddr: '192.0.2.2',
      peers: ['192.0.2.1', '198.51.100.3'],
      neighbours: ['192.0.2.1'],
      rank: 1,
    })
  })

  test('is on the uplink for a host behind NAT with a hook', () => {
    expect(plan('203.0.113.9', '10.0.0.5/24', '/hook')).toMatchObject({
      device: 'wan0',
      talkDevice: 'wan0',
      ownAddr: '',
    })
  })

  test.each([
    ['203.0.113.9', 'in no subnet of this host'],
    ['192.0.2.0', 'first or last of its subnet'],
    ['192.0.2.255', 'first or last of its subnet'],
    ['192.0.2.2', 'a fixed address of this host'],
    ['192.0.2.9 }', 'not valid'],
  ])('is refused for %s', (address, reason) => {
    expect(plan(address, '192.0.2.2/24')).toContain(reason)
  })
})

test('a holder that stays outranks all, and one that leaves outranks only those that leave', () => {
  const weights = [
    [true, false],
    [true, true],
    [false, false],
    [false, true],
  ].flatMap(([isLeaving = false, isHeld = false]) =>
    Array.from({ length: FLOATING_ROUTERS_MAX }, (_, at) => {
      const rank = FLOATING_ROUTERS_MAX - 1 - at
      return step(new FloatingState(), { isHeld }, { rank, isLeaving }).weight
    }),
  )

  expect(weights).toEqual([...new Set(weights)].sort((a, b) => a - b))
  expect(weights.at(-1)).toBeLessThan(254)
})

test('a router gives up once HAProxy has been silent for two seconds', () => {
  const state = new FloatingState()
  const weights = [0, 1_900, 2_000].map(
    (nowMs) => step(state, { nowMs, isServing: nowMs === 0 }).weight,
  )

  expect(weights.map((weight) => weight > 0)).toEqual([true, true, false])
})

test.each([true, false])(
  'connections are passed on if the former holder is alive: %s',
  (isAlive) => {
    const state = new FloatingState()
    expect(step(state, { isHeld: false }).passesOn).toBe(true)
    expect(step(state, { nowMs: 250 }).passesOn).toBe(true)
    step(state, { nowMs: 500, hasHeardRival: isAlive })

    expect(step(state, { nowMs: 60_000 }).passesOn).toBe(isAlive)
  },
)

test('the hook is called after a takeover, a failure and a healed partition, and only by the holder', () => {
  const state = new FloatingState()
  const calls: number[] = []
  for (let second = 0; second < 200; second++) {
    const nowMs = 1_000 * second
    const sight = { nowMs, isHeld: second >= 10 && second < 110, hasHeardRival: second === 100 }
    if (!step(state, sight).callsHook) continue
    calls.push(second)
    state.noteHook(second === 40, nowMs)
  }

  expect(calls).toEqual([10, 15, 40, 43, 100, 105])
})
