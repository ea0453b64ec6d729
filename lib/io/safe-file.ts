/**
 * Replaces small files by writing a temporary file and renaming it. To survive a power failure, the
 * file and its directory must also be synced, which `writeFileSafely` does. Files have mode 0600.
 */
import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  renameSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'

/**
 * Replaces the file's contents durably. After a crash, the file has either the old or the new
 * contents.
 */
export function writeFileSafely(path: string, content: string | Uint8Array): void {
  const temporary = `${path}.tmp`
  const bytes = typeof content === 'string' ? Buffer.from(content) : content
  withFile(temporary, 'w', (file) => {
    for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at)
    fsyncSync(file)
  })
  renameSync(temporary, path)
  syncFolder(dirname(path))
}

/** Replaces the file's contents without syncing. A reader never sees a half-written file. */
export function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o600 })
  renameSync(`${path}.new`, path)
}

/** Removes the file durably. Does nothing if it does not exist. */
export function removeFileSafely(path: string): void {
  if (!existsSync(path)) return
  rmSync(path)
  syncFolder(dirname(path))
}

/** Makes the creation, renaming and removal of the folder's entries durable. */
export function syncFolder(path: string): void {
  // Windows refuses to sync a folder.
  if (process.platform !== 'win32') withFile(path, 'r', fsyncSync)
}

function withFile(path: string, flags: string, work: (file: number) => void): void {
  const file = openSync(path, flags, 0o600)
  try {
    work(file)
  } finally {
    closeSync(file)
  }
}
