/** Table-driven tests for how an agent picks a manager to connect to. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../lib/random.ts'
import { Managers } from './managers.ts'

const [a, b, c] = ['a', 'b', 'c'].map((addr) => ({ nodeId: addr, addr }))

function share(managers: Managers, addr: string): number {
  const random = newSeededRandom(7)
  const chosen = Array.from({ length: 2_000 }, () => managers.choose(random)?.addr)
  return chosen.filter((one) => one === addr).length / 2_000
}

function newManagers(): Managers {
  const managers = new Managers()
  managers.replace([a, b, c].flatMap((one) => one ?? []))
  return managers
}

test('new managers have equal chances', () => {
  const managers = newManagers()

  for (const addr of ['a', 'b', 'c']) expect(share(managers, addr)).toBeCloseTo(1 / 3, 1)
  expect(new Managers().choose(newSeededRandom(1))).toBeUndefined()
})

test('the manager that failed last is not dialled if there is another', () => {
  const managers = newManagers()

  managers.observe('a', 'bad', 0)

  expect(share(managers, 'a')).toBe(0)
})

test('the only manager is dialled again after a failure', () => {
  const managers = new Managers()
  managers.add([{ nodeId: 'a', addr: 'a' }])

  managers.observe('a', 'bad', 0)

  expect(managers.choose(newSeededRandom(1))?.addr).toBe('a')
})

test('good managers are dialled more often, and bad ones now and then', () => {
  const managers = newManagers()

  for (let i = 0; i < 10; i++) managers.observe('b', 'bad', 0)
  for (let i = 0; i < 10; i++) managers.observe('a', 'good', 0)

  expect(share(managers, 'a')).toBeGreaterThan(0.5)
  expect(share(managers, 'b')).toBeGreaterThan(0)
  expect(share(managers, 'b')).toBeLessThan(0.1)
})

test('replace() keeps the weights of known managers, and ignores an empty list', () => {
  const managers = newManagers()
  for (let i = 0; i < 10; i++) managers.observe('a', 'bad', 0)
  managers.observe('c', 'good', 0)

  managers.replace([
    { nodeId: 'a', addr: 'a' },
    { nodeId: 'd', addr: 'd' },
  ])
  managers.replace([])

  expect(managers.list().map(({ addr }) => addr)).toEqual(['a', 'd'])
  expect(share(managers, 'a')).toBeLessThan(0.1)
})

test('each manager is dialled once in a round', () => {
  const managers = newManagers()
  const random = newSeededRandom(3)
  for (let round = 0; round < 20; round++) {
    const dialed = [0, 1, 2].map(() => {
      const addr = managers.choose(random)?.addr ?? ''
      managers.observe(addr, 'bad', 0)
      return `${addr}${managers.isRoundOver ? ' over' : ''}`
    })
    expect(dialed.map((text) => text.slice(0, 1)).sort()).toEqual(['a', 'b', 'c'])
    expect(dialed.map((text) => text.slice(1))).toEqual(['', '', ' over'])
  }
  managers.observe('a', 'good', 0)
  expect(managers.isRoundOver).toBe(false)
})

/**
 * Simulates `rounds` rounds of failed connection attempts at `nowMs`, and returns the addresses
 * tried, in order. A round ends when every known manager has failed once. In the result, `|` marks
 * the end of each round.
 */
function dialInVain(managers: Managers, rounds: number, nowMs: number): readonly string[] {
  const random = newSeededRandom(3)
  const dialed: string[] = []
  for (let round = 0; round < rounds;) {
    const addr = managers.choose(random)?.addr ?? ''
    managers.observe(addr, 'bad', nowMs)
    if (managers.isRoundOver) round += 1
    dialed.push(managers.isRoundOver ? `${addr} |` : addr)
  }
  return dialed
}

test('if no current manager answers for 20 s, each round also tries a former manager, most recent first', () => {
  const managers = newManagers()
  managers.replace([{ nodeId: 'd', addr: 'd' }])
  managers.replace([{ nodeId: 'e', addr: 'e' }])

  const early = [...dialInVain(managers, 1, 1_000), ...dialInVain(managers, 1, 20_999)]
  const last = dialInVain(managers, 1, 21_000)
  const late = dialInVain(managers, 5, 30_000)

  expect(managers.list().map(({ addr }) => addr)).toEqual(['e'])
  expect([...early, ...last]).toEqual(['e |', 'e |', 'e |'])
  expect(late).toEqual(['e', 'd |', 'e', 'a |', 'e', 'b |', 'e', 'c |', 'e', 'd |'])
  // After a successful connection, the agent no longer tries former manager nodes.
  managers.observe('d', 'good', 40_000)
  expect(dialInVain(managers, 2, 41_000)).toEqual(['e |', 'e |'])
})

test('a manager that is listed again leaves the list of former managers, which has a size limit', () => {
  const managers = newManagers()

  for (let at = 0; at < 30; at++) managers.replace([{ nodeId: '', addr: `h${at}` }])
  const isNew = managers.add([{ nodeId: '', addr: 'h28' }])
  const isNewAgain = managers.add([{ nodeId: '', addr: 'h28' }])

  expect([isNew, isNewAgain]).toEqual([true, false])
  expect(managers.list().map(({ addr }) => addr)).toEqual(['h28', 'h29'])
  expect(managers.listFormer().map(({ addr }) => addr)).toEqual(
    Array.from({ length: 15 }, (_, at) => `h${27 - at}`),
  )
})
