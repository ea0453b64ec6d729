/** Mirrors a volume between the kernels and QEMUs of Debian 12 and 13. The tests build on each other. */

import { beforeAll, describe, expect, test } from 'vitest'
import { useServers } from './server.ts'
import {
  changeFiles,
  DESTINATION,
  expectStartOn,
  inVolume,
  openSwarm,
  servers,
  starts,
  status,
  tsswarm,
  untilInSync,
} from './volume-swarm.ts'

const bootServer = useServers({ prefix: 'tsvi', number: 76 })

beforeAll(() => openSwarm(bootServer))

test('the volume gets a mirror on Debian 12, although the kernel has no AIO events left', async () => {
  for (const { machine } of servers) await machine.sh('echo 1 >/proc/sys/fs/aio-max-nr')
  await tsswarm('volume update data --mirrors 1 --size 256m')

  await expectStartOn(servers[0])
  await untilInSync()
})

describe.for([
  [0, 320],
  [1, 384],
] as const)('with the home on server %i', ([at, megabytes]) => {
  if (at === 1)
    test('the sides switch', async () => {
      await tsswarm('volume move data h2')
      await expectStartOn(servers[at])
      await untilInSync()
    })

  test('the volume grows and is backed up without a stop', async () => {
    await tsswarm(`volume update data --size ${megabytes}m`)
    await expect.poll(() => status('{{.Size}}')).toContain(`of ${megabytes}MiB`)
    await tsswarm(`volume backup data --to ${DESTINATION}`)
    await untilInSync()

    const script = `fallocate -l ${megabytes - 64}m large && rm large && wc -l <starts`
    expect(await inVolume(servers[at], script)).toBe(`${starts}`)
  })

  // An emulator encrypts less than 1 MB a second. `bench/volumes/mirrors.ts` writes 2 GB over a fast link.
  test('a writer at its memory limit neither stalls nor is killed over a slow link', async () => {
    const link = await inVolume(servers[at], 'cd -P .; readlink ../../link')

    await inVolume(
      servers[at],
      'systemd-run --scope -p MemoryMax=16M dd if=/dev/zero of=large bs=1M count=64 conv=fsync',
    )

    expect(await inVolume(servers[at], 'rm large; cd -P .; readlink ../../link')).toBe(link)
  })
})

test('the mirror takes over with each synced write when its home loses power', async () => {
  await untilInSync()
  await changeFiles(servers[1], 'dd if=/dev/urandom of=file bs=1M count=1 conv=fsync status=none')

  await servers[1].machine.stop()

  await expectStartOn(servers[0])
})
