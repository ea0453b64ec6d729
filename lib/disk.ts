/**
 * The Disk interface: access to the files under one directory. It is synchronous, because the
 * consensus thread has to wait for fsync anyway. `node/io/disk.ts` implements it, and
 * `test/sim/disk.ts` simulates it.
 *
 * Written data is durable only after `sync`. Directory changes are durable only after
 * `syncDirectory`. A caller must never retry a failed sync. The kernel might have dropped the
 * unwritten data from the page cache, so a retry could succeed without writing that data.
 */
import { type Code, SwarmError } from './errors.ts'

/**
 * Access to the files under a root directory. Paths are relative to the root and use `/` as the
 * separator. The empty path is the root itself. On failure, methods throw a SwarmError from
 * `newDiskError`, with the kind of failure in `facts.kind`.
 */
export interface Disk {
  /**
   * Returns the names in a directory, in JavaScript's default string order. `.` and `..` are left
   * out.
   */
  list(directory: string): readonly string[]
  /** Returns the length of a file in bytes. */
  size(path: string): number
  /** Reads `length` bytes starting at `offset`, or fewer if it reaches the end of the file. */
  read(path: string, offset: number, length: number): Uint8Array
  /**
   * Creates a zero-filled file of `sizeBytes` and preallocates its disk space. Throws if the file
   * exists.
   */
  create(path: string, sizeBytes: number): void
  /**
   * Writes the bytes at `offset`, extending the file if necessary. The write is not durable until
   * `sync` is called.
   */
  write(path: string, offset: number, bytes: Uint8Array): void
  /** Durably truncates the file to `sizeBytes`. Throws if that is larger than the current size. */
  truncate(path: string, sizeBytes: number): void
  /**
   * Makes the file's contents and length durable. A new file's directory entry is durable only
   * after `syncDirectory`.
   */
  sync(path: string): void
  /**
   * Creates a directory that only the current user can read. Does nothing if the directory exists.
   * Its parent must exist.
   */
  makeDirectory(path: string): void
  /**
   * Renames a file, atomically replacing `to` if it exists. The rename is not durable until
   * `syncDirectory` is called.
   */
  rename(from: string, to: string): void
  /** Removes the file. The removal is not durable until `syncDirectory` is called. */
  remove(path: string): void
  /** Makes all creations, renames and removals in the directory durable. */
  syncDirectory(directory: string): void
}

/**
 * The kinds of failures:
 *
 * - `enospc`: the disk is full, and nothing else is wrong
 * - `eio`: the device or the file system failed. If it failed during a write or a sync, the file's
 *   contents are unknown
 * - `not-found`, `exists`, `denied`: the file is missing, already exists, or may not be accessed
 */
export type DiskErrorKind = 'enospc' | 'eio' | 'not-found' | 'exists' | 'denied'

const CODE_BY_KIND: Readonly<Record<DiskErrorKind, Code>> = {
  enospc: 'resource-exhausted',
  eio: 'data-loss',
  'not-found': 'not-found',
  exists: 'already-exists',
  denied: 'permission-denied',
}

const REASON_BY_KIND: Readonly<Record<DiskErrorKind, string>> = {
  enospc: 'no space left on the disk',
  eio: 'the disk failed',
  'not-found': 'no such file or directory',
  exists: 'it already exists',
  denied: 'permission denied',
}

/**
 * Returns the error for a failed Disk operation, with `kind`, `operation` and `file` in its
 * `facts`. `cause` is the underlying OS error.
 */
export function newDiskError(
  kind: DiskErrorKind,
  operation: string,
  file: string,
  cause?: unknown,
): SwarmError {
  return new SwarmError(
    CODE_BY_KIND[kind],
    `cannot ${operation} "${file}": ${REASON_BY_KIND[kind]}`,
    { cause, facts: { kind, operation, file } },
  )
}

/** Whether `error` was thrown by a Disk and has this `kind`. */
export function isDiskError(error: unknown, kind: DiskErrorKind): error is SwarmError {
  if (!(error instanceof SwarmError)) return false
  const { kind: found, operation } = error.facts
  return operation !== undefined && found === kind
}

export function readFile(disk: Disk, path: string): Uint8Array {
  return disk.read(path, 0, disk.size(path))
}
