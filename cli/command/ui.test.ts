/**
 * Tests `tsswarm ui` with the production API: what a browser can do through the local port, before
 * and after it has signed in.
 */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { parseJson, textAt } from '../../lib/json/json.ts'
import { newCallBackend } from '../../test/api-calls.ts'
import { type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-ui-'))
const browser = join(folder, 'browser')
const SESSIONS = '/tsswarm/v1/ui/sessions'

let swarm: CliSwarm
let stop: (() => Promise<CliResult>) | undefined

beforeAll(async () => {
  swarm = await CliSwarm.start(await newCallBackend())
  writeFileSync(browser, '#!/bin/sh\necho "$1" >"$0.new" && mv "$0.new" "$0.url"', { mode: 0o755 })
})

afterEach(() => stop?.())

afterAll(async () => {
  await swarm.close()
  rmSync(folder, { recursive: true })
})

/** Starts `tsswarm ui` and returns the link that it opened in the browser. */
async function start(...args: readonly string[]): Promise<URL> {
  rmSync(`${browser}.url`, { force: true })
  let send = (_name: string): void => undefined
  const result = runCli(swarm.host, ['ui', ...args], {
    env: { BROWSER: browser, SSH_CONNECTION: '10.0.0.9 50000 10.0.0.1 2222', USER: 'ann' },
    onStart: (given) => {
      send = given
    },
  })
  stop = () => {
    send('SIGINT')
    return result
  }
  return new URL(await vi.waitFor(() => readFileSync(`${browser}.url`, 'utf8').trim()))
}

function redeem(link: URL): Promise<Response> {
  const body = JSON.stringify({ Code: link.searchParams.get('link') })
  const headers = { 'Content-Type': 'application/json' }
  return fetch(new URL(SESSIONS, link), { method: 'POST', headers, body })
}

async function signIn(link: URL) {
  const session = textAt(parseJson(await (await redeem(link)).text()), 'Session')
  const ask = (operation: string, headers: Record<string, string> = {}, body?: unknown) => {
    const [method = '', path = ''] = operation.split(' ')
    return fetch(new URL(path, link), {
      method,
      headers: {
        Authorization: `Bearer ${session}`,
        'Content-Type': 'application/json',
        ...headers,
      },
      body: body === undefined ? null : JSON.stringify(body),
    })
  }
  return { session, ask }
}

test('the port serves the page, but no data without a session', async () => {
  const link = await start()
  const status = async (path: string) => (await fetch(new URL(path, link))).status

  expect(await status(link.href)).toBe(200)
  for (const path of ['/services', '/v1.41/swarm', '/_ping', '/ui/../info'])
    expect([path, await status(path)]).toEqual([path, 401])
})

test('a session can neither send the secrets to a destination nor read a backup', async () => {
  const { ask } = await signIn(await start())

  for (const path of ['backup-schedule', 'stored-backups/fetch', 'backup/recovery-file'])
    expect(await (await ask(`POST /tsswarm/v1/${path}`)).text()).toContain('a session cannot')
})

test('a link works once, and its session cannot create more links', async () => {
  const link = await start()
  const { ask } = await signIn(link)

  expect((await ask('GET /services')).status).toBe(200)
  expect((await redeem(link)).status).toBe(401)
  expect((await ask('POST /tsswarm/v1/ui/links')).status).toBe(403)
})

test('with --role view, the session can change nothing', async () => {
  const { ask } = await signIn(await start('--role', 'view'))

  expect((await ask('GET /services')).status).toBe(200)
  expect((await ask('DELETE /services/web')).status).toBe(403)
})

test.each([
  [{ 'Sec-Fetch-Site': 'cross-site' }, 403],
  [{ 'Sec-Fetch-Site': 'same-site' }, 403],
  [{ Origin: 'http://127.0.0.1:1' }, 403],
  [{ Origin: 'null' }, 403],
  [{ 'Sec-Fetch-Site': 'same-origin', Origin: 'https://proxy.example' }, 200],
])('a request with %o gets %i', async (headers, status) => {
  const { ask } = await signIn(await start())

  expect((await ask('GET /services', headers)).status).toBe(status)
})

test('signing out ends the session and its open streams', async () => {
  const { ask } = await signIn(await start())
  const events = await ask('GET /events')

  await ask(`DELETE ${SESSIONS}`)

  expect((await ask('GET /services')).status).toBe(401)
  await expect(events.text()).rejects.toThrow('terminated')
})

test('Ctrl-C ends the session, and the output shows the SSH tunnel command', async () => {
  const link = await start()
  const { ask } = await signIn(link)

  const result = await stop?.()

  expect(result).toMatchObject({ code: 0, out: `${link.href}\n` })
  expect(result?.err).toContain(
    `ssh -N -L ${link.port}:127.0.0.1:${link.port} -p 2222 ann@10.0.0.1`,
  )
  await start('--port', link.port)
  await expect.poll(async () => (await ask('GET /services')).status).toBe(401)
})

test('a terminal works over a WebSocket, but only with the session', async () => {
  const link = await start()
  const { session, ask } = await signIn(link)
  const config = { Cmd: ['cat'], Tty: true, AttachStdin: true, AttachStdout: true }
  const created = await ask('POST /containers/here/exec', {}, config)
  const id = textAt(parseJson(await created.text()), 'Id')
  const url = `ws://${link.host}/tsswarm/v1/exec/${id}/ws`

  await once(new WebSocket(url, ['tsswarm']), 'error')
  const socket = new WebSocket(url, ['tsswarm', session])
  await once(socket, 'open')
  socket.send('hello')
  const [{ data }] = await once(socket, 'message')
  socket.close()

  expect(await data.text()).toBe('hello')
  const inspect = async () => (await ask(`GET /exec/${id}/json`)).json()
  await expect.poll(inspect).toMatchObject({ Running: false })
})

test('with --ssh, the command uses the forwarded socket, and reports when ssh exits', async () => {
  // A mock of ssh that connects the two sockets given with -L. For the hostname `down`, the mock
  // fails instead.
  const script = [
    '#!/bin/sh',
    'while [ "$1" != -L ]; do shift; done',
    '[ "$4" != down ] && ln -s "$(echo "$2" | cut -d: -f2)" "$(echo "$2" | cut -d: -f1)" || exit 255',
    'exec sleep 600',
  ]
  writeFileSync(join(folder, 'ssh'), script.join('\n'), { mode: 0o755 })
  const env = { PATH: `${folder}:${process.env['PATH']}` }
  const run = (host: string) =>
    runCli(swarm.host, ['ui', '--ssh', host, '--url', 'https://swarm.example'], { env })

  expect(await run('ann@up')).toMatchObject({ code: 0, out: expect.stringContaining('/ui/?link=') })
  expect(await run('down')).toMatchObject({
    code: 1,
    err: expect.stringContaining(
      `no connection to ssh://down${swarm.host.slice('unix://'.length)}: ssh has exited`,
    ),
  })
})

test('with --url, the command only prints a link', async () => {
  const { code, out } = await swarm.run('ui', '--url', 'https://swarm.example:8443')

  expect(code).toBe(0)
  expect(out).toMatch(/^https:\/\/swarm\.example:8443\/ui\/\?link=[\w-]{32}\n$/)
})

test.each([
  [['--url', 'http://swarm.example'], 'does not have the form https://HOST'],
  [['--url', 'https://swarm.example', '--port', '80'], 'cannot be combined with --port'],
  [['--port', '70000'], 'is not a number from 0 to 65535'],
  [['--role', 'boss'], '"boss" is not a built-in role'],
])('ui %j is refused', async (args, message) => {
  const { code, err } = await swarm.run('ui', ...args)

  expect(code).not.toBe(0)
  expect(err).toContain(message)
})

test('the error names a port that is in use', async () => {
  const { port } = await start()

  expect((await swarm.run('ui', '--port', port)).err).toContain(`port ${port} cannot be opened`)
})
