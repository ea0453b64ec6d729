/**
 * Tests the image, disk usage and registry features that depend on the client's API version. Each
 * version from 1.24 to 1.55 must have the same features as in Docker.
 */

import { expect, test } from 'vitest'
import { SwarmError } from '../lib/errors.ts'
import { newCallBackend } from '../test/api-calls.ts'
import { ApiClient, member, type Reply } from '../test/api-client.ts'
import { WALL_MS } from '../test/backend.ts'
import { API_VERSION_MAX, API_VERSION_MIN, formatApiVersion } from './api-version.ts'

const VERSIONS = Array.from(
  { length: API_VERSION_MAX - API_VERSION_MIN + 1 },
  (_, at) => API_VERSION_MIN + at,
)
const isRefused = ({ status }: Reply): boolean => status === 501
const isInvalid = ({ status }: Reply): boolean => status === 400
const sizesOnce = (reply: Reply): boolean => !has('Images.0.VirtualSize')(reply)
const sizesShared = ({ body }: Reply): boolean => member(body, '0.SharedSize') !== -1
const has =
  (path: string) =>
  ({ body }: Reply): boolean =>
    member(body, path) !== undefined

test.each<[string, string, (reply: Reply) => boolean, number]>([
  ['one size alone in lists', 'GET /images/json', (reply) => !has('0.VirtualSize')(reply), 144],
  ['one size alone', 'GET /images/web:1/json', (reply) => !has('VirtualSize')(reply), 144],
  ['one size alone in the disk usage', 'GET /system/df', sizesOnce, 144],
  ['names by filters alone', 'GET /images/json?filter=used', has('1'), 141],
  ['shared sizes', 'GET /images/json?shared-size=1', sizesShared, 142],
  ['platforms of a history', 'GET /images/web:1/history?platform={}', isInvalid, 148],
  ['platforms of what is saved', 'GET /images/web:1/get?platform={}', isInvalid, 148],
  ['platforms of what is removed', 'DELETE /images/web:1?platforms={}', isRefused, 150],
  ['platforms of a pull', 'POST /images/create?fromImage=web:1&platform=x', isInvalid, 132],
  ['disk usage by type', 'GET /system/df?type=image', (reply) => !has('Volumes')(reply), 142],
  ['no sum of builds', 'GET /system/df', (reply) => !has('BuilderSize')(reply), 142],
])('there are %s (%s)', async (_, operation, isThere, since) => {
  const [method, url] = operation.split(' ')
  const client = new ApiClient(await newCallBackend())
  const found: number[] = []
  for (const version of VERSIONS) {
    const reply = await client.ask(`${method} /v${formatApiVersion(version)}${url}`)
    if (isThere(reply)) found.push(version)
  }

  expect(found).toEqual(VERSIONS.filter((version) => version >= since))
})

test.each(VERSIONS)(
  'images are resolved and pinned as API version %i requires',
  async (version) => {
    const client = new ApiClient(await newCallBackend())
    client.backend.images.registry.set('none:1', new SwarmError('not-found', 'manifest unknown'))
    const path = `/v${formatApiVersion(version)}`
    const create = async (image: string): Promise<readonly unknown[]> => {
      const spec = { TaskTemplate: { ContainerSpec: { Image: image } } }
      const { body } = await client.ask(`POST ${path}/services/create`, spec)
      const service = await client.ask(`GET /services/${member(body, 'ID')}`)
      const stored = member(service.body, 'Spec.TaskTemplate.ContainerSpec.Image')
      return [stored, member(body, 'Warnings.0') !== undefined]
    }

    const digest = member(
      (await client.ask(`GET ${path}/distribution/web:1/json`)).body,
      'Descriptor.digest',
    )
    const login = await client.ask(`POST ${path}/auth`, { username: 'user', password: 'word' })

    // With an old API version, the server must look up the digest of the service's image. Newer
    // clients do this themselves.
    const isServers = version < 130
    expect(member(login.body, 'Status')).toBe('Login Succeeded')
    expect(await create('web:1')).toEqual([isServers ? `web:1@${digest}` : 'web:1', false])
    expect(await create('none:1')).toEqual(['none:1', isServers])
    expect(await create('loaded:1')).toEqual(['loaded:1', false])
  },
)

test.each([
  ['*/*', 'application/json', '{'],
  ['application/jsonl, application/json-seq', 'application/jsonl', '{'],
  ['application/jsonl;q=0.5, application/x-ndjson', 'application/x-ndjson', '{'],
  ['application/json-seq', 'application/json-seq', '\x1e'],
  ['application/json-seq; q=0', 'application/json', '{'],
])('a client that accepts %s gets events as %s', async (accept, type, first) => {
  const client = new ApiClient()
  for (const Name of ['one', 'two']) await client.ask('POST /volumes/create', { Name })

  const until = Math.ceil(WALL_MS / 1_000)
  const { headers, text } = await client.askUnchecked(
    `GET /events?since=1&until=${until}`,
    undefined,
    { accept },
  )

  expect(headers['content-type']).toBe(type)
  expect(text.split('\n').map((line) => line[0])).toEqual([first, first, undefined])
})

test.each([
  ['1.51', 5],
  ['1.52', undefined],
])('an update in version %s that omits the swappiness leaves %s', async (version, left) => {
  const client = new ApiClient()
  const spec = (Resources: object) => ({
    Name: 'db',
    TaskTemplate: { ContainerSpec: { Image: 'db:1' }, Resources },
  })
  const read = async (path: string) => member((await client.ask('GET /services/db')).body, path)
  await client.ask('POST /services/create', spec({ MemorySwappiness: 5 }))

  await client.ask(
    `POST /v${version}/services/db/update?version=${await read('Version.Index')}`,
    spec({}),
  )

  expect(await read('Spec.TaskTemplate.Resources.MemorySwappiness')).toBe(left)
})
