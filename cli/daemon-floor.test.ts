/** Tests which daemons the command refuses for their age. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { runCli } from '../test/cli-world.ts'
import { CLIENT_VERSION } from './daemon-floor.ts'

const TOO_OLD = /^the daemon at \S+ is older than tsswarm 1\.0\.0, .* 'tsswarm upgrade' first\n$/

async function runAt(line: string, version: string, apiVersion = '1.55') {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
  const asked: string[] = []
  const server = createServer(({ method, url, headers }, response) => {
    asked.push(`${method} ${url} ${headers['tsswarm-version']}`)
    response.writeHead(200, { Server: `Docker/${version} (linux)`, 'Api-Version': apiVersion })
    response.end(JSON.stringify({ Version: version }))
  })
  onTestFinished(() => {
    server.close()
    rmSync(folder, { recursive: true })
  })
  await once(server.listen(join(folder, 'api.sock')), 'listening')
  return { ...(await runCli(`unix://${folder}/api.sock`, line.split(' '))), asked }
}

test.each(['0.1.0', '0.1.0+3f9c2a1b', '29.0.0', '29.0.0+3f9c2a1b'])(
  'a daemon of version %s is refused before it gets a change',
  async (version) => {
    expect(await runAt('role create a --allow service:read', version)).toEqual({
      code: 1,
      out: '',
      err: expect.stringMatching(TOO_OLD),
      asked: [`GET /_ping ${CLIENT_VERSION}`],
    })
  },
)

test('a daemon that is too old shows its version, and nothing else', async () => {
  expect((await runAt('version', '29.0.0+3f9c2a1b')).out).toContain('29.0.0+3f9c2a1b')
  expect((await runAt('node ls', '29.0.0+3f9c2a1b')).err).toMatch(TOO_OLD)
})

test.each([
  ['29.0.0+1-0-0.3f9c2a1b', '1.55'],
  ['29.0.0+1-1-0-rc-1.source', '1.55'],
  ['29.0.0', '1.52'],
  ['26.1.5+dfsg1', '1.45'],
])('a daemon of version %s with API %s is asked for its version once', async (version, api) => {
  const { code, asked } = await runAt('role rm a b', version, api)

  expect([code, asked.map((line) => line.split(' ')[0])]).toEqual([0, ['GET', 'DELETE', 'DELETE']])
})

test('a daemon that would ignore --atomic gets no such deployment', async () => {
  expect(await runAt('stack deploy --atomic shop', '29.0.0+1-0-0.3f9c2a1b')).toMatchObject({
    code: 1,
    err: expect.stringContaining("run 'tsswarm upgrade' first, or deploy without --atomic"),
    asked: [`GET /_ping ${CLIENT_VERSION}`],
  })
})
