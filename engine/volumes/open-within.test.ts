/**
 * Tests how paths within a volume are resolved, and which paths are refused. Also tests that no
 * file outside the volume is opened if a folder is replaced by a symbolic link during the lookup.
 */
import { mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { openWithin } from './open-within.ts'

let folder = ''
let root = ''

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-within-'))
  root = join(folder, 'root')
  mkdirSync(join(root, 'a/b'), { recursive: true })
  mkdirSync(join(folder, 'secret/b'), { recursive: true })
  writeFileSync(join(root, 'a/file'), '')
  for (const [name, target] of [
    ['a/up', '../c'],
    ['c', './a//b'],
    ['out', '../secret'],
    ['absolute', '/etc'],
    ['loop', 'loop'],
  ] as const)
    symlinkSync(target, join(root, name))
})

afterEach(() => rmSync(folder, { recursive: true }))

test.each([
  ['a/b', 'a/b'],
  ['./a/../a/b/', 'a/b'],
  ['a/file', 'a/file'],
  ['c', 'a/b'],
  ['a/up', 'a/b'],
  ['.', '.'],
])('%s is %s', async (path, expected) => {
  await using found = await openWithin(root, path)

  expect((await found.stat()).ino).toBe(statSync(join(root, expected)).ino)
})

test.each([
  ['out/b', 'invalid-argument', 'path concatenation escapes the base directory'],
  ['../secret', 'invalid-argument', 'escapes the base directory'],
  ['absolute', 'invalid-argument', 'escapes the base directory'],
  ['loop', 'invalid-argument', 'escapes the base directory'],
  ['none', 'not-found', '/root/none": no such file or directory'],
  ['a/file/x', 'not-found', 'not a directory'],
])('%s is refused as %s', async (path, code, message) => {
  await expect(openWithin(root, path)).rejects.toMatchObject({
    code,
    message: expect.stringContaining(message),
  })
})

test('repeatedly swapping a folder for a symlink never escapes the root', async () => {
  const inside = statSync(join(root, 'a/b')).ino
  symlinkSync('../secret', join(root, 'link'))
  let isOver = false
  const swapping = (async () => {
    while (!isOver)
      for (const [from, to] of ['a kept', 'link a', 'a link', 'kept a'].map((pair) =>
        pair.split(' '),
      ))
        await rename(join(root, from ?? ''), join(root, to ?? ''))
  })()
  const found: number[] = []
  const refused: unknown[] = []

  for (let round = 0; round < 2_000; round++)
    try {
      await using handle = await openWithin(root, 'a/b')
      found.push((await handle.stat()).ino)
    } catch (error) {
      refused.push(error)
    }
  isOver = true
  await swapping

  expect(new Set(found)).toEqual(new Set([inside]))
  expect(refused.length).toBeGreaterThan(0)
  expect(refused.filter((error) => !(error instanceof SwarmError))).toEqual([])
})
