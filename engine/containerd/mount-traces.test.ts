/** Tests the removal of mount points from a container's writable layer. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { removeMountTraces } from './mount-traces.ts'

let folder: string
let written: string
let layer: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'traces-'))
  written = join(folder, 'written')
  layer = join(folder, 'layer')
  mkdirSync(join(written, 'run/secrets'), { recursive: true })
  mkdirSync(join(layer, 'var'), { recursive: true })
})

afterEach(() => rmSync(folder, { recursive: true }))

test.each(['/run', '../run'])('a mount point is removed behind a link to %s', async (target) => {
  symlinkSync(target, join(layer, 'var/run'))
  writeFileSync(join(written, 'run/secrets/key'), '')
  await removeMountTraces(written, [layer], ['/var/run/secrets/key'])

  expect(readdirSync(written)).toEqual([])
})

test('a link that the command has created never leads out of the layer', async () => {
  writeFileSync(join(folder, 'empty'), '')
  symlinkSync(folder, join(written, 'out'))
  symlinkSync('loop', join(written, 'loop'))
  await removeMountTraces(written, [layer], ['/out/empty', '/loop/a'])

  expect(readdirSync(folder)).toContain('empty')
})
