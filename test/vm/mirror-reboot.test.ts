/**
 * Mirrors a volume between two Debian 13 servers, and reboots its home. This file is part of the
 * short set, so it needs only one image. The tests build on each other.
 */

import { beforeAll, test } from 'vitest'
import { useServers } from './server.ts'
import { DEBIAN_13 } from './systems.ts'
import {
  changeFiles,
  expectStartOn,
  openSwarm,
  servers,
  tsswarm,
  untilInSync,
} from './volume-swarm.ts'

const bootServer = useServers({ prefix: 'tsvz', number: 117 })

beforeAll(() => openSwarm(bootServer, DEBIAN_13))

test('the volume gets a mirror, and moves to it', async () => {
  await tsswarm('volume update data --mirrors 1 --size 256m')
  await expectStartOn(servers[0])
  await untilInSync()

  await tsswarm('volume move data h2')
  await expectStartOn(servers[1])
  await untilInSync()
})

test('a home that reboots hands over each write, and returns as the mirror', async () => {
  await changeFiles(servers[1], 'dd if=/dev/urandom of=file bs=1M count=1 conv=fsync status=none')

  await servers[1].machine.reboot()

  await expectStartOn(servers[0])
  await untilInSync()
})
