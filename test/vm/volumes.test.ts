/**
 * Moves, copies and restores a volume between a Debian 12 and a Debian 13 server, with their own
 * kernels and programs. The tests build on each other.
 */

import { beforeAll, expect, test } from 'vitest'
import { useServers } from './server.ts'
import {
  DESTINATION,
  expectStartOn,
  files,
  inVolume,
  LIST,
  openSwarm,
  servers,
  status,
  tsswarm,
} from './volume-swarm.ts'

const bootServer = useServers({ prefix: 'tsvv', number: 69 })

beforeAll(() => openSwarm(bootServer))

async function untilCopied(): Promise<void> {
  const read = async (): Promise<string> =>
    /"TakenAt": ?"(.*?)"/.exec(await tsswarm('volume status --json data'))?.[1] ?? ''
  // The first copy that arrives may have begun before this call.
  for (let count = 0; count < 2; count++) {
    const before = await read()
    await expect.poll(async () => (await read()) > before).toBe(true)
  }
}

test('a plain volume moves from Debian 13 to Debian 12', async () => {
  await tsswarm('volume move data h2')

  await expectStartOn(servers[1])
  expect(await inVolume(servers[1], 'stat -c %b sparse')).toBe('0')
})

test('Debian 12 gives the volume snapshots, and Debian 13 becomes its standby', async () => {
  await tsswarm('volume update data --standbys 1 --interval 5s --size 256m')

  await expectStartOn(servers[1])
  expect(await inVolume(servers[1], 'stat -f -c %T .')).toBe('btrfs')
  await untilCopied()
})

test('Debian 13 takes over from its copy, and the volume moves back', async () => {
  await tsswarm('volume promote data --force --yes')
  await expectStartOn(servers[0])
  await untilCopied()

  await tsswarm('volume move data h2')
  await expectStartOn(servers[1])
})

test('a home that reboots hands the volume over, and takes it back afterwards', async () => {
  await servers[1].machine.reboot()
  await expectStartOn(servers[0])
  await untilCopied()

  await tsswarm('volume move data h2')
  await expectStartOn(servers[1])
})

test('a volume that cannot leave is there after its home has rebooted', async () => {
  await tsswarm('node update --availability pause h1')
  await servers[1].machine.reboot()
  await tsswarm('node update --availability active h1')

  await expectStartOn(servers[1])
  await expect.poll(() => status('{{.State}}')).toBe('ready')
})

test.for([1, 0] as const)('server %i restores its own backup', async (at) => {
  const { name } = servers[at]
  if (at === 0) await tsswarm('volume promote data --yes')

  await tsswarm(`volume backup data --to ${DESTINATION}`)
  await tsswarm(`volume restore data --as ${name} --node ${name} --from ${DESTINATION}`)

  await expect.poll(() => inVolume(servers[at], LIST, name)).toBe(files)
})
