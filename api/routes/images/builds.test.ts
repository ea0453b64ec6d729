/**
 * Tests the requests of `docker build`: the parameters, and the output as JSON lines. Also tests
 * which settings of a container `docker commit` keeps.
 */
import { expect, test } from 'vitest'
import { BuildFailure, type BuildRequest } from '../../../engine/builds/local-builds.ts'
import { silentLog } from '../../../lib/log.ts'
import { ApiClient } from '../../../test/api-client.ts'
import { TestBackend } from '../../../test/backend.ts'
import { newNodeImage } from '../../../test/images.ts'
import { newApi } from '../../server/server.ts'

const ID = `sha256:${'ab'.repeat(32)}`
const TYPE = { 'content-type': 'application/x-tar' }

async function build(
  query: string,
  run: TestBackend['build'],
  headers: Readonly<Record<string, string>> = {},
): Promise<{ readonly status: number; readonly lines: readonly unknown[] }> {
  const backend = new TestBackend()
  backend.build = run
  const { status, text } = await new ApiClient(backend).ask(
    `POST /build?${query}`,
    Buffer.from('x'),
    {
      ...TYPE,
      ...headers,
    },
  )
  const lines = text.split('\r\n').filter((line) => line !== '')
  return { status, lines: lines.map((line): unknown => JSON.parse(line)) }
}

test('the output contains the steps, the ID and the names', async () => {
  const { lines } = await build('t=web&t=ghcr.io/x/web:2', async (_, report) => {
    await report({ kind: 'step', number: 1, count: 1, source: 'FROM scratch' })
    await report({ kind: 'cached' })
    await report({ kind: 'output', text: 'oh', isError: true })
    await report({ kind: 'image', id: ID })
    return ID
  })

  expect(lines).toEqual([
    { stream: 'Step 1/1 : FROM scratch' },
    { stream: '\n' },
    { stream: ' ---> Using cache\n' },
    { stream: '\u001B[91moh\u001B[0m' },
    { aux: { ID } },
    { stream: 'Successfully built abababababab\n' },
    { stream: 'Successfully tagged web:latest\n' },
    { stream: 'Successfully tagged ghcr.io/x/web:2\n' },
  ])
})

test('a build for a stack gets the label of its owner, whatever its own labels say', async () => {
  const owners: unknown[] = []
  const run: TestBackend['build'] = async ({ labels }) => {
    owners.push(labels.get('tsswarm.built-for'))
    return ID
  }

  await build(`stack=shop&labels=${encodeURIComponent('{"tsswarm.built-for":"blog"}')}`, run)
  await build('t=web', run)

  expect(owners).toEqual(['shop', undefined])
})

test('a quiet build only prints the ID, or the output of a failure', async () => {
  const run: TestBackend['build'] = async (_, report) => {
    await report({ kind: 'text', text: 'a' })
    return ID
  }
  const fail: TestBackend['build'] = async (_, report) => {
    await report({ kind: 'text', text: 'a' })
    throw new BuildFailure('The command returned 3', 3)
  }

  expect((await build('q=1', run)).lines).toEqual([{ stream: `${ID}\n` }])
  expect((await build('q=1', fail)).lines).toEqual([
    { stream: 'a' },
    {
      errorDetail: { code: 3, message: 'The command returned 3' },
      error: 'The command returned 3',
    },
  ])
})

test('all parameters reach the builder', async () => {
  const requests: BuildRequest[] = []
  const query = new URLSearchParams({
    dockerfile: 'a/B',
    target: 'two',
    nocache: '1',
    pull: '1',
    forcerm: '1',
    memory: '64',
    networkmode: 'host',
    extrahosts: 'a:1.2.3.4',
    shmsize: '5',
    platform: 'linux/amd64',
    buildargs: '{"A":"1","B":null}',
    labels: '{"l":"2"}',
    cachefrom: '["a"]',
  })
  const config = Buffer.from('{"ghcr.io":{"username":"u"}}').toString('base64')
  await build(
    String(query),
    async (request) => {
      requests.push(request)
      return ID
    },
    { 'x-registry-config': config },
  )

  expect(requests).toMatchObject([
    {
      dockerfile: 'a/B',
      target: 'two',
      usesCache: false,
      pulls: true,
      removal: 'always',
      args: new Map([['A', '1']]),
      labels: new Map([['l', '2']]),
      platform: 'linux/amd64',
      cacheSources: ['a'],
      hostConfig: { Memory: 64, ShmSize: 5, NetworkMode: 'host', ExtraHosts: ['a:1.2.3.4'] },
    },
  ])
  const [request] = requests
  expect(Buffer.from((await request?.findAuth('ghcr.io/x/y')) ?? '', 'base64url').toString()).toBe(
    '{"username":"u"}',
  )
  expect(await request?.findAuth('other')).toBe('')
})

test.each([
  ['squash=1', 501, 'squash'],
  ['version=2&remote=client-session', 501, 'BuildKit'],
  ['remote=git://x/y', 501, 'remote'],
  ['remote=https://x/y.git%23main', 501, 'clone the repository'],
  ['remote=http://', 400, 'not a valid URL'],
  ['memory=much', 400, 'memory'],
  ['buildargs=[]', 400, 'buildargs'],
  ['t=A', 400, ''],
])('%s is refused', async (query, status, reason) => {
  const reply = await build(query, async () => ID)

  expect(reply.status).toBe(status)
  expect(JSON.stringify(reply.lines)).toContain(reason)
})

test.each(['', '?q=1'])('a build ends when its client leaves: /build%s', async (query) => {
  const backend = new TestBackend()
  const over = Promise.withResolvers<boolean>()
  const begun = Promise.withResolvers<void>()
  backend.build = async (_, report, signal) => {
    await report({ kind: 'text', text: 'more' })
    begun.resolve()
    while (!signal.aborted) {
      await report({ kind: 'text', text: 'more' })
      await new Promise(setImmediate)
    }
    over.resolve(signal.aborted)
    throw new Error('the client disconnected')
  }
  const api = newApi({ backend, log: silentLog })
  const gone = new AbortController()
  const request = { method: 'POST', url: `/build${query}`, headers: TYPE, payload: 'x' } as const
  const reply = await api.inject({ ...request, signal: gone.signal, payloadAsStream: true })
  const stream = reply.stream()
  stream.on('error', () => undefined)
  stream.resume()
  await begun.promise
  gone.abort()

  expect(await over.promise).toBe(true)
  await api.close()
})

test('a commit keeps the ports, volumes and variables of the container', async () => {
  const client = new ApiClient()
  client.backend.images.known = [newNodeImage('a', ['docker.io/library/hello:1'])]
  const body = { Image: 'hello:1', Env: ['A=1', 'B=2'], ExposedPorts: { '81/tcp': {} } }
  await client.ask('POST /containers/create?name=web', body)
  await client.ask('POST /commit?container=web', { Env: ['B=3'], Volumes: { '/v': {} } })

  expect(client.backend.images.commits).toMatchObject([
    { config: { Env: ['A=1', 'B=3'], ExposedPorts: { '81/tcp': {} }, Volumes: { '/v': {} } } },
  ])
})
