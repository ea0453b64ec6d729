/** Tests the event checker with managers whose logs match and managers whose logs differ. */
import { expect, test } from 'vitest'
import type { Change } from '../../../manager/store/change.ts'
import { SnapshotReader, saveSnapshot } from '../../../manager/store/snapshot.ts'
import { Store } from '../../../manager/store/store.ts'
import { applyTo, config } from '../../build.ts'
import { EventChecker } from './events.ts'

/**
 * A set of test managers that apply log entries. The checker compares their events after each
 * entry.
 */
class Managers {
  reached = 0
  readonly #checker = new EventChecker(() => {
    this.reached++
  })
  readonly #stores = new Map<string, Store>()
  #made = 0

  /** Applies the changes on one manager and returns the problems that the checker finds. */
  apply(name: string, ...changes: readonly Change[]): readonly string[] {
    applyTo(this.#storeOf(name), changes)
    return this.#look(name)
  }

  install(name: string, from: string): readonly string[] {
    const reader = new SnapshotReader()
    for (const chunk of saveSnapshot(this.#storeOf(from))) reader.feed(chunk)
    this.#storeOf(name).replaceBy(reader.finish())
    return this.#look(name)
  }

  /**
   * Creates `count` configs, each with its own log entry. All managers apply an entry before the
   * next one is created.
   */
  applyMany(names: readonly string[], count: number): readonly string[] {
    const problems: string[] = []
    for (let i = 0; i < count; i++) {
      const change = create(`many${this.#made++}`)
      for (const name of names) problems.push(...this.apply(name, change))
    }
    return problems
  }

  #storeOf(name: string): Store {
    const known = this.#stores.get(name)
    if (known !== undefined) return known
    const store = new Store()
    this.#stores.set(name, store)
    this.#look(name)
    return store
  }

  #look(name: string): readonly string[] {
    return [...this.#checker.applied(name, this.#storeOf(name))]
  }
}

function create(id: string): Change {
  return { kind: 'create', table: 'configs', object: config({ id }) }
}

test('managers report the same events, even if one installs a snapshot', () => {
  const managers = new Managers()

  const problems = [...managers.applyMany(['m1', 'm2', 'm3'], 100)]
  problems.push(...managers.applyMany(['m1', 'm3'], 5), ...managers.install('m2', 'm1'))
  problems.push(...managers.applyMany(['m1', 'm2', 'm3'], 100))

  expect(problems).toEqual([])
  expect(managers.reached).toBeGreaterThan(0)
})

test('a different event at the same position violates E1', () => {
  const managers = new Managers()
  managers.applyMany(['m1', 'm2'], 3)

  expect(managers.apply('m1', create('a'))).toEqual([])
  expect(managers.apply('m2', create('b')).join()).toMatch(/^E1: m2 reports config create b .* a /)
})

test('an event that one manager omits violates E2', () => {
  const managers = new Managers()
  managers.applyMany(['m1', 'm2'], 3)

  expect(managers.apply('m1', create('a'))).toEqual([])
  expect(managers.apply('m2')).toEqual([])
  expect(managers.applyMany(['m1', 'm2'], 1).join()).toMatch(/^E2: m2 reports 0\.5\.1 after/)
})

test('a silent manager is replaced by another one', () => {
  const managers = new Managers()
  managers.applyMany(['m1', 'm2'], 3)
  managers.applyMany(['m1'], 200)

  managers.install('m3', 'm1')
  managers.apply('m1', create('a'))

  expect(managers.apply('m3', create('b')).join()).toContain('E1: m3 reports')
})
