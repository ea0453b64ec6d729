/** Tests the output of `tsswarm build`, and the archive that it sends to a simulated daemon. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readTar } from '../../lib/io/tar.ts'
import { type Asked, ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import { packContext } from '../build/pack-context.ts'
import { formatBuildLine } from '../build/request-build.ts'
import { readSecretFlag } from '../build/secret-flag.ts'

let folder: string

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'build-'))
  mkdirSync(join(folder, 'src', 'sub'), { recursive: true })
  for (const name of ['Dockerfile', 'a.log', 'src/a', 'src/sub/b'])
    writeFileSync(join(folder, name), name)
  writeFileSync(join(folder, '.dockerignore'), '*\n!src/sub')
})

afterAll(() => rmSync(folder, { recursive: true }))

test('the archive contains the Dockerfile and the files that are not ignored', async () => {
  const names: string[] = []
  const extra = { name: 'other', text: 'FROM x' }
  for await (const { entry } of readTar(packContext(folder, { dockerfile: 'Dockerfile', extra })))
    names.push(entry.name)

  expect(names).toEqual(['.dockerignore', 'Dockerfile', 'src', 'src/sub', 'src/sub/b', 'other'])
})

test('the output is printed, and an error ends the command', async () => {
  const answer = ({ call }: Asked): Told => {
    const lines = [
      { stream: 'Step 1/1 : FROM x' },
      { stream: '\n' },
      call.includes('target=bad') ? { error: 'it broke' } : { stream: 'Successfully built 1\n' },
    ]
    return { body: Buffer.from(lines.map((line) => `${JSON.stringify(line)}\r\n`).join('')) }
  }
  const daemon = await ScriptedDaemon.start(answer)
  const flags = ['-t', 'a', '--build-arg', 'A=1', '--cache-from', 'a:0']
  const good = await daemon.run(['build', ...flags, folder])
  const bad = await daemon.run(['build', '--target', 'bad', folder])
  const missing = await daemon.run(['build', join(folder, 'none')])
  await daemon.close()

  expect(good).toMatchObject({ code: 0, out: 'Step 1/1 : FROM x\nSuccessfully built 1\n' })
  expect(daemon.asked[0]?.call).toContain('buildargs={"A":"1"}')
  expect(daemon.asked[0]?.call).toContain('cachefrom=["a:0"]')
  expect(bad).toMatchObject({ code: 1, err: expect.stringContaining('it broke') })
  expect(missing).toMatchObject({ code: 125, err: expect.stringContaining('is not a folder') })
})

test("a layer's status is printed, but its download progress is not", () => {
  const progressDetail = { current: 1, total: 2 }

  expect(formatBuildLine({ status: 'Downloading', id: 'a', progressDetail })).toBe('')
  expect(formatBuildLine({ status: 'Pull complete', id: 'a', progressDetail: {} })).toBe(
    'a: Pull complete\n',
  )
})

test.each([
  ['id=A', 'value'],
  ['id=x,env=A', 'value'],
  ['type=env,id=x,src=A', 'value'],
  ['id=A,source=FILE', 'a.log'],
  ['id=FILE', 'a.log'],
])('--secret %s', (text, expected) => {
  const [, data] = readSecretFlag(text.replace('FILE', join(folder, 'a.log')), { A: 'value' })

  expect(String(data)).toBe(expected)
})

test.each([
  ['src=a', 'the id is missing'],
  ['id=a,scr=b', 'invalid field "scr"'],
  ['id=a,type=ssh', 'invalid type'],
  ['id=a,env=B', 'the variable B is not set'],
  ['id=A,type=file', 'A cannot be read'],
])('--secret %s is refused', (text, reason) => {
  expect(() => readSecretFlag(text, { A: 'value' })).toThrow(reason)
})
