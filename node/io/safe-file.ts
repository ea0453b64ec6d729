/**
 * Writes small files so that they survive a power failure. It writes a temporary file, syncs and
 * renames it, and then syncs the directory. Files have mode 0600.
 */
import { closeSync, existsSync, fsyncSync, openSync, renameSync, rmSync, writeSync } from 'node:fs'
import { dirname } from 'node:path'

/**
 * Replaces the file's contents durably. After a crash, the file has either the old or the new
 * contents.
 */
export function writeFileSafely(path: string, content: string | Uint8Array): void {
  const temporary = `${path}.tmp`
  const bytes = typeof content === 'string' ? Buffer.from(content) : content
  withFile(temporary, 'w', (file) => {
    for (let at = 0; at < bytes.length; ) at += writeSync(file, bytes, at)
    fsyncSync(file)
  })
  renameSync(temporary, path)
  withFile(dirname(path), 'r', fsyncSync)
}

/** Removes the file durably. Does nothing if it does not exist. */
export function removeFileSafely(path: string): void {
  if (!existsSync(path)) return
  rmSync(path)
  withFile(dirname(path), 'r', fsyncSync)
}

function withFile(path: string, flags: string, work: (file: number) => void): void {
  const file = openSync(path, flags, 0o600)
  try {
    work(file)
  } finally {
    closeSync(file)
  }
}
