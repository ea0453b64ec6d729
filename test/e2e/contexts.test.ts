/**
 * Tests `ssh://` addresses with the real `tsswarm`, `docker`, `ssh` and `sshd`. The daemon is the
 * production API on a test backend. The host behind `sshd` has only the stand-in for `docker`.
 */
import { spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { newCallBackend } from '../api-calls.ts'
import { CliSwarm } from '../cli-world.ts'
import { findClients } from '../docker/client.ts'
import { ROOT } from '../tools.ts'
import { likeWindows } from './like-windows.ts'
import { findFreePorts } from './s3-server.ts'
import { type SshServer, startSshServer } from './ssh-server.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-e2e-'))
const inFolder = (...names: readonly string[]): string => join(folder, ...names)
const STAND_IN = inFolder('host-bin', 'docker')
const ENV = {
  PATH: `${inFolder('bin')}:${process.env['PATH']}`,
  HOME: inFolder('home'),
  TMPDIR: inFolder('tmp'),
}

let swarm: CliSwarm
let sshd: SshServer
let strict: SshServer

beforeAll(async () => {
  for (const name of ['bin', 'host-bin', 'later-bin', 'home', 'tmp', 'container', 'run/tsswarm'])
    mkdirSync(inFolder(name), { recursive: true })
  swarm = await CliSwarm.start(await newCallBackend({ root: inFolder('container') }))
  for (const name of ['tsswarm/docker.sock', 'other.sock'])
    symlinkSync(swarm.host.slice('unix://'.length), inFolder('run', name))
  copyFileSync(join(ROOT, 'deploy/host/docker'), STAND_IN)
  writeScript('host-bin/tsswarm', `PATH='${ENV.PATH}' exec '${TSSWARM}' "$@"`)
  sshd = await startSshServer(folder, [`SetEnv=PATH=${inFolder('host-bin')} HOME=${ENV.HOME}`])
  mkdirSync(inFolder('strict/run/tsswarm'), { recursive: true })
  symlinkSync(swarm.host.slice('unix://'.length), inFolder('strict/run/tsswarm/docker.sock'))
  strict = await startSshServer(inFolder('strict'), [
    'AllowStreamLocalForwarding=no',
    `SetEnv=PATH=${join(ROOT, 'cli')}:/bin HOME=${ENV.HOME}`,
  ])
  const [closedPort] = await findFreePorts(1)
  writeFileSync(inFolder('known'), sshd.hostKey + strict.hostKey)
  writeFileSync(
    inFolder('wrong'),
    `[127.0.0.1]:${strict.port} ${readFileSync(inFolder('user.pub'))}`,
  )
  const configuration = `
    Host down
      Port ${closedPort}
    Host strict
      Port ${strict.port}
      IdentityFile ${folder}/strict/user
    Host behind
      ProxyJump m1
    Host unknown trusting
      UserKnownHostsFile ${folder}/known-%n
    Host changed
      Port ${strict.port}
      IdentityFile ${folder}/strict/user
      UserKnownHostsFile ${folder}/wrong
    Host trusting changed
      StrictHostKeyChecking no
      LogLevel QUIET
    Host *
      HostName 127.0.0.1
      Port ${sshd.port}
      IdentityFile ${folder}/user
      UserKnownHostsFile ${folder}/known
      GlobalKnownHostsFile /dev/null`
  writeFileSync(inFolder('ssh-config'), configuration)
  // `ssh` finds the user's configuration without looking at HOME.
  writeScript('bin/ssh', `exec /usr/bin/ssh -F '${inFolder('ssh-config')}' "$@"`)
})

afterEach(async () => {
  await expect.poll(findSsh).toEqual([])
  await expect.poll(() => readdirSync(ENV.TMPDIR)).toEqual([])
})

afterAll(async () => {
  await sshd.stop()
  await strict.stop()
  await swarm.close()
  rmSync(folder, { recursive: true })
})

function writeScript(path: string, line: string): void {
  writeFileSync(inFolder(path), `#!/bin/sh\n${line}\n`, { mode: 0o755 })
}

/** Returns the `ssh` processes of these tests, with those for jump hosts. */
function findSsh(): readonly string[] {
  const { stdout } = spawnSync('pgrep', ['--list-full', '--full', inFolder('ssh-config')])
  return stdout.toString().split('\n').filter(Boolean)
}

/** Starts a program without a terminal. */
function start(program: string, line: string, env: Readonly<Record<string, string>> = {}) {
  const child = spawn(program, line.split(' '), { env: { ...ENV, ...env }, detached: true })
  const output = { out: '', err: '' }
  child.stdout.on('data', (data) => {
    output.out += data
  })
  child.stderr.on('data', (data) => {
    output.err += data
  })
  const ended = once(child, 'close').then(([code]) => ({ code, ...output }))
  onTestFinished(() => void child.kill('SIGKILL'))
  return { child, output, ended }
}

function run(program: string, line: string, env = {}, input = '') {
  const { child, ended } = start(program, line, env)
  child.stdin.on('error', () => undefined).end(input)
  return ended
}

describe('tsswarm with an ssh:// address', () => {
  test('logs in once for several requests, and gets output after the end of its input', async () => {
    const before = sshd.countLogins()
    const input = randomBytes(500_000).toString('hex')

    const result = await run(TSSWARM, 'task exec -i here cat', { DOCKER_HOST: 'ssh://m1' }, input)

    expect(findSsh()).toEqual([])
    expect({ ...result, out: result.out === input }).toEqual({ code: 0, out: true, err: '' })
    expect(sshd.countLogins() - before).toBe(1)
  })

  test('uploads through a jump host to the socket in the address', async () => {
    const data = randomBytes(1_000_000)
    writeFileSync(inFolder('data'), data)

    const line = `-H ssh://root@behind/run/other.sock task cp ${inFolder('data')} here:/copy`

    expect(await run(TSSWARM, line)).toMatchObject({ code: 0, err: '' })
    expect(readFileSync(inFolder('container', 'copy')).equals(data)).toBe(true)
  })

  test('forwards Ctrl-C to the container, although ssh gets the signal too', async () => {
    const { child, output, ended } = start(TSSWARM, '-H ssh://m1 task exec -i here cat')
    child.stdin.write('ready')
    await expect.poll(() => output.out).toBe('ready')

    process.kill(-Number(child.pid), 'SIGINT')

    expect(await ended).toMatchObject({ code: 130, err: '' })
  })

  test('leaves no ssh behind if it is killed', async () => {
    const { child, output } = start(TSSWARM, 'ui --no-open --ssh behind')
    await expect.poll(() => output.out).toContain('/ui/?link=')
    expect((await fetch(output.out.trim())).status).toBe(200)
    expect(findSsh()).toHaveLength(2)

    child.kill('SIGKILL')

    await expect.poll(findSsh).toEqual([])
  })

  test.each([
    ['unknown', 'Host key verification failed: check that "ssh unknown" logs in'],
    ['changed', 'REMOTE HOST IDENTIFICATION HAS CHANGED'],
  ])('refuses the %s host key', async (host, message) => {
    const { code, err } = await run(TSSWARM, `-H ssh://${host} node ls`)

    expect([code, err]).toEqual([1, expect.stringContaining(message)])
  })

  test('accepts a new host key only with a warning, even if the user trusts every host', async () => {
    const completed = await run(TSSWARM, '__complete -- -H ssh://trusting service rm w')
    const listed = await run(TSSWARM, '-H ssh://trusting node ls')

    expect(completed).toEqual({ code: 0, out: '', err: '' })
    expect([listed.code, listed.err]).toEqual([0, expect.stringContaining('Permanently added')])
  })

  test('skips a host that is down, one that is silent and one without a daemon', async () => {
    const silent = createServer((socket) => socket.on('error', () => undefined).resume())
    const [port] = await findFreePorts(1)
    await once(silent.listen(port, '127.0.0.1'), 'listening')
    onTestFinished(() => void silent.close())
    const addresses = `ssh://down ssh://m1:${port} ssh://m1/run/none.sock ssh://m1`
    await run(TSSWARM, `context create shop ${addresses}`)

    const { code, out, err } = await run(TSSWARM, '-c shop service ls --format {{.ID}}')

    expect([code, out]).toEqual([0, expect.stringContaining('web\n')])
    expect(err).toMatch(/Connection refused.*timed out.*none\.sock does not answer/s)
  })
})

describe.each(['a server that forwards no socket', 'Windows'])('tsswarm with %s', (kind) => {
  const env = {
    DOCKER_HOST: 'ssh://strict',
    ...(kind === 'Windows' &&
      likeWindows(folder, `/usr/bin/ssh -F ${inFolder('ssh-config')}`, ENV.PATH)),
  }

  test('sends all requests through one relay, and gets output after the end of its input', async () => {
    const before = strict.countLogins()
    const input = randomBytes(4_000_000).toString('hex')

    const result = await run(TSSWARM, 'task exec -i here cat', env, input)

    expect({ ...result, out: result.out === input }).toEqual({ code: 0, out: true, err: '' })
    expect(strict.countLogins() - before).toBe(kind === 'Windows' ? 1 : 2)
  })

  test.each([
    ['strict/run/none.sock', 'does not answer'],
    ['down', 'Connection refused'],
    ['changed', 'no connection to ssh://changed'],
  ])('says why %s fails', async (host, message) => {
    const { code, err } = await run(TSSWARM, `-H ssh://${host} node ls`, env)

    expect([code, err]).toEqual([1, expect.stringContaining(message)])
  })

  test('leaves no ssh behind if it is killed', async () => {
    const { child, output } = start(TSSWARM, 'ui --no-open', env)
    await expect.poll(() => output.out).toContain('/ui/?link=')
    expect((await fetch(output.out.trim())).status).toBe(200)

    child.kill('SIGKILL')

    await expect.poll(findSsh).toEqual([])
  })
})

describe('docker with an ssh:// address', () => {
  const clients = findClients()

  test('a client is installed', () => {
    expect(clients).not.toEqual([])
  })

  test.each(clients)('$version reaches a host without docker', async ({ path, version }) => {
    await run(path, `context create v${version} --docker host=ssh://m1`)

    const result = await run(path, `--context v${version} exec -i here cat`, {}, 'piped')

    expect(result).toEqual({ code: 0, out: 'piped', err: '' })
  })

  test('the newest client names a socket', async () => {
    const ask = (socket: string) =>
      run(clients[0]?.path ?? '', 'service ls -q', { DOCKER_HOST: `ssh://m1/run/${socket}` })

    expect((await ask('other.sock')).out).toContain('web\n')
    expect((await ask('none.sock')).err).toContain('daemon at unix:///run/none.sock')
  })

  test('the stand-in serves only dial-stdio, until a real docker is installed', async () => {
    const PATH = `${inFolder('host-bin')}:${inFolder('later-bin')}`
    const dial = `--host=${swarm.host} system dial-stdio`
    copyFileSync(STAND_IN, inFolder('later-bin', 'docker'))

    const ping = await run(STAND_IN, dial, { PATH }, 'GET /_ping HTTP/1.0\r\n\r\n')
    const refused = await run(STAND_IN, 'ps', { PATH })
    writeScript('later-bin/docker', 'echo "real $*"')

    expect(ping).toMatchObject({ code: 0, out: expect.stringMatching(/\r\n\r\nOK$/) })
    expect(refused).toMatchObject({ code: 127, err: expect.stringContaining('not installed') })
    expect((await run(STAND_IN, dial, { PATH })).out).toBe(`real ${dial}\n`)
  })
})
