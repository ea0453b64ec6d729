/**
 * Causes the faults of `../e2e/mirror-faults.ts` with Debian 13's kernel and QEMU, while a task syncs
 * one row after the other. Each fault hits the worker, so that the only manager stays.
 */

import { beforeAll, describe, expect, test } from 'vitest'
import { useServers } from './server.ts'
import { DEBIAN_13 } from './systems.ts'
import { inVolume, openSwarm, servers, status, tsswarm, untilInSync } from './volume-swarm.ts'

const bootServer = useServers({ prefix: 'tsvf', number: 81 })

/** A row counts as acknowledged once it is in the host's own file. */
const WRITER = `while n=$((n + 1)); do
  echo $HOSTNAME.$n | dd of=/data/rows oflag=append conv=notrunc,fsync status=none
  echo $HOSTNAME.$n | dd of=/host/rows oflag=append conv=notrunc,fsync status=none
  sleep 0.5
done`
const IMAGES = '/var/lib/tsswarm/volumes/blocks/*/*/image'
const FILLER = '/var/lib/tsswarm/filler'
const FILL = `fallocate -l $(($(stat -f -c '%f * %S' /) - 33554432)) ${FILLER}`

/** Two scripts: `ends` runs once the rows go on. Without `causes`, the machine loses power. */
type Fault = { readonly causes?: string; readonly ends?: string }

const POWER_CUT: Fault = {}
const CUT_OFF: Fault = {
  causes: `nft 'table ip apart { chain in { type filter hook prerouting priority -400; iif eth0 drop; }; }'`,
  ends: 'nft delete table ip apart',
}
const REFUSED_WRITES: Fault = { causes: `chattr +i ${IMAGES}`, ends: `chattr -i ${IMAGES}` }

const FAULTS: readonly (readonly [string, ofHome: Fault, ofMirror: Fault])[] = [
  ['a killed storage daemon', signal('KILL', 'front'), signal('KILL', 'server')],
  ['a storage daemon that hangs', signal('STOP', 'back'), signal('STOP', 'server')],
  ['write errors', REFUSED_WRITES, REFUSED_WRITES],
  ['a partition', CUT_OFF, CUT_OFF],
  ['a nearly full disk', onFullDisk(signal('KILL', 'front')), onFullDisk(signal('KILL', 'server'))],
  ['a power cut', POWER_CUT, POWER_CUT],
]

function signal(name: string, kind: string): Fault {
  return { causes: `kill -${name} $(cat $(find /run/tsswarm* -path '*/blocks/*/${kind}*.pid'))` }
}

function onFullDisk({ causes }: Fault): Fault {
  return { causes: `${FILL}; ${causes}`, ends: `rm ${FILLER}` }
}

async function listAcknowledged(at: 0 | 1): Promise<readonly string[]> {
  return (await servers[at].machine.sh('cat /srv/rows')).match(/\S+/g) ?? []
}

/** A row that is under way at a fault may still end, so this waits for several. */
async function untilWritten(at: 0 | 1): Promise<void> {
  const { length } = await listAcknowledged(at)
  await expect.poll(async () => (await listAcknowledged(at)).length).toBeGreaterThan(length + 3)
}

/** Afterwards, the manager is the home. */
async function suffer(fault: Fault): Promise<void> {
  const { machine } = servers[1]
  await (fault.causes === undefined ? machine.reset() : machine.sh(fault.causes))
  await untilWritten(0)
  await expect.poll(() => status('{{.Home}}')).toBe('h1')
  if (fault.ends !== undefined) await machine.sh(fault.ends)
  await untilInSync()

  const acknowledged = [...(await listAcknowledged(0)), ...(await listAcknowledged(1))]
  const stored = new Set((await inVolume(servers[0], 'cat rows')).split('\n'))
  expect(acknowledged.filter((row) => !stored.has(row))).toEqual([])
}

beforeAll(async () => {
  await openSwarm(bootServer, DEBIAN_13)
  for (const { machine } of servers) await machine.sh('touch /srv/rows')
  await tsswarm('service rm writer')
  await tsswarm(`service create --name rows --mount source=data,target=/data --stop-signal KILL \
    --mount source=host,target=/host,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/srv --env HOSTNAME={{.Task.ID}} nginx:1 sh -ec '${WRITER}'`)
  await tsswarm('volume update data --mirrors 1 --size 256m')
})

describe.for(FAULTS)('%s loses no row', ([, ofHome, ofMirror]) => {
  test('at the home', async () => {
    await untilInSync()
    await tsswarm('volume move data h2')
    await untilWritten(1)
    await untilInSync()

    await suffer(ofHome)
  })

  test('at the mirror', () => suffer(ofMirror))
})
