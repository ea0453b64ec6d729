/**
 * Damages the files of a closed log in every way a disk could. An incomplete last record must be
 * dropped, because it was never acknowledged. All other damage must be reported. The log must never
 * open with acknowledged entries missing or altered.
 */
import { expect, test } from 'vitest'
import { readFile } from '../../lib/disk.ts'
import { SwarmError } from '../../lib/errors.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { SimDisk } from '../../test/sim/disk.ts'
import type { Entry } from '../raft/message.ts'
import { parseFrame } from './record.ts'
import { type Replayed, replay } from './replay.ts'
import { SECTOR_BYTES } from './seal.ts'
import { formatSegmentName, listSegments } from './segment.ts'
import { openWal, type WalOptions } from './wal.ts'

const DIRECTORY = 'raft'

const options: WalOptions = {
  identity: { clusterId: 'c1', raftId: 7 },
  keys: { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(1)]]) },
  random: newSeededRandom('wal'),
  segmentBytes: 8192,
}

function entry(index: number, dataBytes: number): Entry {
  const data = new Uint8Array(dataBytes).fill(index)
  return { term: 1, index, type: 'normal', data, confChange: undefined }
}

/**
 * Creates a log with one segment file per argument. Each number in an argument adds an entry with
 * that many bytes of data.
 */
function logOf(...segments: readonly (readonly number[])[]): SimDisk {
  const disk = new SimDisk({ random: newSeededRandom('disk') })
  let index = 0
  for (const sizes of segments) {
    const { wal } = openWal(disk, DIRECTORY, options)
    for (const size of sizes) {
      index += 1
      wal.append({ entries: [entry(index, size)] })
      wal.sync()
    }
  }
  return disk
}

const look = (disk: SimDisk): Replayed => replay(disk, DIRECTORY, options)

const segment = (number: number): string => `${DIRECTORY}/${formatSegmentName(number)}`

/**
 * Opens the log and describes the result: `intact` or `torn` with the number of entries, or the
 * kind of damage. `torn` means that an incomplete last record was dropped.
 */
function verdict(disk: SimDisk): string {
  try {
    const { entries, last } = look(disk)
    return `${last?.end.isTorn === true ? 'torn' : 'intact'} ${entries.length}`
  } catch (error) {
    if (!(error instanceof SwarmError) || error.code !== 'data-loss') throw error
    const { kind, file, offset } = error.facts
    expect(error.message).toContain(`"${file}" is damaged at byte ${offset}`)
    return String(kind)
  }
}

/**
 * Returns the positions of all records in a segment file, followed by the end of the last record.
 * The first record is the metadata.
 */
function placesOf(disk: SimDisk, path: string): readonly number[] {
  const bytes = readFile(disk, path)
  const places: number[] = []
  let at = SECTOR_BYTES
  for (;;) {
    places.push(at)
    const frame = parseFrame(bytes, at)
    if (frame.kind !== 'record') return places
    at = frame.end
  }
}

const zeros = (sectors: number): Uint8Array => new Uint8Array(sectors * SECTOR_BYTES)

test('a flipped bit is corruption, unless it is in unused space', () => {
  const disk = logOf([10, 600], [10, 1200])
  const whole = look(disk)

  for (const path of listSegments(disk, DIRECTORY)) {
    const end = placesOf(disk, path).at(-1) ?? 0
    for (let byte = 0; byte < disk.size(path); byte++) {
      const bit = byte * 8 + (byte % 8)
      disk.flipBit(path, bit)
      if (byte < end) expect(`${byte} ${verdict(disk)}`).toBe(`${byte} damage`)
      // The remaining cases flip a bit in the zeros after the last record. In the first sector of
      // those zeros, the flip must be reported as a corrupt record header. Further on, it looks
      // like a harmless torn write whose header never reached the disk.
      else if (byte < end + SECTOR_BYTES) expect(verdict(disk)).toBe('damage')
      else expect(verdict(disk)).toBe('torn 4')
      disk.flipBit(path, bit)
    }
  }

  expect(look(disk).entries).toEqual(whole.entries)
})

test('the last record is torn whichever of its sectors are missing, but not if all are', () => {
  const disk = logOf([10], [10, 1700])
  const path = segment(2)
  const at = placesOf(disk, path)[2] ?? 0
  const sectors = ((placesOf(disk, path)[3] ?? 0) - at) / SECTOR_BYTES
  const whole = disk.read(path, at, sectors * SECTOR_BYTES)
  expect(sectors).toBe(4)

  for (let missing = 1; missing < 2 ** sectors; missing++) {
    for (let sector = 0; sector < sectors; sector++) {
      if ((missing & (2 ** sector)) === 0) continue
      disk.corrupt(path, at + sector * SECTOR_BYTES, zeros(1))
    }
    const expected = missing === 2 ** sectors - 1 ? 'intact 2' : 'torn 2'
    expect(`${missing} ${verdict(disk)}`).toBe(`${missing} ${expected}`)
    disk.corrupt(path, at, whole)
  }
})

test('openWal() drops and reports a torn record, and later appends persist', () => {
  const disk = logOf([10, 1700])
  const at = placesOf(disk, segment(1))[2] ?? 0
  disk.corrupt(segment(1), at + SECTOR_BYTES, zeros(1))

  const { wal, torn, entries } = openWal(disk, DIRECTORY, options)
  expect(torn).toEqual({ file: segment(1), offset: at })
  expect(entries).toEqual([entry(1, 10)])
  wal.append({ entries: [entry(2, 3)] })
  wal.sync()

  const again = openWal(disk, DIRECTORY, options)
  expect(again.torn).toBeUndefined()
  expect(again.entries).toEqual([entry(1, 10), entry(2, 3)])
})

test('a torn record stays dropped if the machine crashes before truncation', () => {
  const disk = logOf([10, 1700])
  const at = placesOf(disk, segment(1))[2] ?? 0
  disk.corrupt(segment(1), at + SECTOR_BYTES, zeros(1))
  disk.inject({ operation: 'truncate', kind: 'eio' })

  expect(() => openWal(disk, DIRECTORY, options)).toThrow('cannot truncate')
  disk.crash('none')

  expect(listSegments(disk, DIRECTORY)).toHaveLength(2)
  expect(verdict(disk)).toBe('intact 1')
})

test.each([
  ['a sector of it', 1, 1],
  ['its header', 0, 1],
  ['all of it', 0, 4],
])('a record before the last one is corrupt if %s is missing', (_name, first, count) => {
  const disk = logOf([10], [1700, 10])
  const at = placesOf(disk, segment(2))[1] ?? 0

  disk.corrupt(segment(2), at + first * SECTOR_BYTES, zeros(count))

  expect(verdict(disk)).toBe('damage')
})

test.each([
  ['a sector of it', 1, 1],
  ['its header', 0, 1],
  ['all of it', 0, 4],
])('the last record of an older segment is corrupt if %s is missing', (_name, first, count) => {
  const disk = logOf([10, 1700], [10])
  const at = placesOf(disk, segment(1))[2] ?? 0

  disk.corrupt(segment(1), at + first * SECTOR_BYTES, zeros(count))

  expect(verdict(disk)).toBe('damage')
})

test('a record with a zeroed sector is corrupt if anything follows it', () => {
  const disk = logOf([10, 1700])
  const [, , at = 0, end = 0] = placesOf(disk, segment(1))
  disk.corrupt(segment(1), at + SECTOR_BYTES, zeros(1))
  expect(verdict(disk)).toBe('torn 1')

  disk.corrupt(segment(1), end + 3000, Uint8Array.of(1))

  expect(verdict(disk)).toBe('damage')
})

test('a segment that is truncated anywhere is corrupt', () => {
  const disk = logOf([10, 1700], [10])
  const copy = disk.snapshotDirectory(DIRECTORY)

  for (let size = 0; size < disk.size(segment(1)); size += 128) {
    disk.cutOff(segment(1), size)
    expect(verdict(disk)).toBe('damage')
    disk.restore(DIRECTORY, copy)
  }
  for (let size = 0; size < disk.size(segment(2)); size += 128) {
    disk.cutOff(segment(2), size)
    expect(verdict(disk)).toBe('damage')
    disk.restore(DIRECTORY, copy)
  }
})

test('a repeated record, a missing record, or one from another segment is corruption', () => {
  const disk = logOf([10, 10, 10], [10, 10])
  const copy = disk.snapshotDirectory(DIRECTORY)
  const record = (number: number, i: number): Uint8Array =>
    disk.read(segment(number), placesOf(disk, segment(number))[i] ?? 0, SECTOR_BYTES)
  const [, first = 0, second = 0, third = 0] = placesOf(disk, segment(1))
  const [, , lastOfSecond = 0] = placesOf(disk, segment(2))

  const cases: readonly (readonly [string, number, Uint8Array])[] = [
    [segment(1), second, record(1, 1)],
    [segment(1), second, record(1, 3)],
    [segment(1), first, record(2, 1)],
    [segment(1), third, record(1, 0)],
    [segment(2), lastOfSecond, record(1, 3)],
    [segment(2), lastOfSecond, record(2, 1)],
  ]
  for (const [path, offset, bytes] of cases) {
    disk.corrupt(path, offset, bytes)
    expect(verdict(disk)).toBe('damage')
    disk.restore(DIRECTORY, copy)
  }
  expect(verdict(disk)).toBe('intact 5')
})

test.each([1, 2])('a log without its segment %i is corrupt', (number) => {
  const disk = logOf([10], [10], [10])

  disk.remove(segment(number))

  expect(verdict(disk)).toBe('damage')
})

test('a renamed segment is treated as corruption', () => {
  const disk = logOf([10], [10])

  disk.rename(segment(2), segment(9))

  expect(verdict(disk)).toBe('damage')
})

test('a segment with the same number from another run is corruption', () => {
  const disk = logOf([10], [10, 10])
  const copy = disk.snapshotDirectory(DIRECTORY)
  const other = logOf([10, 10, 10], [10])
  const bytes = readFile(other, segment(2))

  disk.restore(DIRECTORY, new Map([...copy, [segment(2), bytes]]))

  expect(verdict(disk)).toBe('damage')
})

test('a log whose recorded snapshot is missing is corrupt, and so is a snapshot without a log', () => {
  const disk = logOf([10, 10])
  const { wal } = openWal(disk, DIRECTORY, options)
  const meta = { index: 2, term: 1, confState: undefined }
  wal.saveSnapshot(meta, [new Uint8Array(10)])
  const [name = ''] = disk.list(DIRECTORY).filter((each) => each.endsWith('.snapshot'))
  const copy = disk.snapshotDirectory(DIRECTORY)

  disk.remove(`${DIRECTORY}/${name}`)
  expect(() => openWal(disk, DIRECTORY, options)).toThrow('its file is missing')
  disk.restore(DIRECTORY, copy)
  for (const path of listSegments(disk, DIRECTORY)) disk.remove(path)

  expect(() => openWal(disk, DIRECTORY, options)).toThrow('but no segment of the log')
})
