/**
 * Tests that all managers report the same events. If a manager receives a snapshot instead of log
 * entries, it must report that events are missing.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { Change } from '../../manager/store/change.ts'
import { decodeEntry, encodeEntry } from '../../manager/store/entry.ts'
import { SnapshotReader, saveSnapshot } from '../../manager/store/snapshot.ts'
import { Store } from '../../manager/store/store.ts'
import type { TaskStatus } from '../../proto/gen/objects.ts'
import { emptyJobRun, emptyScheduleStatus } from '../../proto/gen/schedules.ts'
import { applyTo, cluster, config, type Part, service, storeWith, task } from '../../test/build.ts'
import { changeFor, wish } from '../../test/changes.ts'
import { compareEventIds, type EventId, EventLog, type LoggedEvent } from './event-log.ts'

/**
 * A simulated manager that has only the cluster state and an event log. The event log sees changes
 * to the state only when the test calls `tell`.
 */
class Follower {
  readonly store: Store = new Store()
  readonly log: EventLog
  #tell: () => void = () => undefined

  constructor(bytesMax?: number) {
    const watch: ConstructorParameters<typeof EventLog>[0]['watch'] = (onDeliveries) => {
      const feed = this.store.feed.subscribe({ eventsMax: 10_000 })
      this.#tell = () => onDeliveries(feed.drain(), this.store.view())
      return () => feed.close()
    }
    this.log = new EventLog({ watch }, bytesMax)
  }

  apply(bytes: Uint8Array): void {
    this.store.apply(this.store.view().index + 1, decodeEntry(bytes))
  }

  install(other: Store): void {
    const reader = new SnapshotReader()
    for (const chunk of saveSnapshot(other)) reader.feed(chunk)
    this.store.replaceBy(reader.finish())
  }

  /** Feeds the store's new changes into the event log, as the main loop does in a real manager. */
  tell(): void {
    this.#tell()
  }

  change(...changes: readonly Change[]): void {
    applyTo(this.store, changes)
    this.tell()
  }

  all(): readonly LoggedEvent[] {
    return this.log.read(this.log.begin, 1_000_000).events
  }
}

test('managers report the same events at the same ids, also after snapshots', async () => {
  const step = fc.record({
    wishes: fc.array(wish, { maxLength: 6, size: 'max' }),
    drains: fc.tuple(fc.boolean(), fc.boolean()),
    /**
     * If true, the second manager does not receive this log entry, and catches up from a snapshot
     * instead.
     */
    isMissed: fc.integer({ min: 0, max: 9 }).map((i) => i === 0),
  })
  const property = fc.property(fc.array(step, { maxLength: 25, size: 'max' }), (steps) => {
    const [first, second] = [new Follower(), new Follower()]
    for (const { wishes, drains, isMissed } of steps) {
      const bytes = encodeEntry(fittingChanges(first.store, wishes), { timeMs: 1, wallMs: 2 })
      first.apply(bytes)
      if (isMissed) second.install(first.store)
      else second.apply(bytes)
      if (drains[0]) first.tell()
      if (drains[1]) second.tell()
    }
    first.tell()
    second.tell()

    const { gap } = second.log.read(-1, 0)
    const behind = first.all().filter(({ eventId }) => gap && compareEventIds(eventId, gap) > 0)
    expect(second.all()).toEqual(behind)
  })
  await fc.assert(property, { numRuns: 50 })
})

test('a reader resumes at another manager after its last event, even if that manager lags', () => {
  const [first, second] = [new Follower(), new Follower()]
  for (const id of ['a', 'b', 'c']) {
    const change = { kind: 'create', table: 'configs', object: config({ id }) } as const
    const bytes = encodeEntry([change], { timeMs: 1, wallMs: 2 })
    first.apply(bytes)
    if (id !== 'c') second.apply(bytes)
  }
  first.tell()
  second.tell()
  const [a, , c] = first.all().map(({ eventId }) => eventId)

  expect(idsBehind(second, a)).toEqual(['b'])
  expect(idsBehind(second, c)).toEqual([])
})

test('a reader that asks for older events gets a gap and all later events', () => {
  const follower = new Follower(2_000)
  const add = (id: string) =>
    follower.change({ kind: 'create', table: 'configs', object: config({ id }) })
  add('a')
  const [first] = follower.all()
  const reader = follower.log.end

  for (const id of ['b', 'c', 'd', 'e', 'f', 'g']) add(id)

  const kept = follower.all().map(({ id }) => id)
  expect(kept).toEqual(['d', 'e', 'f', 'g'])
  const missing = { epoch: 0, index: 3, position: 1 }
  for (const from of [reader, follower.log.find(first?.eventId ?? NOWHERE)]) {
    const { gap, events } = follower.log.read(from, 10)
    expect([gap, events.length]).toEqual([missing, 4])
  }
  // The event log keeps only recent events. A client that missed older ones receives the ID of the
  // last dropped event. If the client resumes from that ID, it must not be told about the gap
  // again.
  expect(follower.log.read(follower.log.find(missing), 10).gap).toBeUndefined()
})

test('an event has the epoch of its entry, and a gap follows an earlier epoch', () => {
  const follower = new Follower()
  const object = cluster({ epoch: 1 })
  follower.change(
    { kind: 'create', table: 'configs', object: config({ id: 'a' }) },
    { kind: 'create', table: 'clusters', object },
  )
  const [before] = follower.all()
  follower.change({ kind: 'update', table: 'clusters', object: cluster({ epoch: 2 }) })
  follower.change({ kind: 'create', table: 'configs', object: config({ id: 'b' }) })

  expect(follower.all().map(({ eventId }) => eventId.epoch)).toEqual([1, 2])
  expect(follower.log.read(follower.log.find(before?.eventId ?? NOWHERE), 10).gap).toBeDefined()
})

test('a new version of a config is an update, and the removal of the old one is not reported', () => {
  const follower = new Follower()
  const named = { spec: { annotations: { name: 'app' } } }
  const [old, newer] = [config({ id: 'a', ...named }), config({ id: 'b', generation: 1, ...named })]
  follower.change({ kind: 'create', table: 'configs', object: old })
  follower.install(storeWith({ configs: [old], index: 5 }))
  follower.tell()
  follower.change({ kind: 'create', table: 'configs', object: newer })
  follower.change({ kind: 'remove', table: 'configs', id: 'a' })
  follower.change({ kind: 'remove', table: 'configs', id: 'b' })

  expect(follower.all().map(({ id, action, attributes }) => [id, action, attributes])).toEqual([
    ['b', 'update', { name: 'app', 'id.old': 'a', 'id.new': 'b' }],
    ['b', 'remove', { name: 'app' }],
  ])
})

test('a config that is created again with another name frees its old name', () => {
  const follower = new Follower()
  const named = (id: string, name: string) => config({ id, spec: { annotations: { name } } })
  follower.change({ kind: 'create', table: 'configs', object: named('a', 'app') })
  // If one Raft log entry removes a config and reuses its ID, the store reports a single update
  // with a new name.
  follower.change({ kind: 'update', table: 'configs', object: named('a', 'page') })
  follower.change({ kind: 'create', table: 'configs', object: named('b', 'app') })

  expect(follower.all().at(-1)).toMatchObject({ id: 'b', action: 'create' })
})

describe('events of a task', () => {
  const container = { containerId: 'c1', pid: 7 }
  const health = (state: 'starting' | 'healthy' | 'unhealthy') => ({ health: { state } })
  const lives: readonly (readonly [string, readonly Part<TaskStatus>[], readonly string[]])[] = [
    [
      'runs and ends',
      [
        { state: 'assigned' },
        { state: 'preparing' },
        { state: 'running', container },
        { state: 'failed', container: { ...container, exitCode: 3 }, error: 'it broke' },
      ],
      [
        'create',
        'assigned',
        'running: create, start',
        'failed: die (exit code 3, it broke)',
        'remove: destroy (exit code 3, it broke)',
      ],
    ],
    [
      'is checked, and never well',
      [
        { state: 'starting', container, ...health('starting') },
        { state: 'starting', container, ...health('unhealthy') },
        { state: 'failed', container, ...health('unhealthy') },
      ],
      [
        'create',
        'assigned: create, start',
        'health_status: unhealthy',
        'failed: die (exit code 0)',
        'remove: destroy (exit code 0)',
      ],
    ],
    [
      'never gets a container',
      [{ state: 'rejected', error: 'no such image' }],
      ['create', 'rejected (no such image)', 'remove (no such image)'],
    ],
    [
      'is over before anybody looked',
      [{ state: 'complete', container }],
      ['create', 'complete: create, start, die (exit code 0)', 'remove: destroy (exit code 0)'],
    ],
  ]
  test.each(lives)('that %s', (_name, statuses, expected) => {
    const follower = new Follower()
    follower.change({ kind: 'create', table: 'tasks', object: task({ id: 't' }) })
    for (const status of statuses)
      follower.change({ kind: 'update', table: 'tasks', object: task({ id: 't', status }) })
    follower.change({ kind: 'remove', table: 'tasks', id: 't' })

    expect(follower.all().map(summaryOf)).toEqual(expected)
  })
})

const NOWHERE: EventId = { epoch: 0, index: 0, position: 0 }

/**
 * Formats an event as the task's new state followed by its container's events, such as `running:
 * create, start`.
 */
function summaryOf({ action, attributes, container }: LoggedEvent): string {
  const { exitCode, error } = attributes
  const ended = [
    ...(exitCode === undefined ? [] : [`exit code ${exitCode}`]),
    ...(error ? [error] : []),
  ]
  const what = attributes['state.new'] ?? (action === 'update' ? undefined : action)
  const parts = [what, container?.actions.join(', ')].filter((part) => part !== undefined)
  return `${parts.join(': ')}${ended.length > 0 ? ` (${ended.join(', ')})` : ''}`
}

function idsBehind({ log }: Follower, eventId: EventId | undefined): readonly string[] {
  const { events, gap } = log.read(log.find(eventId ?? NOWHERE), 10)
  expect(gap).toBeUndefined()
  return events
    .filter((event) => compareEventIds(event.eventId, eventId ?? NOWHERE) > 0)
    .map(({ id }) => id)
}

/**
 * Returns random changes for one log entry. Each change is valid after the previous ones are
 * applied.
 */
function fittingChanges(
  store: Store,
  wishes: Parameters<typeof changeFor>[1][],
): readonly Change[] {
  const working = store.working()
  for (const each of wishes) {
    const change = changeFor(working.view, each)
    if (change !== undefined) working.apply([change])
  }
  const changes = working.takeChanges()
  working.drop()
  return changes
}

test('a change with many events shares no id with the next change', () => {
  const manager = new Follower()
  const runs = [1, 2, 3, 4, 5].map(
    (number) => ({ ...emptyJobRun, number, result: 'failed' }) as const,
  )
  const job = { ...service(), scheduleStatus: { ...emptyScheduleStatus, runs } }

  manager.change(
    { kind: 'create', table: 'services', object: job },
    { kind: 'create', table: 'configs', object: config() },
  )

  expect(manager.all().map(({ eventId }) => eventId.position)).toEqual(
    Array.from({ length: 12 }, (_, at) => at + 1),
  )
})
