/**
 * Tests which kernel settings allow an overlayfs upper directory to be used directly as an image
 * layer.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { isWholeInUpper } from './build-images.ts'

test.each([
  ['N', 'N', true],
  ['Y', 'N', false],
  ['N', 'Y', false],
])('redirect_dir=%s and metacopy=%s: %s', async (redirects, copies, expected) => {
  const folder = mkdtempSync(join(tmpdir(), 'overlay-'))
  writeFileSync(join(folder, 'redirect_dir'), `${redirects}\n`)
  writeFileSync(join(folder, 'metacopy'), `${copies}\n`)

  expect(await isWholeInUpper(folder)).toBe(expected)
  rmSync(folder, { recursive: true })
  expect(await isWholeInUpper(folder)).toBe(true)
})
