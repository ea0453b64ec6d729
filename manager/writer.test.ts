/**
 * Tests the writer, which turns requests into log entries on the leader. The tests check which
 * entries it proposes for a batch of requests and when it replies. Leadership changes are tested in
 * `manager.test.ts`.
 */
import { expect, test } from 'vitest'
import { silentLog } from '../lib/log.ts'
import { newSeededRandom } from '../lib/random.ts'
import type { WriteRequest } from '../proto/gen/control.ts'
import { decodeStoreEntry } from '../proto/gen/store.ts'
import { config, node } from '../test/build.ts'
import { ControlLoops } from './control-loops.ts'
import type { Change } from './store/change.ts'
import { ENTRY_BYTES_MAX, ENTRY_CHANGES_MAX } from './store/entry.ts'
import { Store } from './store/store.ts'
import { Writer } from './writer.ts'

const REQUEST: WriteRequest = { caller: undefined, body: undefined }
const ORIGIN = { from: 'shell', id: 7 } as const
const RUN = { monotonicMs: 0, wallMs: 0, managers: [], isOver: () => false }

/**
 * Proposes the given changes as one request. Returns the resulting log entries and a function that
 * commits them.
 */
function propose(changes: readonly Change[]): {
  readonly entries: readonly Uint8Array[]
  readonly commit: () => readonly string[]
} {
  const store = new Store()
  const handle = () => ({ changes, reply: {} })
  const random = newSeededRandom(1)
  const writer = new Writer(
    { store, loops: new ControlLoops([]), random, log: silentLog, handle },
    2,
    0,
  )
  writer.submit(ORIGIN, REQUEST)
  writer.run(RUN)
  const entries = writer
    .takeEffects()
    .flatMap((effect) => (effect.kind === 'propose' ? [effect.data] : []))
  let index = 0
  const commit = (): readonly string[] => {
    const bytes = entries[index]
    if (bytes !== undefined) store.apply(++index, decodeStoreEntry(bytes))
    writer.committed(index)
    return writer.takeEffects().map((effect) => effect.kind)
  }
  return { entries, commit }
}

function nodes(count: number): readonly Change[] {
  return Array.from({ length: count }, (_, at) => ({
    kind: 'create' as const,
    table: 'nodes' as const,
    object: node({ id: `n${at}` }),
  }))
}

test('a batch is one entry, and its callers are answered when it is committed', () => {
  const { entries, commit } = propose(nodes(3))

  expect(entries.map((entry) => decodeStoreEntry(entry).changes.length)).toEqual([3])
  expect(commit()).toEqual(['answer'])
})

test('too many changes for one entry are split, and answered with the last entry', () => {
  const { entries, commit } = propose(nodes(ENTRY_CHANGES_MAX + 1))

  const sizes = entries.map((entry) => decodeStoreEntry(entry).changes.length)
  expect(sizes).toEqual([ENTRY_CHANGES_MAX, 1])
  expect([commit(), commit()]).toEqual([[], ['answer']])
})

test('too much data for one entry is split, and no entry exceeds the limit', () => {
  const data = new Uint8Array(400_000)
  const large = (id: string): Change => ({
    kind: 'create',
    table: 'configs',
    object: config({ id, spec: { annotations: { name: id }, data } }),
  })
  const { entries, commit } = propose(['a', 'b', 'c', 'd'].map(large))

  expect(entries.map((entry) => decodeStoreEntry(entry).changes.length)).toEqual([2, 2])
  expect(entries.every((entry) => entry.length <= ENTRY_BYTES_MAX)).toBe(true)
  expect([commit(), commit()]).toEqual([[], ['answer']])
})

/**
 * Runs the Writer, the leader's queue of writes, once. Returns the number of changes in each log
 * entry that it proposes.
 */
function runOnce(writer: Writer, isOver: () => boolean): readonly number[] {
  writer.run({ ...RUN, isOver })
  return writer
    .takeEffects()
    .flatMap((effect) =>
      effect.kind === 'propose' ? [decodeStoreEntry(effect.data).changes.length] : [],
    )
}

function writerWith(requests: number, changesEach: number): Writer {
  let made = 0
  const handle = () => {
    const changes = Array.from({ length: changesEach }, () => ({
      kind: 'create' as const,
      table: 'nodes' as const,
      object: node({ id: `n${made++}` }),
    }))
    return { changes, reply: {} }
  }
  const random = newSeededRandom(1)
  const config = { store: new Store(), loops: new ControlLoops([]), random, log: silentLog, handle }
  const writer = new Writer(config, 2, 0)
  for (let each = 0; each < requests; each++) writer.submit(ORIGIN, REQUEST)
  return writer
}

test('requests with many changes become several proposals and are never split', () => {
  const writer = writerWith(3, 150)

  expect(runOnce(writer, () => false)).toEqual([300])
  expect(runOnce(writer, () => false)).toEqual([150])
})

test('a request is evaluated even if the time of the round is used up, unless a proposal is in flight', () => {
  const writer = writerWith(3, 1)

  expect(runOnce(writer, () => true)).toEqual([1])
  expect(runOnce(writer, () => true)).toEqual([])
  expect(runOnce(writer, () => false)).toEqual([2])
})

test.each([
  [86_400_000, 5_000],
  [12_000, 3_000],
  [5_000, 1_250],
  [1_500, 1_000],
])('with a timer in %i ms, the cluster time is stored after %i ms', (timerMs, expected) => {
  const reconcile = () => ({ changes: [], nextMs: timerMs })
  const loops = new ControlLoops([{ name: 'timer', reconcile }])
  const handle = () => ({ changes: [], reply: {} })
  const writer = new Writer(
    { store: new Store(), loops, random: newSeededRandom(1), log: silentLog, handle },
    2,
    0,
  )
  const run = (monotonicMs: number): number => {
    writer.run({ ...RUN, monotonicMs })
    return writer.takeEffects().filter(({ kind }) => kind === 'propose').length
  }

  expect([run(0), run(expected - 1), run(expected)]).toEqual([0, 0, 1])
})

test('a change of a control loop that fits into no entry is left out', () => {
  const object = node({ id: 'large', description: { hostname: 'x'.repeat(ENTRY_BYTES_MAX) } })
  const outcomes: (readonly Change[])[] = [
    [{ kind: 'create', table: 'nodes', object }, ...nodes(2)],
  ]
  const reconcile = () => ({ changes: outcomes.pop() ?? [], nextMs: undefined })
  const loops = new ControlLoops([{ name: 'grow', reconcile }])
  const handle = () => ({ changes: [], reply: {} })
  const config = { store: new Store(), loops, random: newSeededRandom(1), log: silentLog, handle }

  expect(runOnce(new Writer(config, 2, 0), () => false)).toEqual([2])
})
