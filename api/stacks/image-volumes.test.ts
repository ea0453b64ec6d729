/** Tests that the deployment of replicas does not warn of files that the user has left out on purpose. */
import { expect, test } from 'vitest'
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
