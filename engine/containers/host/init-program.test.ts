/**
 * Tests which of the host's init programs is chosen for containers, and the error if there is none.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { findInit } from './init-program.ts'

let root: string
let folders: readonly string[]

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-init-'))
  folders = ['first', 'second'].map((name) => join(root, name))
  for (const folder of folders) mkdirSync(folder)
})

afterEach(() => {
  rmSync(root, { recursive: true })
})

/** Returns the header of a 64-bit ELF executable with segments of these types. */
function program(...types: readonly number[]): Buffer {
  const head = Buffer.alloc(64 + types.length * 56)
  head.writeUInt32BE(0x7f454c46, 0)
  head.writeUInt8(2, 4)
  head.writeBigUInt64LE(64n, 32)
  head.writeUInt16LE(56, 54)
  head.writeUInt16LE(types.length, 56)
  for (const [at, type] of types.entries()) head.writeUInt32LE(type, 64 + at * 56)
  return head
}

test('finds the first statically linked program', async () => {
  writeFileSync(join(root, 'first/docker-init'), '#!/bin/sh\n')
  writeFileSync(join(root, 'first/tini'), program(6, 3, 1))
  writeFileSync(join(root, 'first/catatonit'), program(1))
  writeFileSync(join(root, 'second/tini-static'), program(1, 1))

  expect(await findInit(folders)).toBe(join(root, 'second/tini-static'))
})

test('names the package to install if there is none', async () => {
  writeFileSync(join(root, 'first/tini'), program(6, 3, 1))

  await expect(findInit(folders)).rejects.toThrow('install the tini package')
})
