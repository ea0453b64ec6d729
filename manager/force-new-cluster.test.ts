/**
 * Tests that the new Raft group keeps all entries from the log of the surviving manager, and that
 * agents accept the new group.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../lib/random.ts'
import { emptyToken } from '../proto/gen/access.ts'
import { decodeSnapshotPayload } from '../proto/gen/consensus.ts'
import { emptyConfig } from '../proto/gen/objects.ts'
import type { Member } from '../proto/gen/types.ts'
import { node } from '../test/build.ts'
import { defaultClusterSpec, getRootCa, newCluster } from './ca/ca.ts'
import { newBootstrapSnapshot } from './consensus/raft-config.ts'
import { planNewGroup, type SurvivingLog } from './force-new-cluster.ts'
import { type Entry, emptyConfState } from './raft/message.ts'
import type { Change } from './store/change.ts'
import { encodeEntry } from './store/entry.ts'
import { SnapshotReader } from './store/snapshot.ts'
import type { View } from './store/view.ts'

const random = newSeededRandom(2)
const WALL_MS = 1_900_000_000_000
const OLD: Member = { raftId: 7, nodeId: 'a', raftAddr: 'a:7946', addr: 'a:2377' }
const NEW: Member = { ...OLD, raftId: 77 }
const cluster = newCluster(
  { certificatePem: 'root', keyPem: 'key', digest: 'd' },
  defaultClusterSpec,
  newSeededRandom(1),
)

function entry(index: number, changes: readonly Change[], term = 2): Entry {
  const data =
    changes.length === 0 ? new Uint8Array(0) : encodeEntry(changes, { timeMs: index, wallMs: 0 })
  return { term, index, type: 'normal', data, confChange: undefined }
}

const config = (id: string): Change => ({
  kind: 'create',
  table: 'configs',
  object: { ...emptyConfig, id },
})

/**
 * A new cluster's log. The entries create the cluster object, change the membership and create the
 * configs `one` to `three`.
 */
const log: SurvivingLog = {
  hardState: { term: 5, vote: 9, commit: 4 },
  snapshot: newBootstrapSnapshot(OLD),
  entries: [
    entry(2, []),
    entry(3, [{ kind: 'create', table: 'clusters', object: cluster }]),
    { ...entry(4, []), type: 'conf-change' },
    entry(5, [config('one'), config('two')], 3),
    entry(6, [config('three')], 4),
  ],
}

function viewOf(bytes: Uint8Array): View {
  const reader = new SnapshotReader()
  reader.feed(decodeSnapshotPayload(bytes).store)
  return reader.finish().view()
}

test('a new group contains the whole log, including entries that were not known to be committed', () => {
  const { snapshot, hardState, uncommitted } = planNewGroup(log, NEW, WALL_MS, random)

  const view = viewOf(snapshot.data)
  expect([...view.configs.list()].map(({ id }) => id).sort()).toEqual(['one', 'three', 'two'])
  expect(view.index).toBe(7)
  expect(hardState).toEqual({ term: 6, vote: 0, commit: 7 })
  expect(snapshot).toMatchObject({ index: 7, term: 6 })
  expect(uncommitted).toBe(2)
})

test('a new group has only this member and the next epoch', () => {
  const { snapshot, epoch } = planNewGroup(log, NEW, WALL_MS, random)

  expect(snapshot.confState).toEqual({ ...emptyConfState, voters: [77] })
  expect(decodeSnapshotPayload(snapshot.data).members).toEqual([NEW])
  expect(epoch).toBe(cluster.epoch + 1)
  expect([...viewOf(snapshot.data).clusters.list()][0]).toMatchObject({ id: cluster.id, epoch })
})

test('a new group can be created from another new group', () => {
  const first = planNewGroup(log, NEW, WALL_MS, random)
  const second = planNewGroup({ ...first, entries: [] }, { ...NEW, raftId: 78 }, WALL_MS, random)

  expect(second.epoch).toBe(first.epoch + 1)
  expect(second.hardState).toEqual({ term: 7, vote: 0, commit: 8 })
  expect(viewOf(second.snapshot.data).configs.size).toBe(3)
})

test.each([
  [1, false],
  [3, true],
])('a survivor of %d managers may have missed the removal of a token: %s', (count, isPaused) => {
  const managers = [1, 2, 3].slice(0, count).map((raftId): Change => {
    const object = node({ id: `m${raftId}`, member: { raftId } })
    return { kind: 'create', table: 'nodes', object }
  })
  const token: Change = { kind: 'create', table: 'tokens', object: { ...emptyToken, id: 't' } }
  const entries = [...log.entries, entry(7, [...managers, token], 4)]

  const view = viewOf(planNewGroup({ ...log, entries }, NEW, WALL_MS, random).snapshot.data)

  expect(view.tokens.get('t')?.isPaused).toBe(isPaused)
  expect(getRootCa(view).managerToken !== cluster.rootCa?.managerToken).toBe(isPaused)
})

test('a log that never contained a cluster is refused', () => {
  const empty = { ...log, entries: log.entries.slice(0, 1) }

  expect(() => planNewGroup(empty, NEW, WALL_MS, random)).toThrow('contains no cluster yet')
})
