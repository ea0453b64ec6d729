/** Tests disk usage requests (`/system/df`), both for all object types and for individual types. */
import { beforeEach, expect, test } from 'vitest'
import { ApiClient, member } from '../../test/api-client.ts'
import { expectEngineReply } from '../../test/engine-checks.ts'
import { newNodeImage } from '../../test/images.ts'
import { TokenWorld } from '../../test/token-world.ts'

let client: ApiClient

beforeEach(async () => {
  client = new ApiClient()
  const service = { Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'web:1' } } }
  await client.ask('POST /services/create', service)
  const [task] = client.backend.listContainers()
  const own = { chainId: 'sha256:own', sizeBytes: 500 }
  client.backend.images.known = [
    newNodeImage('a', ['docker.io/library/web:1'], {
      layers: [{ chainId: 'sha256:base', sizeBytes: 1_000 }, own],
      users: [{ taskId: task?.id ?? '', isRunning: true }],
    }),
    newNodeImage('b', ['docker.io/library/db:1']),
  ]
  await client.ask('POST /volumes/create', { Name: 'data' })
})

test('reports the sizes of images, containers and volumes', async () => {
  const reply = await client.ask('GET /system/df')

  expectEngineReply('GET /system/df', reply)
  expect(reply.body).toMatchObject({
    LayersSize: 1_500,
    Images: [
      { Size: 1_500, SharedSize: 1_000, Containers: 1 },
      { Size: 1_000, SharedSize: 1_000, Containers: 0 },
    ],
    Containers: [{ SizeRw: 64, SizeRootFs: 1_564, ImageID: `sha256:${'a0'.repeat(32)}` }],
    Volumes: [{ Name: 'data', UsageData: { Size: 4_096, RefCount: 0 } }],
    BuildCache: [],
  })
})

test('counts the reserved size of a volume, its other copies and its checkpoints', async () => {
  client.backend.volumes.stored = [
    { name: 'data', part: '', bytes: 1_000, isOld: false },
    { name: 'data', part: 'old copy 1', bytes: 200, isOld: true },
    { name: 'logs', part: 'mirror', bytes: 30, isOld: false },
  ]

  const reply = await client.ask('GET /system/df')
  const { body } = await client.ask('GET /v1.52/system/df?type=volume')

  expectEngineReply('GET /system/df', reply)
  expect(body).toMatchObject({
    Volumes: [{ Name: 'data' }, { Name: 'data (old copy 1)' }, { Name: 'logs (mirror)' }],
    VolumeUsage: { TotalSize: 1_230, Reclaimable: 1_200 },
  })
})

test('hides that data from a token that may not read volumes', async () => {
  const world = new TokenWorld()
  world.backend.volumes.stored = [{ name: 'logs', part: 'mirror', bytes: 30, isOld: false }]
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'images', Permissions: ['image:read'] })

  const ask = await world.asNew({ Role: 'images' })

  expect((await ask('GET /system/df')).body).toMatchObject({ Volumes: [] })
})

test('reports only the requested types', async () => {
  const { body } = await client.ask('GET /v1.51/system/df?type=volume&type=image')

  expect(Object.keys(Object(body)).sort()).toEqual(['Images', 'LayersSize', 'Volumes'])
  const refused = await client.ask('GET /system/df?type=network')
  expect([refused.status, member(refused.body, 'message')]).toEqual([
    ...[400, 'unknown object type: network'],
  ])
})

test('reports totals from version 1.52 on, and their items on request', async () => {
  const brief = await client.ask('GET /v1.52/system/df')
  const verbose = await client.ask('GET /v1.52/system/df?verbose=1&type=volume')

  const VolumeUsage = { TotalCount: 1, ActiveCount: 0, TotalSize: 4_096, Reclaimable: 4_096 }
  expect(brief.body).toMatchObject({
    ImageUsage: { TotalCount: 2, ActiveCount: 1, TotalSize: 1_500, Reclaimable: 0 },
    ContainerUsage: { TotalCount: 1, TotalSize: 64 },
    VolumeUsage,
    BuildCacheUsage: { TotalCount: 0 },
  })
  expect(verbose.body).toEqual({
    VolumeUsage: { ...VolumeUsage, Items: member(brief.body, 'Volumes') },
  })
})
