/**
 * Injects disk faults (class D in docs/contributing/faults.md). Any simulated crash can leave a
 * torn record at the end of the Raft log or lose unsynced data. The faults that corrupt a Raft log
 * run only if the cluster can recover from the damage, which `atlas.ts` decides.
 */
import { newSeededRandom } from '../../../lib/random.ts'
import { openWal } from '../../../manager/wal/wal.ts'
import { type DirectoryCopy, SimDisk } from '../disk.ts'
import type { SimNode } from '../sim-node.ts'
import type { Fault, FaultContext } from './fault.ts'

const LOG = 'raft'
const BLOCK_BYTES = 512
/**
 * No log record is shorter than this, so damage within the log's last `TAIL_BYTES` bytes affects
 * only its last record.
 */
const TAIL_BYTES = 64
const SEGMENT_BYTES = 32 * 1024
/** How long the leader needs to notice that a member is down. */
const NOTICED_MS = 2_000

export const diskFaults: readonly Fault[] = [
  { name: 'full disk', classes: ['D3'], weight: 1, act: fillDisk },
  { name: 'no space for a file', classes: ['D3'], weight: 0.5, act: failCreate },
  { name: 'failed sync', classes: ['D4'], weight: 1, act: failSync },
  { name: 'failed write', classes: ['D4'], weight: 0.5, act: failWrite },
  { name: 'failed read', classes: ['D4'], weight: 0.5, act: failRead },
  { name: 'slow disk', classes: ['D8'], weight: 1, act: slowDown },
  { name: 'bit rot', classes: ['D5'], weight: 1, act: rot },
  { name: 'truncation', classes: ['D6'], weight: 1, act: cutOff },
  { name: 'misdirected block', classes: ['D7'], weight: 1, act: misdirect },
  { name: 'log copied', classes: [], weight: 1, act: copyLog },
  { name: 'older log', classes: ['D9'], weight: 1, act: restoreLog },
  { name: 'file of another cluster', classes: ['D9'], weight: 1, act: bringForeignFile },
]

type File = readonly [path: string, bytes: Uint8Array]
/**
 * Damages the file and returns a description of the damage, or undefined if this kind of damage
 * does not apply.
 */
type Damage = (path: string, bytes: Uint8Array) => string | undefined

function fillDisk({ world, random }: FaultContext, node: SimNode): boolean {
  node.disk.fill()
  world.schedule.after(1_000 + random.integer(15_000), () => node.disk.heal())
  return true
}

/** Makes the creation of the next log segment or snapshot fail, as if the disk were full. */
function failCreate({ random }: FaultContext, node: SimNode): boolean {
  node.disk.inject({ operation: 'create', kind: 'enospc', path: LOG, skip: random.integer(2) })
  return true
}

/**
 * Makes the next sync fail. The data may be lost even if a later sync succeeds, so the daemon must
 * exit instead of retrying.
 */
function failSync({ random }: FaultContext, node: SimNode): boolean {
  node.disk.inject({ operation: 'sync', kind: 'eio', skip: random.integer(4) })
  return true
}

function failWrite({ random }: FaultContext, node: SimNode): boolean {
  node.disk.inject({ operation: 'write', kind: 'eio', skip: random.integer(8) })
  return true
}

/**
 * Makes a disk read fail during the daemon's next startup, so that the daemon exits. The startup
 * after that succeeds.
 */
function failRead({ world, random }: FaultContext, node: SimNode): boolean {
  if (node.manager === undefined) return false
  node.disk.inject({ operation: 'read', kind: 'eio', path: LOG, skip: random.integer(6) })
  node.crash('all')
  world.restartLater(node)
  return true
}

/** Slows the disk down: each sync takes from 10 ms to 10 s. */
function slowDown(context: FaultContext, node: SimNode): boolean {
  node.diskSlowMs = 10 * 1_000 ** context.random.fraction()
  context.later(2_000 + context.random.integer(20_000), () => {
    node.diskSlowMs = 0
  })
  return true
}

/**
 * Damages a manager's log, provided that the Raft group can survive without that log.
 *
 * First stops the manager and waits for the leader to notice. Otherwise, the leader might count on
 * this manager and allow a concurrent demotion that breaks the quorum.
 */
function damageLog(
  context: FaultContext,
  node: SimNode,
  damage: Damage,
  choose: (files: readonly File[]) => File | undefined = (files) =>
    files[context.random.integer(Math.max(1, files.length))],
): boolean {
  return whenSpared(context, node, () => {
    const files = [...node.disk.snapshotDirectory(LOG)].filter(([path]) => !path.endsWith('.tmp'))
    const [path, bytes] = choose(files) ?? []
    const what = path === undefined || bytes === undefined ? undefined : damage(path, bytes)
    if (what === undefined) return
    context.world.trace(`${node.id} has ${what}`)
    context.world.atlas.damaged(node, false)
  })
}

function whenSpared({ world, later }: FaultContext, node: SimNode, act: () => void): boolean {
  if (node.manager === undefined || !world.atlas.isSpare(node)) return false
  node.crash('all')
  later(NOTICED_MS, () => {
    if (node.isUp || world.nodes.get(node.id) !== node) return
    node.disk.heal()
    if (node.hasLog && world.atlas.isSpare(node)) act()
    world.restartLater(node)
  })
  return true
}

/**
 * Flips a bit in the used part of a segment or snapshot. Half of the flips hit the last record,
 * because damage there could be mistaken for a torn write.
 */
function rot(context: FaultContext, node: SimNode): boolean {
  const { random } = context
  const isTail = random.integer(2) === 0
  const damage: Damage = (path, bytes) => {
    const used = usedBytes(bytes)
    if (used === 0) return undefined
    const at = isTail ? Math.max(0, used - 1 - random.integer(TAIL_BYTES)) : random.integer(used)
    node.disk.flipBit(path, at * 8 + random.integer(8))
    return `rot in ${path} at ${at} of ${used}`
  }
  return damageLog(context, node, damage, isTail ? lastSegment : undefined)
}

/** Returns the newest log segment that contains data. */
function lastSegment(files: readonly File[]): File | undefined {
  return files
    .filter(([path, bytes]) => path.endsWith('.segment') && usedBytes(bytes) > 0)
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .at(-1)
}

function cutOff(context: FaultContext, node: SimNode): boolean {
  return damageLog(context, node, (path, bytes) => {
    if (bytes.length === 0) return undefined
    const length = context.random.integer(bytes.length)
    node.disk.cutOff(path, length)
    return `lost the end of ${path} from ${length} of ${bytes.length}`
  })
}

/**
 * Simulates a misdirected write by copying one block of the Raft log over another. An all-zero
 * block is never copied: at the end of the log, it would look like a harmless torn write, not
 * damage (docs/contributing/log.md).
 */
function misdirect(context: FaultContext, node: SimNode): boolean {
  return damageLog(context, node, (path, bytes) => {
    const count = Math.floor(usedBytes(bytes) / BLOCK_BYTES)
    if (count < 2) return undefined
    const from = context.random.integer(count)
    const to = (from + 1 + context.random.integer(count - 1)) % count
    const block = bytes.slice(from * BLOCK_BYTES, (from + 1) * BLOCK_BYTES)
    if (usedBytes(block) === 0) return undefined
    node.disk.corrupt(path, to * BLOCK_BYTES, block)
    return `block ${from} of ${path} at ${to}`
  })
}

/** Copies a manager's log so that the `restoreLog` fault can restore it later. */
function copyLog(_: FaultContext, node: SimNode): boolean {
  // Do not back up the log of a cluster's only manager. If the backup were restored after others
  // had joined, the manager would forget them and elect itself.
  const isAlone = (node.consensus?.confState.voters.length ?? 0) < 2
  if (node.manager === undefined || isAlone) return false
  copies.set(node, { raftId: node.raftId, copy: node.disk.snapshotDirectory(LOG) })
  return true
}

const copies = new WeakMap<SimNode, { readonly raftId: number; readonly copy: DirectoryCopy }>()

/**
 * Replaces the manager's log with the copy that `copyLog` made earlier. If the node has left and
 * rejoined the cluster since then, the copy is from its earlier membership.
 */
function restoreLog(context: FaultContext, node: SimNode): boolean {
  const backup = copies.get(node)
  if (backup === undefined) return false
  return whenSpared(context, node, () => {
    context.world.trace(`${node.id} has an older log`)
    context.world.atlas.damaged(node, true)
    node.disk.restore(LOG, backup.copy)
  })
}

/** Replaces a log segment with one from another cluster. */
function bringForeignFile(context: FaultContext, node: SimNode): boolean {
  return damageLog(context, node, (path) => {
    if (!path.endsWith('.segment')) return undefined
    const [foreign] = foreignLog(context.random.integer(2) === 0 ? 7 : 9).values()
    if (foreign === undefined) return undefined
    node.disk.restore(LOG, new Map([...node.disk.snapshotDirectory(LOG), [path, foreign]]))
    return `a file of another cluster at ${path}`
  })
}

/**
 * Returns encrypted log files that carry another cluster's id. Their encryption key is the byte
 * `key`, repeated. The simulated cluster's own key uses the byte 7.
 */
function foreignLog(key: number): DirectoryCopy {
  const random = newSeededRandom('foreign')
  const disk = new SimDisk({ random })
  openWal(disk, LOG, {
    identity: { clusterId: 'another', raftId: 5 },
    keys: { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(key)]]) },
    random,
    segmentBytes: SEGMENT_BYTES,
  })
  return disk.snapshotDirectory(LOG)
}

/** Returns a log file's length without trailing zeros, which are unused space. */
function usedBytes(bytes: Uint8Array): number {
  let length = bytes.length
  while (length > 0 && bytes[length - 1] === 0) length--
  return length
}
