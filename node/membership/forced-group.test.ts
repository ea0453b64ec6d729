/** Tests `force-new-cluster` on a real disk, including recovery from a crash partway through. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { systemRandom } from '../../lib/io/random.ts'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { defaultClusterSpec, newCluster } from '../../manager/ca/ca.ts'
import { loadSnapshot, persistAll } from '../../manager/consensus/persist.ts'
import { newBootstrapSnapshot } from '../../manager/consensus/raft-config.ts'
import { encodeEntry } from '../../manager/store/entry.ts'
import { openWal } from '../../manager/wal/wal.ts'
import { decodeSnapshotPayload } from '../../proto/gen/consensus.ts'
import { NodeDisk } from '../io/disk.ts'
import { findForcedGroup, forceNewGroup, type OldMember } from './forced-group.ts'

const MEMBER = { nodeId: 'n1', raftAddr: '10.0.0.1:7946', addr: '10.0.0.1:2377' }
const options = { member: MEMBER, wallMs: 1_900_000_000_000, log: silentLog }
const root = { certificatePem: 'root', keyPem: 'key', digest: 'd' }
const cluster = newCluster(root, defaultClusterSpec, newSeededRandom(1))
let old: OldMember

beforeEach(() => {
  const stateDirectory = mkdtempSync(join(tmpdir(), 'tsswarm-forced-'))
  mkdirSync(join(stateDirectory, 'identity'))
  const keys = { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(1)]]) }
  old = { stateDirectory, clusterId: 'c1', raftId: 7, keys }
})

afterEach(() => rmSync(old.stateDirectory, { recursive: true }))

/**
 * Writes a Raft log for the manager with Raft id 7. The log holds the initial snapshot and an
 * uncommitted entry that creates the cluster object. If `isYoung` is true, that entry is left out.
 */
function writeLog(isYoung = false): void {
  using disk = new NodeDisk(old.stateDirectory)
  const { clusterId, raftId, keys } = old
  const { wal } = openWal(disk, 'raft', {
    identity: { clusterId, raftId },
    keys,
    random: systemRandom,
  })
  const data = encodeEntry([{ kind: 'create', table: 'clusters', object: cluster }], {
    timeMs: 0,
    wallMs: 0,
  })
  const bootstrap = newBootstrapSnapshot({ raftId, ...MEMBER })
  const none = { hardState: undefined, entries: [], snapshot: undefined, compaction: undefined }
  persistAll(wal, [
    {
      ...none,
      sequence: 1,
      hardState: { term: 1, vote: 0, commit: 1 },
      snapshot: bootstrap,
      mustSync: true,
    },
    {
      ...none,
      sequence: 2,
      entries: isYoung ? [] : [{ term: 1, index: 2, type: 'normal', data, confChange: undefined }],
      mustSync: true,
    },
  ])
}

test('the log belongs to the new member, and a start with the old identity detects that', () => {
  writeLog()
  expect(findForcedGroup(old)).toBeUndefined()

  const { raftId, epoch } = forceNewGroup(old, options)

  expect(epoch).toBe(2)
  expect(findForcedGroup(old)).toBe(raftId)
  expect(findForcedGroup({ ...old, raftId })).toBeUndefined()
  using disk = new NodeDisk(old.stateDirectory)
  const identity = { clusterId: 'c1', raftId }
  const opened = openWal(disk, 'raft', { identity, keys: old.keys, random: systemRandom })
  expect(opened.hardState).toEqual({ term: 2, vote: 0, commit: 3 })
  const members = decodeSnapshotPayload(loadSnapshot(opened)?.data ?? new Uint8Array(0)).members
  expect(members).toEqual([{ raftId, ...MEMBER }])
})

test('a log without a cluster is refused and stays unchanged', () => {
  writeLog(true)

  expect(() => forceNewGroup(old, options)).toThrow('contains no cluster yet')
  expect(findForcedGroup(old)).toBeUndefined()
  expect(() =>
    findForcedGroup({ ...old, stateDirectory: `${old.stateDirectory}/none` }),
  ).not.toThrow()
})

test('the error for a damaged log contains the full path', () => {
  writeLog()
  const folder = join(old.stateDirectory, 'raft')
  const segment = readdirSync(folder).find((name) => name.endsWith('.segment')) ?? ''
  const path = join(folder, segment)
  truncateSync(path, 514)

  expect(() => findForcedGroup(old)).toThrow(`"${path}" is damaged at byte 512`)
})
