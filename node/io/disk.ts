/**
 * Implements `Disk` with synchronous `node:fs` calls. Files have mode 0600 and directories 0700, so
 * only the daemon's user can read them. A written file stays open until it is synced, because Linux
 * reports a failed write only to descriptors that were open at the time. Failed operations are not
 * retried.
 */
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  fsyncSync,
  ftruncateSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  statSync,
  unlinkSync,
  writeSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { assert } from '../../lib/assert.ts'
import { type Disk, type DiskErrorKind, newDiskError } from '../../lib/disk.ts'

const FILE_MODE = 0o600
const DIRECTORY_MODE = 0o700
/** New files are filled with zeros in blocks of this length. */
const ZEROS = new Uint8Array(1024 * 1024)
/**
 * The maximum number of files that stay open after a sync, so that the next write need not open
 * them again.
 */
const OPEN_FILES_MAX = 8

const KIND_BY_CODE: Readonly<Record<string, DiskErrorKind>> = {
  ENOSPC: 'enospc',
  EDQUOT: 'enospc',
  ENOENT: 'not-found',
  EEXIST: 'exists',
  EACCES: 'denied',
  EPERM: 'denied',
  EROFS: 'denied',
}

/** Provides access to the files under `root`, creating that folder if needed. */
export class NodeDisk implements Disk, Disposable {
  readonly #root: string
  /** Open file descriptors by path. The least recently used one comes first. */
  readonly #descriptors = new Map<string, number>()
  /** The paths of files that were written but not synced yet. */
  readonly #dirty = new Set<string>()

  constructor(root: string) {
    this.#root = root
    attempt('make directory', root, () =>
      mkdirSync(root, { mode: DIRECTORY_MODE, recursive: true }),
    )
  }

  list(directory: string): readonly string[] {
    return attempt('list', directory, () => readdirSync(this.#resolve(directory)).sort())
  }

  size(path: string): number {
    return attempt('read', path, () => statSync(this.#resolve(path)).size)
  }

  read(path: string, offset: number, length: number): Uint8Array {
    return attempt('read', path, () => {
      const file = openSync(this.#resolve(path), 'r')
      try {
        return readAt(file, offset, length)
      } finally {
        closeSync(file)
      }
    })
  }

  create(path: string, sizeBytes: number): void {
    const file = attempt('create', path, () => openSync(this.#resolve(path), 'wx+', FILE_MODE))
    this.#descriptors.set(path, file)
    this.#dirty.add(path)
    try {
      attempt('create', path, () => {
        for (let at = 0; at < sizeBytes; at += ZEROS.length) {
          writeAt(file, at, ZEROS.subarray(0, Math.min(ZEROS.length, sizeBytes - at)))
        }
      })
    } catch (error) {
      this.remove(path)
      throw error
    }
  }

  write(path: string, offset: number, bytes: Uint8Array): void {
    attempt('write', path, () => {
      const file = this.#open(path)
      this.#dirty.add(path)
      writeAt(file, offset, bytes)
    })
  }

  truncate(path: string, sizeBytes: number): void {
    assert(sizeBytes <= this.size(path), 'a file is not made longer by cutting it', { sizeBytes })
    attempt('truncate', path, () => {
      const file = this.#open(path)
      ftruncateSync(file, sizeBytes)
      fsyncSync(file)
    })
    this.#dirty.delete(path)
  }

  sync(path: string): void {
    attempt('sync', path, () => fdatasyncSync(this.#open(path)))
    this.#dirty.delete(path)
    this.#closeUnused()
  }

  makeDirectory(path: string): void {
    if (existsSync(this.#resolve(path))) return
    attempt('make directory', path, () => mkdirSync(this.#resolve(path), { mode: DIRECTORY_MODE }))
  }

  rename(from: string, to: string): void {
    assert(dirname(from) === dirname(to), 'a file stays in its directory', { from, to })
    attempt('rename', from, () => renameSync(this.#resolve(from), this.#resolve(to)))
    this.#close(to)
    const file = this.#descriptors.get(from)
    if (file === undefined) return
    this.#descriptors.delete(from)
    this.#descriptors.set(to, file)
    if (this.#dirty.delete(from)) this.#dirty.add(to)
  }

  remove(path: string): void {
    this.#close(path)
    attempt('remove', path, () => unlinkSync(this.#resolve(path)))
  }

  syncDirectory(directory: string): void {
    attempt('sync directory', directory, () => {
      const handle = openSync(this.#resolve(directory), 'r')
      try {
        fsyncSync(handle)
      } finally {
        closeSync(handle)
      }
    })
  }

  /** Closes all file descriptors. Data that was not synced may be lost. */
  [Symbol.dispose](): void {
    for (const path of [...this.#descriptors.keys()]) this.#close(path)
  }

  #resolve(path: string): string {
    const names = path.split('/')
    assert(!path.startsWith('/') && !names.includes('..'), 'a path stays under its root', { path })
    return join(this.#root, path)
  }

  /** Opens the file for writing and marks its descriptor as the most recently used one. */
  #open(path: string): number {
    const file = this.#descriptors.get(path) ?? openSync(this.#resolve(path), 'r+')
    this.#descriptors.delete(path)
    this.#descriptors.set(path, file)
    return file
  }

  #close(path: string): void {
    const file = this.#descriptors.get(path)
    if (file === undefined) return
    this.#descriptors.delete(path)
    this.#dirty.delete(path)
    attempt('close', path, () => closeSync(file))
  }

  #closeUnused(): void {
    for (const path of [...this.#descriptors.keys()]) {
      if (this.#descriptors.size <= OPEN_FILES_MAX) return
      if (!this.#dirty.has(path)) this.#close(path)
    }
  }
}

/**
 * Runs a disk operation and returns its result. System errors are converted to disk errors, and
 * unknown error codes are treated as device failures.
 */
function attempt<T>(operation: string, path: string, call: () => T): T {
  try {
    return call()
  } catch (error) {
    // An error without a system error code is a bug in this program, such as a failed assertion.
    if (!(error instanceof Error && 'code' in error)) throw error
    const kind = KIND_BY_CODE[String(error.code)] ?? 'eio'
    throw newDiskError(kind, operation, path, error)
  }
}

function readAt(file: number, offset: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length)
  let done = 0
  while (done < length) {
    const count = readSync(file, bytes, done, length - done, offset + done)
    if (count === 0) break
    done += count
  }
  return bytes.subarray(0, done)
}

function writeAt(file: number, offset: number, bytes: Uint8Array): void {
  let done = 0
  while (done < bytes.length) {
    done += writeSync(file, bytes, done, bytes.length - done, offset + done)
  }
}
