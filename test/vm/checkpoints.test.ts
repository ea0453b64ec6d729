/** Makes checkpoints with the kernels and QEMUs of Debian 12 and 13. The tests build on each other. */

import { beforeAll, expect, test } from 'vitest'
import { useServers } from './server.ts'
import {
  expectStartOn,
  inVolume,
  openSwarm,
  servers,
  tsswarm,
  untilInSync,
} from './volume-swarm.ts'

const bootServer = useServers({ prefix: 'tsvk', number: 71 })
const SUM = 'sha1sum <kept'

beforeAll(() => openSwarm(bootServer))

test('the volume gets a mirror and production settings', async () => {
  await tsswarm('volume update data --mirrors 1 --size 256m')
  await expectStartOn(servers[0])
  await tsswarm('swarm update --production --yes --backup-to /srv/backups')
})

test.for([0, 1] as const)('server %i goes back to a write that nobody has synced', async (at) => {
  await untilInSync()
  if (at === 1) await tsswarm('volume move data h2')
  await untilInSync()
  await tsswarm('volume checkpoint data')
  const sum = await inVolume(servers[at], `head -c 2M /dev/urandom >kept; ${SUM}`)
  await tsswarm('volume checkpoint data')
  await inVolume(servers[at], 'rm kept')
  const entries = await tsswarm("volume timeline --no-backups --format '{{.Point}} {{.Text}}' data")
  const point = [...entries.matchAll(/(\S+) on request/g)].at(-1)?.[1]

  const output = await tsswarm(`volume restore data --at ${point} --replace --yes 2>&1`)

  expect(output).toContain('goes back to its checkpoint')
  expect(await inVolume(servers[at], SUM)).toBe(sum)
})
