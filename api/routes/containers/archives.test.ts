/**
 * Tests copying files to and from a container, and querying its resource usage and processes. The
 * container runs on a different node from the one that receives the requests.
 */
import {
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { readTar, type TarEntry, writeTar } from '../../../lib/io/tar.ts'
import { ApiClient, member, type Reply } from '../../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../../test/backend.ts'
import { task } from '../../../test/build.ts'
import { TestContainers } from '../../../test/container-processes.ts'
import { expectEngineReply } from '../../../test/engine-checks.ts'

const status = { state: 'running', container: { containerId: 'there', pid: 7 } } as const
const ended = { state: 'complete', container: { containerId: 'ended' } } as const
const tasks = [
  task({ id: 'there', slot: 1, nodeId: 'node2', status }),
  task({ id: 'ended', slot: 2, nodeId: 'node2', status: ended }),
]
const TAR = { 'content-type': 'application/x-tar' }

let root: string
let client: ApiClient
let containers: TestContainers

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-archives-'))
  mkdirSync(join(root, 'data'))
  writeFileSync(join(root, 'data/a'), 'hello', { mode: 0o640 })
  symlinkSync('data/a', join(root, 'link'))
  const backend = new TestBackend({ ...SMALL_WORLD, tasks })
  containers = new TestContainers(root)
  backend.container = () => containers.open()
  client = new ApiClient(backend)
})

afterEach(() => rmSync(root, { recursive: true }))

function statOf({ headers }: Reply): unknown {
  const header = String(headers['x-docker-container-path-stat'])
  return JSON.parse(Buffer.from(header, 'base64').toString())
}

async function archive(name: string, data: string): Promise<Buffer> {
  const owner = { uid: 12, gid: 34 }
  const common = { kind: 'file', mode: 0o600, modifiedMs: 0, target: '', ...owner } as const
  const written = writeTar(({ add }) =>
    add({ ...common, name, sizeBytes: data.length }, [Buffer.from(data)]),
  )
  const pieces: Uint8Array[] = []
  for await (const piece of written) pieces.push(piece)
  return Buffer.concat(pieces)
}

async function listEntries(bytes: Uint8Array): Promise<readonly TarEntry[]> {
  const entries: TarEntry[] = []
  for await (const { entry } of readTar([bytes])) entries.push(entry)
  return entries
}

describe('files', () => {
  test('are exported and compared with the image', async () => {
    const { bytes, status } = await client.ask('GET /containers/ended/export')
    const names: string[] = []
    for await (const { entry } of readTar([bytes])) names.push(entry.name)

    expect([status, names.toSorted()]).toEqual([200, ['data', 'data/a', 'link']])
    expect((await client.ask('GET /containers/there/changes')).body).toEqual([
      { Path: '/data', Kind: 0 },
      { Path: '/data/a', Kind: 1 },
      { Path: '/old', Kind: 2 },
    ])
  })

  test.each([
    ['export', 'data/'],
    ['archive?path=/data/', 'data/'],
    ['archive?path=/data/.', './'],
    ['archive?path=/', '/data/'],
    ['archive?path=./', './data/'],
  ])('keep their hard links in %s, below %s', async (path, prefix) => {
    linkSync(join(root, 'data/a'), join(root, 'data/b'))
    const { bytes } = await client.ask(`GET /containers/there/${path}`)
    const entries = await listEntries(bytes)
    const [file, link] = entries.filter(({ name }) => /\/[ab]$/.test(name))

    expect([file?.name, link?.name].toSorted()).toEqual([`${prefix}a`, `${prefix}b`])
    expect([file, link]).toMatchObject([{ sizeBytes: 5 }, { kind: 'same', target: file?.name }])
  })

  test('are sent as an archive with the metadata for Docker’s clients', async () => {
    const reply = await client.ask('GET /containers/there/archive?path=/data')
    const names: string[] = []
    for await (const { entry } of readTar([reply.bytes])) names.push(entry.name)

    expect(reply.status).toBe(200)
    expect(names).toEqual(['data', 'data/a'])
    expect(statOf(reply)).toMatchObject({ name: 'data', linkTarget: '' })
  })

  test.each([
    ['/data/a', { name: 'a', size: 5, mode: 0o640, linkTarget: '' }],
    ['/data', { name: 'data', mode: expect.any(Number) }],
    ['link', { name: 'link', linkTarget: 'data/a', mode: 0o777 + 2 ** 27 }],
  ])('HEAD returns the metadata of %s', async (path, wanted) => {
    const reply = await client.ask(`HEAD /v1.50/containers/there/archive?path=${path}`)

    expect(reply.status).toBe(200)
    expect(statOf(reply)).toMatchObject(wanted)
  })

  test('are extracted from an archive with their owners, whatever its content type', async () => {
    const path = '/containers/there/archive?path=/data'
    const operation = `PUT ${path}&noOverwriteDirNonDir=true&copyUIDGID=true`

    for (const [name, headers] of [
      ['b', TAR],
      ['c', { 'content-type': 'text/plain' }],
    ] as const)
      expect((await client.ask(operation, await archive(name, 'new'), headers)).status).toBe(200)

    expect(readFileSync(join(root, 'data/b'), 'utf8')).toBe('new')
    expect(readFileSync(join(root, 'data/c'), 'utf8')).toBe('new')
    expect(containers.owners).toEqual(['12:34', '12:34'])
  })

  test.each([
    [
      'GET /containers/there/archive?path=/none',
      404,
      'Could not find the file /none in container there',
    ],
    ['GET /containers/there/archive', 400, 'path cannot be empty'],
    ['GET /containers/none/archive?path=/', 404, 'No such container: none'],
    ['PUT /containers/there/archive?path=/none', 404, 'Could not find the file /none'],
    ['PUT /containers/there/archive?path=/data/a', 400, 'is not a directory'],
    ['PUT /containers/ended/archive?path=/', 409, 'container ended is not running'],
  ])('%s is refused: %i %s', async (operation, code, message) => {
    const body = operation.startsWith('PUT') ? await archive('b', 'x') : undefined

    const reply = await client.ask(operation, body, body === undefined ? {} : TAR)

    expect(reply).toMatchObject({ status: code, text: expect.stringContaining(message) })
  })

  test.each([
    ['&noOverwriteDirNonDir=true', 'docker', 400],
    ['', 'tsswarm', 400],
    ['&noOverwriteDirNonDir=false', 'tsswarm', 200],
    ['', 'docker', 200],
  ])('overwriting a folder with query "%s" from %s: %i', async (query, agent, code) => {
    const operation = `PUT /containers/there/archive?path=/${query}`
    const headers = { ...TAR, 'user-agent': agent }

    expect((await client.ask(operation, await archive('data', 'x'), headers)).status).toBe(code)
    expect(readFileSync(join(root, code === 200 ? 'data' : 'data/a'), 'utf8')).not.toBe('')
  })

  test('an invalid archive is refused', async () => {
    const operation = 'PUT /containers/there/archive?path=/data'

    const reply = await client.ask(operation, Buffer.alloc(1_024, 7), TAR)

    expect(reply).toMatchObject({ status: 400, text: expect.stringContaining('not a tar archive') })
  })
})

describe('container resource usage', () => {
  test('is sent once, with the values of the previous second', async () => {
    const { body } = await client.ask('GET /containers/there/stats?stream=false')

    expect(member(body, 'cpu_stats.cpu_usage.total_usage')).toBe(2e9)
    expect(member(body, 'precpu_stats.cpu_usage.total_usage')).toBe(1e9)
    expect(member(body, 'memory_stats.stats.total_inactive_file')).toBe(1_048_576)
  })

  test('is zero once the container has ended', async () => {
    for (const query of ['stream=0', 'stream=0&one-shot=1', 'stream=1'])
      expect((await client.ask(`GET /containers/ended/stats?${query}`)).body).toMatchObject({
        id: 'ended',
        read: '0001-01-01T00:00:00Z',
        pids_stats: { current: 0 },
        cpu_stats: { cpu_usage: { total_usage: 0 } },
      })
  })

  test('is sent at once for one-shot, which excludes streaming', async () => {
    const once = await client.ask('GET /containers/there/stats?stream=0&one-shot=1')
    const both = await client.ask('GET /containers/there/stats?one-shot=1')

    expect(member(once.body, 'precpu_stats.cpu_usage.total_usage')).toBe(0)
    expect(both.status).toBe(400)
  })
})

test('top lists the processes that ps shows', async () => {
  const reply = await client.ask('GET /containers/there/top?ps_args=-o%20pid')

  expect(reply.body).toEqual({ Titles: ['PID', 'CMD'], Processes: [['7', 'httpd -o pid']] })
  const operation = 'GET /containers/{id}/top'
  expectEngineReply(operation, reply)
})

test.each([
  ['web', 201],
  ['1234:56', 201],
  ['nosuch', 400],
  ['web:nosuch', 400],
])('the container’s node decides about a new command for the user %s', async (User, status) => {
  expect((await client.ask('POST /containers/there/exec', { Cmd: ['id'], User })).status).toBe(
    status,
  )
})
