/** Tests `tsswarm login` and `logout`, and how other commands find the stored credentials. */
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { type Json, parseJson, textAt } from '../../lib/json/json.ts'
import { type CliOptions, type CliResult, ScriptedDaemon } from '../../test/cli-world.ts'

const HUB = 'https://index.docker.io/v1/'
const auth = btoa('me:se:cret')
const LOGIN = 'login -u me --password-stdin'
const CREATE = 'service create -d --no-resolve-image --with-registry-auth'
const stdin = 'se:cret\r\n'

let folder: string
let daemon: ScriptedDaemon

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-login-'))
  daemon = await ScriptedDaemon.start(({ call, body }) => {
    if (call !== 'POST /auth') return { body: {} }
    if (textAt(body, 'password') !== 'se:cret') return { status: 401, body: { message: 'denied' } }
    const IdentityToken = textAt(body, 'serveraddress') === 'oauth.test' ? 'refresh' : ''
    return { body: { Status: 'Login Succeeded', IdentityToken } }
  })
})

afterEach(async () => {
  rmSync(folder, { recursive: true })
  await daemon.close()
})

function run(line: string, options: CliOptions = {}): Promise<CliResult> {
  const env = { DOCKER_CONFIG: folder, PATH: `${folder}:/usr/bin:/bin`, ...options.env }
  return daemon.run(line.split(' '), { ...options, env })
}

function write(config: Json, name = 'config.json'): void {
  writeFileSync(join(folder, name), JSON.stringify(config))
}

function read(name = 'config.json'): Json {
  return parseJson(readFileSync(join(folder, name), 'utf8'))
}

function useHelper(script: string, config: Json = { credsStore: 'mock' }): void {
  const text = `#!/bin/sh\ncd ${folder}\n${script}\n`
  writeFileSync(join(folder, 'docker-credential-mock'), text, { mode: 0o755 })
  write(config)
}

function readSent(name = 'x-registry-auth'): Json {
  return parseJson(Buffer.from(String(daemon.asked.at(-1)?.headers[name]), 'base64').toString())
}

test.each([
  ['', HUB, 'nginx'],
  [' docker.io', HUB, 'team/app'],
  [' https://Reg.test:5000/v2/', 'reg.test:5000', 'reg.test:5000/app'],
])('login%s stores credentials that only their owner can read', async (server, key, image) => {
  const env = { DOCKER_CONFIG: join(folder, 'new') }

  const { out, err } = await run(LOGIN + server, { stdin, env })
  await run(`${CREATE} ${image}`, { env })

  expect([out, err]).toEqual(['Login Succeeded\n', expect.stringContaining('not encrypted')])
  expect(read('new/config.json')).toEqual({ auths: { [key]: { auth } } })
  expect(statSync(join(folder, 'new/config.json')).mode & 0o777).toBe(0o600)
  expect(readSent()).toEqual({ username: 'me', password: 'se:cret', serveraddress: key })
})

test('login and logout keep other settings, and write through a link', async () => {
  const config = { psFormat: 'x', auths: { 'other.test': { auth } } }
  write({ ...config, auths: { ...config.auths, 'http://reg.test': { auth: 'old' } } }, 'real')
  symlinkSync('real', join(folder, 'config.json'))

  await run(`${LOGIN} reg.test`, { stdin })
  expect(read('real')).toEqual({ ...config, auths: { ...config.auths, 'reg.test': { auth } } })
  expect((await run('login reg.test')).out).toBe('Login Succeeded\n')

  expect((await run('logout reg.test')).out).toBe('Removing login credentials for reg.test\n')
  expect(read('real')).toEqual(config)
  expect((await run('logout reg.test')).out).toBe('Not logged in to reg.test\n')
})

test('an identity token is stored instead of the password', async () => {
  await run(`${LOGIN} oauth.test`, { stdin })

  expect(read()).toEqual({
    auths: { 'oauth.test': { auth: btoa('me:'), identitytoken: 'refresh' } },
  })
})

test('login asks again if the stored credentials are refused, and hides the password', async () => {
  write({ auths: { 'reg.test': { auth: btoa('me:expired') } } })
  const restore = vi.fn()
  const size = () => ({ width: 80, height: 24 })
  const terminal = { size, makeRaw: () => restore, onResize: () => () => undefined }

  const { out } = await run('login reg.test', { answer: 'me\nse:crex\x7ft\r', terminal })

  expect(out).toBe('Username: Password: \nLogin Succeeded\n')
  expect(restore).toHaveBeenCalledOnce()
  expect(read()).toEqual({ auths: { 'reg.test': { auth } } })
})

test.each([
  ['login -u me -p wrong', 1, 'denied'],
  ['login', 125, 'use --username and --password-stdin'],
  ['login --password-stdin', 125, '--password-stdin needs --username'],
  [`${LOGIN} -p x`, 125, 'cannot be used together'],
  [LOGIN, 125, 'the password is empty'],
])('"%s" stores nothing', async (line, code, message) => {
  write({})

  expect(await run(line)).toMatchObject({ code, err: expect.stringContaining(message) })
  expect(read()).toEqual({})
})

test('a credential helper stores, returns and erases the password', async () => {
  useHelper(`case $1 in store) cat >kept ;; erase) rm kept ;;
    get) cat kept || { echo credentials not found in native keychain; exit 1; } ;; esac`)

  expect(await run(`${LOGIN} reg.test`, { stdin })).toMatchObject({ code: 0, err: '' })
  expect(read('kept')).toEqual({ ServerURL: 'reg.test', Username: 'me', Secret: 'se:cret' })
  expect(read()).toEqual({ credsStore: 'mock', auths: { 'reg.test': {} } })
  await run(`${CREATE} reg.test/app`)
  expect(readSent()).toMatchObject({ password: 'se:cret' })

  await run('logout reg.test')
  expect((await run(`${CREATE} reg.test/app`)).code).toBe(0)
  expect(readSent()).toBeUndefined()
})

test.each([
  ['echo keyring is locked; exit 1', 'keyring is locked'],
  ['echo session has expired >&2; exit 1', 'session has expired'],
  ['echo hunter2', 'its answer is not JSON'],
])('a failed helper stops --with-registry-auth, and a pull warns: %s', async (script, cause) => {
  useHelper(script, { credHelpers: { 'https://reg.test': 'mock' } })
  const err = expect.stringContaining(`docker-credential-mock failed for reg.test: ${cause}`)

  expect(await run(`${CREATE} reg.test/app`)).toMatchObject({ code: 1, err })
  expect(daemon.calls).toEqual([])
  expect(await run('pull reg.test/app')).toMatchObject({ code: 0, err })
})

test('a build gets the credentials of each helper that works', async () => {
  useHelper(`echo '{"Username":"<token>","Secret":"s"}'`, {
    credHelpers: { 'reg.test': 'mock', 'other.test': 'missing' },
  })
  writeFileSync(join(folder, 'Dockerfile'), 'FROM reg.test/app\n')

  expect((await run(`build ${folder}`)).err).toContain('docker-credential-missing failed')
  expect(readSent('x-registry-config')).toEqual({
    'reg.test': { identitytoken: 's', serveraddress: 'reg.test' },
  })
})

test.each([
  ['http://reg.test', 'reg.test/app', 'me'],
  ['https://reg.test/v2/', 'reg.test/app', 'me'],
  ['docker.io', 'nginx', 'me'],
  ['reg.test:5000', 'reg.test/app', ''],
  ['reg.test.example', 'reg.test/app', ''],
])('the key %s gives %s the user "%s"', async (key, image, username) => {
  write({ auths: { [key]: { auth } } })

  await run(`${CREATE} ${image}`)

  expect(textAt(readSent(), 'username')).toBe(username)
})
