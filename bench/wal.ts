/**
 * Measures write-ahead log performance on a real disk. Each batch of 256 bytes to 64 KiB is
 * appended and then synced (fdatasync). The results are compared with plain writes of the same
 * size. The files go in a new folder under the system's temporary folder or BENCH_DIRECTORY. The
 * results are meaningless on an in-memory file system.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { newSeededRandom } from '../lib/random.ts'
import { openWal, type Wal } from '../manager/wal/wal.ts'
import { NodeDisk } from '../node/io/disk.ts'

const BATCH_BYTES = [256, 1024, 4096, 16_384, 65_536] as const
const ROUND_MS = 1500
const RAW_FILE_BYTES = 16 * 1024 * 1024

/** Measures write-ahead log throughput, and prints one line for each batch size. */
export function run(): Promise<void> {
  const { BENCH_DIRECTORY: parent = tmpdir() } = process.env
  const root = mkdtempSync(join(parent, 'tsswarm-bench-'))
  try {
    using disk = new NodeDisk(root)
    console.log('wal: append + fdatasync, one writer, segments of 16 MiB')
    for (const bytes of BATCH_BYTES) console.log(lineOf(disk, bytes))
  } finally {
    rmSync(root, { recursive: true })
  }
  return Promise.resolve()
}

function lineOf(disk: NodeDisk, bytes: number): string {
  const raw = measure(newRawWrite(disk, bytes))
  const { wal } = openWal(disk, `wal-${bytes}`, {
    identity: { clusterId: 'bench', raftId: 1 },
    keys: { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(1)]]) },
    random: newSeededRandom('bench'),
  })
  const logged = measure(newAppend(wal, bytes))
  return (
    `${String(bytes).padStart(6)} B  ${perSecond(logged)} appends/s  p50 ${ms(logged, 0.5)}  ` +
    `p99 ${ms(logged, 0.99)}  max ${ms(logged, 1)}  raw ${perSecond(raw)} writes/s`
  )
}

/**
 * Returns a function that appends one entry to the write-ahead log and syncs it. Like the real Raft
 * thread, it also prepares the next segment file in advance.
 */
function newAppend(wal: Wal, bytes: number): () => void {
  const data = new Uint8Array(bytes).fill(7)
  let index = 0
  return () => {
    index += 1
    const entry = { term: 1, index, type: 'normal', data, confChange: undefined } as const
    wal.append({ entries: [entry] })
    wal.sync()
    wal.prepare()
  }
}

/**
 * Returns a function that writes to a preallocated file, and wraps around at the end of the file.
 */
function newRawWrite(disk: NodeDisk, bytes: number): () => void {
  const path = `raw-${bytes}`
  const block = new Uint8Array(bytes).fill(7)
  disk.create(path, RAW_FILE_BYTES)
  disk.sync(path)
  let at = 0
  return () => {
    disk.write(path, at, block)
    disk.sync(path)
    at = (at + Math.max(bytes, 512)) % (RAW_FILE_BYTES - bytes)
  }
}

/**
 * Calls `act` repeatedly. Returns the duration of each call in milliseconds, in ascending order.
 */
function measure(act: () => void): readonly number[] {
  const durations: number[] = []
  const end = performance.now() + ROUND_MS
  for (let before = performance.now(); before < end;) {
    act()
    const after = performance.now()
    durations.push(after - before)
    before = after
  }
  return durations.sort((left, right) => left - right)
}

function perSecond(durations: readonly number[]): string {
  const total = durations.reduce((sum, duration) => sum + duration, 0)
  return Math.round((durations.length * 1000) / total)
    .toString()
    .padStart(6)
}

function ms(durations: readonly number[], quantile: number): string {
  const at = Math.min(durations.length - 1, Math.floor(durations.length * quantile))
  return `${(durations[at] ?? 0).toFixed(3)} ms`
}
