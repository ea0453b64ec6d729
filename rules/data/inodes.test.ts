/** Tests the number of inodes that a new file system gets. */
import { expect, test } from 'vitest'
import { getFirstBytes, lacksInodes } from './growth.ts'
import { planFileSystem } from './inodes.ts'

const GIB = 2 ** 30

test.each([
  ['nothing', 2, 0, 0, 262_144],
  ['a new volume, with an inode for each block,', 1, 0, 0, 262_144],
  ['nothing in a small size', 0.25, 0, 0, 65_536],
  ['large files that fill it', 20, 19.5, 10, 1_310_720],
  ['small files that fill it', 2, 1.9, 400_000, 401_024],
  ['many empty files', 2, 0, 300_000, 524_288],
])('a file system for %s keeps its size', (_, gib, usedGib, files, inodes) => {
  const layout = planFileSystem(gib * GIB, { bytes: usedGib * GIB, files })

  expect(layout).toEqual({ sizeBytes: gib * GIB, inodes })
})

test('a file system gets larger if it has fewer blocks than files', () => {
  const { sizeBytes, inodes } = planFileSystem(2 * GIB, { bytes: 0, files: 1e6 })

  expect([inodes > 1.2e6, sizeBytes / inodes]).toEqual([true, 4_096])
})

test.each([1e5, 1e6, 1e7, 1e8])('the first size for %d small files is not due to grow', (files) => {
  const bytes = files * 4_096

  const { inodes } = planFileSystem(getFirstBytes(bytes), { bytes, files })

  expect(lacksInodes(inodes, inodes - files)).toBe(false)
})
