/** Tests that a failed image import leaves no files behind. */
import { mkdtempSync, readdirSync, readlinkSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import type { Images } from './images.ts'
import { importRoot } from './new-image.ts'

test('an import that fails frees the space of its archive', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'tsswarm-import-'))
  const full = new SwarmError('resource-exhausted', 'the disk is full')
  const images = {
    content: {
      writeUnknown: async (_: string, chunks: AsyncIterable<Uint8Array>) => {
        for await (const _chunk of chunks) throw full
      },
    },
  } as unknown as Images
  const archive = (async function* () {
    for (let at = 0; at < 100; at++) yield Buffer.alloc(100_000, `${at}`)
  })()
  const work = {
    leaseId: 'l1',
    signal: new AbortController().signal,
    directory,
    host: { run: () => Promise.reject(new Error('no program is needed')) },
  }

  const importing = importRoot(images, archive, { name: '', comment: '', changes: [] }, work)

  await expect(importing).rejects.toBe(full)
  // Check that no file is left open, because a deleted file keeps using disk space until it is
  // closed.
  await vi.waitFor(() => expect(listOpen(directory)).toEqual([]))
  rmSync(directory, { recursive: true })
})

/**
 * Returns the paths of the files in `folder` that this process has open, including deleted files.
 */
function listOpen(folder: string): readonly string[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      const path = readlinkSync(`/proc/self/fd/${fd}`)
      return path.startsWith(folder) ? [path] : []
    } catch {
      return []
    }
  })
}
