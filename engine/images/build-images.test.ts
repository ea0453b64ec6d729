/**
 * Tests which kernel settings allow an overlayfs upper directory to be used directly as an image
 * layer, and which files of the runtime stay out of a layer.
 */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { isWholeInUpper, removeRuntimeFiles } from './build-images.ts'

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

test.each([
  ['', ['result']],
  ['written by the step', ['.dockerenv', 'result']],
])('a /.dockerenv with the content %j leaves %j in the layer', async (content, expected) => {
  const written = mkdtempSync(join(tmpdir(), 'written-'))
  writeFileSync(join(written, '.dockerenv'), content)
  writeFileSync(join(written, 'point'), '')
  writeFileSync(join(written, 'result'), '')
  await removeRuntimeFiles(written, [], ['/point'])

  expect(readdirSync(written).sort()).toEqual(expected)
  rmSync(written, { recursive: true })
})
