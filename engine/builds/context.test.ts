/**
 * Tests how the Dockerfile and `.dockerignore` of a build context are read, in every common text
 * encoding.
 */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { savedForms } from '../../test/saved-texts.ts'
import { Context, type HostPrograms } from './context.ts'

/**
 * A stub that fails every command. These tests unpack no archives, so they need no external
 * programs.
 */
const host: HostPrograms = { run: async () => ({ exitCode: 1, stdout: '', stderr: '' }) }

let directory: string
let context: Context

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'tsswarm-context-'))
  const { signal } = new AbortController()
  context = await Context.open(undefined, { host, directory, signal })
})

afterEach(() => rmSync(directory, { recursive: true }))

function write(name: string, bytes: Uint8Array): void {
  writeFileSync(join(context.root, name), bytes)
}

test.each(savedForms('FROM a\nLABEL b=ü\n'))('a Dockerfile is read as %s', async (_form, bytes) => {
  write('Dockerfile', bytes)

  expect(await context.readDockerfile('Dockerfile')).toBe('FROM a\nLABEL b=ü\n')
})

test.each(savedForms('# ü\nDockerfile\n'))('.dockerignore is read as %s', async (_form, bytes) => {
  write('Dockerfile', Buffer.from('FROM a\n'))
  write('.dockerignore', bytes)

  await context.removeIgnored('Dockerfile')

  expect(existsSync(join(context.root, 'Dockerfile'))).toBe(false)
  expect(existsSync(join(context.root, '.dockerignore'))).toBe(true)
})

test('files in an unknown encoding are refused with the line number', async () => {
  const latin = Buffer.from('FROM a\n# ü\n', 'latin1')
  write('Dockerfile', latin)
  write('.dockerignore', latin)

  const reason = 'invalid UTF-8 in line 2: save the file as UTF-8'
  await expect(context.readDockerfile('Dockerfile')).rejects.toThrow(`Dockerfile: ${reason}`)
  await expect(context.removeIgnored('Dockerfile')).rejects.toThrow(`.dockerignore: ${reason}`)
})

test('a missing or empty Dockerfile is refused', async () => {
  write('empty', Buffer.from('\uFEFF'))

  await expect(context.readDockerfile('none')).rejects.toThrow('Cannot locate')
  await expect(context.readDockerfile('empty')).rejects.toThrow('cannot be empty')
})
