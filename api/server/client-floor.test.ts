/** Tests which clients the daemon refuses for their age. */
import { once } from 'node:events'
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { CLIENT_VERSION } from '../../cli/daemon-floor.ts'
import { CLUSTER_VERSION, OLDEST_VERSION } from '../../manager/model/cluster-version.ts'
import { CliSwarm } from '../../test/cli-world.ts'

const UNSTATED = { 'user-agent': 'tsswarm' }
const stating = (version: number) => ({ ...UNSTATED, 'tsswarm-version': String(version) })
const TOO_OLD = 'this tsswarm command is too old'

async function ask(line: string, headers: Readonly<Record<string, string>>, body?: object) {
  const swarm = await CliSwarm.start()
  onTestFinished(() => swarm.close())
  const [method, path] = line.split(' ')
  const sent = request({
    socketPath: swarm.host.replace('unix://', ''),
    method,
    path,
    headers: { 'content-type': 'application/json', ...headers },
    agent: false,
  })
  const [reply] = await once(sent.end(JSON.stringify(body)), 'response')
  return { status: reply.statusCode, text: await text(reply) }
}

test('the command states the cluster version of its build', () => {
  expect(CLIENT_VERSION).toBe(CLUSTER_VERSION)
})

test.each([
  stating(OLDEST_VERSION - 1),
  { ...stating(OLDEST_VERSION - 1), 'tsswarm-node': 'self' },
  { host: 'tsswarm' },
])('a client with %j is refused', async (headers) => {
  expect(await ask('GET /services', headers)).toEqual({
    status: 400,
    text: expect.stringContaining(TOO_OLD),
  })
})

test.each([
  ['GET /services', stating(OLDEST_VERSION)],
  ['GET /services', UNSTATED],
  ['GET /services', { host: 'tsswarm', 'user-agent': 'curl/8' }],
  ['GET /services', {}],
  ['GET /version', stating(OLDEST_VERSION - 1)],
  ['GET /_ping', { host: 'tsswarm' }],
])('%s works with %j', async (line, headers) => {
  expect((await ask(line, headers)).status).toBe(200)
})

test.each([
  ['GET /tsswarm/v1/gone', undefined, 'page not found'],
  ['POST /tsswarm/v1/roles', { Name: 'a', Gone: 1 }, 'unknown field Gone'],
])('%s tells only a command without a version to upgrade', async (line, body, message) => {
  expect((await ask(line, UNSTATED, body)).text).toContain(`${message}: ${TOO_OLD}`)
  for (const headers of [stating(CLIENT_VERSION), {}])
    expect(JSON.parse((await ask(line, headers, body)).text)).toEqual({ message })
})

test('a missing object does not make a command look old', async () => {
  expect((await ask('GET /services/none', UNSTATED)).text).not.toContain(TOO_OLD)
})
