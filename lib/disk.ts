/**
 * The interface Disk: synchronous access to files below one directory. It is synchronous because
 * the consensus thread has to wait for fsync anyway. `node/io/disk.ts` implements it, and
 * `test/sim/disk.ts` simulates it. Written data is durable only after `sync`, and changed file
 * names only after `syncDirectory`. A failed sync is never retried, because the page cache may
 * already have dropped the data that it could not write.
 */
import { type Code, SwarmError } from './errors.ts'

/**
 * Access to files below one directory, the root. Paths are relative to the root, with `/` between
 * names. The empty path is the root itself. All methods throw SwarmErrors that `newDiskError`
 * creates. `facts.kind` in such an error is the kind of failure.
 */
export interface Disk {
  /** Returns the names in a directory, sorted by code unit. `.` and `..` are left out. */
  list(directory: string): readonly string[]
  /** Returns the length of a file in bytes. */
  size(path: string): number
  /** Returns `length` bytes from `offset` on, or fewer if the file ends before. */
  read(path: string, offset: number, length: number): Uint8Array
  /**
   * Creates a file of `sizeBytes` zero bytes and reserves its disk space. Throws if the file
   * exists.
   */
  create(path: string, sizeBytes: number): void
  /**
   * Writes the bytes at `offset`. The file becomes longer if necessary. The bytes can be lost in a
   * crash until `sync` is called.
   */
  write(path: string, offset: number, bytes: Uint8Array): void
  /**
   * Shortens the file to `sizeBytes`. The new length survives a crash. Throws if the file would
   * become longer.
   */
  truncate(path: string, sizeBytes: number): void
  /**
   * Makes sure that the file's bytes and length survive a crash. The name of a new file survives a
   * crash only after `syncDirectory`.
   */
  sync(path: string): void
  /**
   * Creates a directory that only the current user can read. Does nothing if the directory exists.
   * Its parent must exist.
   */
  makeDirectory(path: string): void
  /**
   * Renames a file. An existing file `to` is replaced atomically. The change can be lost in a crash
   * until `syncDirectory` is called.
   */
  rename(from: string, to: string): void
  /** Removes the file. The removal can be lost in a crash until `syncDirectory` is called. */
  remove(path: string): void
  /** Makes sure that all creations, renames and removals in the directory survive a crash. */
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
  exists: 'it exists already',
  denied: 'permission denied',
}

/**
 * Returns the error for a failed operation on a Disk, with the facts `kind`, `operation` and
 * `file`. `cause` is the original error of the operating system.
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
