/**
 * Tests that the command line reads each kind of input file in all common text encodings. Errors
 * must name the file and the reason.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type Asked, ScriptedDaemon } from '../../test/cli-world.ts'
import { savedForms } from '../../test/saved-texts.ts'

const PEM = '-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n'
const SERVICE = ['service', 'create', '--detach', '--no-resolve-image']
const ROTATE = ['swarm', 'ca', '--rotate', '--detach', '--ca-key', '/dev/null']

type Kind = {
  readonly name: string
  readonly text: string
  readonly args: (file: string) => readonly string[]
}
const KINDS: readonly Kind[] = [
  { name: '--env-file', text: 'A=ü\nB=2\n', args: (f) => [...SERVICE, '--env-file', f, 'img'] },
  {
    name: 'a seccomp profile',
    text: '{\n  "defaultAction": "SCMP_ACT_ALLOW"\n}\n',
    args: (file) => [...SERVICE, '--security-opt', `seccomp=${file}`, 'img'],
  },
  { name: '--ca-cert', text: PEM, args: (file) => [...ROTATE, '--ca-cert', file] },
  {
    name: 'the certificate of an external CA',
    text: PEM,
    args: (f) => ['swarm', 'update', '--external-ca', `protocol=cfssl,url=https://ca,cacert=${f}`],
  },
]

let folder: string
let daemon: ScriptedDaemon

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-text-'))
  daemon = await ScriptedDaemon.start(() => ({ body: { ID: 'abc' } }))
})

afterEach(async () => {
  rmSync(folder, { recursive: true })
  await daemon.close()
})

/**
 * Runs the command with a file that contains these bytes. Returns the request body that the command
 * sends.
 */
async function send({ args }: Kind, bytes: Uint8Array): Promise<Asked['body']> {
  const file = join(folder, 'file')
  writeFileSync(file, bytes)
  daemon.asked.splice(0)
  const { err, code } = await daemon.run(args(file))
  expect([code, err]).toEqual([0, ''])
  return daemon.asked.findLast(({ call }) => call.startsWith('POST'))?.body
}

describe.each(KINDS)('$name', (kind) => {
  test('has the same effect however it was saved', async () => {
    const [[, plain] = ['', new Uint8Array()], ...others] = savedForms(kind.text)
    const wanted = await send(kind, plain)

    expect(wanted).toBeDefined()
    for (const [form, bytes] of others)
      expect([form, await send(kind, bytes)]).toEqual([form, wanted])
  })

  test('is named in the error if it does not exist', async () => {
    const { code, err } = await daemon.run(kind.args(join(folder, 'nowhere')))

    expect(code).toBe(125)
    expect(err).toMatch(/nowhere cannot be read: no such file$/m)
  })
})

test('Docker’s config.json is read in every encoding, and its errors give the line', async () => {
  const read = async (bytes: Uint8Array): Promise<string> => {
    writeFileSync(join(folder, 'config.json'), bytes)
    const { out, err } = await daemon.run(['node', 'ls'], { env: { DOCKER_CONFIG: folder } })
    return out + err
  }
  const text = '{\n "nodesFormat": "table {{.Hostname}}"\n}\n'
  for (const [form, bytes] of savedForms(text))
    expect([form, await read(bytes)]).toEqual([form, 'HOSTNAME\n'])

  expect(await read(new TextEncoder().encode('{\n "a": 1,\n}'))).toContain(
    'config.json is not valid JSON: line 3, column 1: a comma before } is not allowed',
  )
})

test.each([
  ['B\u00A0=2', 'a no-break space (U+00A0)'],
  ['B=2\u00A0', 'a no-break space (U+00A0)'],
  ['\u200BB=2', 'an invisible character (U+200B)'],
])('--env-file names the hidden character in %j', async (line, cause) => {
  writeFileSync(join(folder, 'env'), `A=1\n${line}\n`)

  const { code, err } = await daemon.run([...SERVICE, '--env-file', join(folder, 'env'), 'img'])

  expect([code, err]).toEqual([125, expect.stringContaining('line 2')])
  expect(err).toContain(cause)
})

test.each([
  ['service create', SERVICE],
  ['create', ['create']],
  ['run', ['run', '--detach']],
])('%s warns of spaces that --env-file keeps in a value', async (_, command) => {
  writeFileSync(join(folder, 'env'), 'A=1 \n')

  const { err } = await daemon.run([...command, '--env-file', join(folder, 'env'), 'img'])

  expect(err).toContain('line 1: the value of A includes the spaces at its start or end')
})

test.each([
  ['\u00A0export\u00A0B\u00A0=\u00A0two\u00A0', 'B: two\n'],
  ['B=2\u00A0# note', 'line 2: a no-break space (U+00A0) comes before "#"'],
  ['\u200BB=2', 'line 2: the variable name contains an invisible character (U+200B)'],
])('the env_file of a stack reads %j, or names the cause', async (line, expected) => {
  writeFileSync(join(folder, 'env'), `A=1\n${line}\n`)
  writeFileSync(join(folder, 'compose.yaml'), 'services: { web: { image: a, env_file: env } }')

  const { out, err } = await daemon.run(['stack', 'config', '-c', join(folder, 'compose.yaml')])

  expect(out + err).toContain(expected)
})
