/**
 * Tests the CLI's connections to a daemon, including error handling and mutual TLS over TCP. The
 * TLS certificates are given by flags or read from a folder.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { newApi } from '../api/server/server.ts'
import { silentLog } from '../lib/log.ts'
import { TlsGate } from '../node/io/tls-gate.ts'
import { TestBackend } from '../test/backend.ts'
import { CliSwarm, runCli, ScriptedDaemon } from '../test/cli-world.ts'
import { TestAuthority, type TestCertificate } from '../test/client-certificate.ts'

describe('a daemon on TCP', () => {
  let folder: string
  let host: string
  let api: ReturnType<typeof newApi>

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    const authority = await TestAuthority.create()
    const server = await authority.issue('CN=server')
    const port = await findPort()
    host = `tcp://127.0.0.1:${port}`
    api = newApi({ backend: new TestBackend(), log: silentLog })
    await api.listen({
      kind: 'tcp',
      host: '127.0.0.1',
      port,
      tls: { ca: authority.cert, ...server },
      newGate: (tls) => new TlsGate({ server: tls, names: undefined, turnMs: 250, log: silentLog }),
    })
    keep(authority.cert, await authority.issue('CN=admin'))
  })

  afterEach(async () => {
    await api.close()
    rmSync(folder, { recursive: true })
  })

  function keep(ca: string, client: TestCertificate): void {
    writeFileSync(join(folder, 'ca.pem'), ca)
    writeFileSync(join(folder, 'cert.pem'), client.cert)
    writeFileSync(join(folder, 'key.pem'), client.key)
  }

  function tlsFlags(): readonly string[] {
    return [
      ...['--tlscacert', join(folder, 'ca.pem'), '--tlscert', join(folder, 'cert.pem')],
      ...['--tlskey', join(folder, 'key.pem')],
    ]
  }

  test('is called with certificates from flags or a folder', async () => {
    const byFlags = await runCli(host, [...tlsFlags(), 'node', 'ls', '-q'])
    const byFolder = await runCli(host, ['node', 'ls', '-q'], {
      env: { TSSWARM_CERT_PATH: folder },
    })

    expect(byFlags).toEqual({ code: 0, out: 'node1\nnode2\n', err: '' })
    expect(byFolder).toEqual(byFlags)
  })

  test('is not trusted if another CA signed its certificate', async () => {
    writeFileSync(join(folder, 'ca.pem'), (await TestAuthority.create()).cert)

    const { code, err } = await runCli(host, [...tlsFlags(), 'node', 'ls'])

    expect(code).toBe(1)
    expect(err).toMatch(new RegExp(`^connection to ${host} failed: `))
  })

  test('refuses clients without a certificate', async () => {
    const { code, err } = await runCli(host, ['node', 'ls'])

    expect([code, err]).toEqual([1, expect.stringContaining('takes TLS connections only')])
  })

  test('TLS files that cannot be read are a usage error', async () => {
    const env = { DOCKER_CERT_PATH: join(folder, 'nowhere') }

    expect((await runCli(host, ['node', 'ls'], { env })).code).toBe(125)
  })
})

test('docker commands in daemon errors are rewritten to tsswarm, unless only Docker has them', async () => {
  const message = 'use "docker swarm unlock", \'docker login r\' or `docker buildx ls`'
  const daemon = await ScriptedDaemon.start(() => ({ status: 503, body: { message } }))

  const { err } = await daemon.run(['node', 'ls'])

  await daemon.close()
  expect(err).toBe(
    'Error response from daemon: use "tsswarm swarm unlock", \'tsswarm login r\' or `docker buildx ls`\n',
  )
})

test('errors about the container of a task have the task’s name', async () => {
  const daemon = await ScriptedDaemon.start(({ call }) =>
    call.startsWith('GET /tasks')
      ? { body: [{ ID: 't1abc', DesiredState: 'running' }] }
      : { status: 409, body: { message: 'container t1abc is not running' } },
  )

  const { err } = await daemon.run(['task', 'exec', 'web.1', 'true'])

  await daemon.close()
  expect(err).toBe('Error response from daemon: container web.1 is not running\n')
})

test('a name that no request can hold is refused with the limit', async () => {
  const daemon = await ScriptedDaemon.start(() => ({ body: {} }))

  const { err } = await daemon.run(['volume', 'status', 'x'.repeat(100_000)])

  await daemon.close()
  expect(err).toContain('a name or filter is too long')
})

test('info names the command that unlocks a manager', async () => {
  const Swarm = { NodeID: 'n1', Error: 'Please use "docker swarm unlock" to unlock it.' }
  const daemon = await ScriptedDaemon.start(() => ({ body: { Swarm } }))

  const { out } = await daemon.run(['info'])

  await daemon.close()
  expect(out).toContain('Please use "tsswarm swarm unlock" to unlock it.')
})

test('a request that is too large fails with the daemon’s error', async () => {
  const swarm = await CliSwarm.start()
  const file = join(mkdtempSync(join(tmpdir(), 'tsswarm-cli-')), 'big')
  writeFileSync(file, Buffer.alloc(12 * 1_048_576, 'x'))

  // The CLI runs in a separate process, because it would otherwise block the test's own server.
  const main = fileURLToPath(new URL('./main.ts', import.meta.url))
  const asked = promisify(execFile)(process.execPath, [main, 'config', 'create', 'big', file], {
    env: { ...process.env, TSSWARM_HOST: swarm.host },
  })

  await expect(asked).rejects.toMatchObject({
    code: 1,
    stderr: 'Error response from daemon: Request body is too large\n',
  })
  await swarm.close()
  rmSync(dirname(file), { recursive: true })
})

/**
 * Returns a free port for the API. The test must pick one, because the daemon does not choose its
 * API port automatically.
 */
async function findPort(): Promise<number> {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  await new Promise((resolve) => server.close(resolve))
  return typeof address === 'object' && address !== null ? address.port : 0
}
