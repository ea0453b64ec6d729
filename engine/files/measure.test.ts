/** Tests how the size of a folder is measured. */
import { execFileSync } from 'node:child_process'
import { linkSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { measureFiles } from './measure.ts'

test('a hard-linked file counts once, and folders do not count', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'measure-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, 'inner'))
  for (const name of ['a', 'b b', 'inner/c']) writeFileSync(join(folder, name), '1234567')
  linkSync(join(folder, 'a'), join(folder, 'inner', 'again'))
  const run = async ([file = '', ...args]: readonly string[]) => {
    return { exitCode: 0, stdout: execFileSync(file, args, { encoding: 'utf8' }), stderr: '' }
  }

  expect(await measureFiles({ run }, folder)).toBe(21)
})
