/** Tests programs for volumes with real processes, through the keeper's code that starts them. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer, text } from 'node:stream/consumers'
import { afterAll, expect, test, vi } from 'vitest'
import { newLocalPrograms } from '../test/local-programs.ts'
import { identityOf, isAlive } from './keeper/process-identity.ts'

const folder = mkdtempSync(join(tmpdir(), 'programs-'))
const programs = newLocalPrograms(folder)
const signal = new AbortController().signal
const WITH_CHILD = ['sh', '-c', 'sleep 600 & echo $!; wait']

afterAll(() => rmSync(folder, { recursive: true }))

test('a program gets its input, and still writes after the input has ended', async () => {
  const input = Buffer.alloc(8_000_000, 'x')
  const script = 'cat; printf end; echo bad >&2; exit 3'
  const { io, ended } = await programs.start(['sh', '-c', script], { signal })

  io.end(input)

  expect((await buffer(io)).equals(Buffer.concat([input, Buffer.from('end')]))).toBe(true)
  expect(await ended).toEqual({ code: 3, stderr: 'bad\n' })
  expect(readdirSync(folder)).toEqual([])
})

test('a program gets its folder and its variables, and no others', async () => {
  vi.stubEnv('OF_THE_KEEPER', 'yes')
  const script = 'echo "$PWD $SECRET [$OF_THE_KEEPER]"'
  const options = { signal, cwd: folder, env: { SECRET: 'a=b\nc' } }

  const { io } = await programs.start(['sh', '-c', script], options)

  expect(await text(io)).toBe(`${folder} a=b\nc []\n`)
  vi.unstubAllEnvs()
})

test('a program that ends at once and without output is seen to end', async () => {
  const { io, ended } = await programs.start(['true'], { signal })

  expect(await ended).toEqual({ code: 0, stderr: '' })
  expect(await text(io)).toBe('')
})

test('a missing program and a missing folder are named', async () => {
  await expect(programs.start(['no-such'], { signal })).rejects.toThrow(
    '"no-such" is not installed',
  )
  await expect(programs.start(['true'], { signal, cwd: '/no/such' })).rejects.toThrow('in /no/such')
})

test('an abort kills the program and its children', async () => {
  const abort = new AbortController()
  const { io, ended } = await programs.start(WITH_CHILD, { signal: abort.signal })
  const child = identityOf(Number(await once(io, 'data')))

  abort.abort()

  expect((await ended).code).toBe(137)
  await expect.poll(() => isAlive(child)).toBe(false)
})

test('the children of a program end with it', async () => {
  const { io, ended } = await programs.start(['sh', '-c', 'sleep 600 & echo $!'], { signal })
  const child = identityOf(Number(await text(io)))

  expect((await ended).code).toBe(0)
  await expect.poll(() => isAlive(child)).toBe(false)
})

test('a program dies when both the daemon and the keeper are killed', async () => {
  const module = join(import.meta.dirname, '../test/local-programs.ts')
  const script = `
    const programs = (await import(${JSON.stringify(module)})).newLocalPrograms(process.argv[1])
    const { signal } = new AbortController()
    const { io } = await programs.start(${JSON.stringify(WITH_CHILD)}, { signal })
    io.pipe(process.stdout)`
  const daemon = spawn(process.execPath, ['--input-type=module', '-e', script, folder])
  const child = identityOf(Number(await once(daemon.stdout, 'data')))
  expect(isAlive(child)).toBe(true)

  daemon.kill('SIGKILL')

  await expect.poll(() => isAlive(child)).toBe(false)
})

test('a program leaves no connection open', async () => {
  const count = (): number =>
    process.getActiveResourcesInfo().filter((kind) => kind === 'PipeWrap').length
  const before = count()

  for (let round = 0; round < 5; round++) {
    const { io, ended } = await programs.start(['sh', '-c', 'echo out; echo bad >&2'], { signal })
    await Promise.all([text(io), ended])
  }

  await expect.poll(count, { timeout: 5_000 }).toBeLessThanOrEqual(before)
})
