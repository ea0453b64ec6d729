/** Tests that the deployment of replicas does not warn of files that the user has left out on purpose. */
import { expect, test } from 'vitest'
import { nameKeptSource } from '../../manager/model/mounts/kept-volumes.ts'
import { emptyServiceSpec } from '../../proto/gen/specs.ts'
import { deployAs, startProduction } from '../../test/production-swarm.ts'

test.each([
  ['redis', 'init: true', false],
  ['redis', 'command: --appendonly yes', true],
  ['redis', 'volumes: ["data:/wrong"]', true],
  ['mongo', 'volumes: ["data:/data/db"]', false],
  ['mongo', 'volumes: ["data:/data/configdb"]', true],
  ['mongo', 'init: true', true],
  ['minio', 'command: server /export, volumes: ["data:/export"]', false],
  ['minio', 'command: server /data, volumes: ["data:/export"]', true],
  ['minio', 'command: server /data --certs-dir /certs, volumes: ["data:/certs"]', true],
])('%s with %s gets a warning: %s', async (image, more, isWarned) => {
  const swarm = await startProduction()
  swarm.cli.backend.images.volumes.set('redis', ['/data'])
  swarm.cli.backend.images.volumes.set('mongo', ['/data/configdb', '/data/db'])
  swarm.cli.backend.images.volumes.set('minio', ['/data'])
  const file = `services: { db: { image: ${image}, ${more}, deploy: { replicas: 2 } } }\nvolumes: { data: }`

  const { code, err } = await deployAs(swarm, file, '--plan shop')

  expect([code, err.includes('a VOLUME of its image')]).toEqual([2, isWarned])
})

test("the expiry of a preview names the volume that an image's VOLUME is about to get", async () => {
  const swarm = await startProduction()
  swarm.cli.backend.images.volumes.set('redis', ['/data'])

  for (const flags of ['--plan', '']) {
    const file = 'services: { db: { image: redis } }'
    const { out, err } = await deployAs(swarm, file, `${flags} --expires 1h pr`.trim())

    expect(out + err).toMatch(/the data in volume pr_db-data-\w{8}-1 is deleted/)
  }
})

test('the plan shows that a renamed service would start without its kept volume', async () => {
  const swarm = await startProduction()
  const source = nameKeptSource(
    { ...emptyServiceSpec, annotations: { name: 'shop_db', labels: new Map() } },
    '/data',
  )
  const kept = `services: { db: { image: redis, volumes: ["data:/data"] } }
volumes: { data: { name: "${source}" } }`
  await deployAs(swarm, kept, 'shop')

  const { err } = await deployAs(swarm, 'services: { kv: { image: redis } }', '--prune --plan shop')

  expect(err).toMatch(/shop_kv would swap volume shop_db-data-.*--accept-loss shop_db-data-/)
})
