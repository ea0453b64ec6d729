/** Runs PostgreSQL and SQLite with mirrors on three hosts. The tests build on each other. */

import { afterAll, beforeAll, expect, test } from 'vitest'
import { tsswarm } from '../../deploy/quickstart/cluster.ts'
import { findProcesses, kill } from '../../deploy/quickstart/processes.ts'
import { MIB } from '../../lib/amount.ts'
import { defined } from '../../lib/assert.ts'
import { readText } from '../../lib/io/read-text.ts'
import { asJson, openCluster } from './cluster.ts'
import { loadPostgres, untilVolume } from './database.ts'
import { MirrorSite, SITE_FAULTS } from './mirror-faults.ts'
import { SQLITE } from './sqlite.ts'

let site: MirrorSite

beforeAll(async () => {
  site = new MirrorSite(await openCluster(55, { hosts: 3, managers: 3 }))
  await loadPostgres(site.cluster, SQLITE)
  await site.open()
})

afterAll(() => site.close().finally(() => site.cluster.close()))

test.each(['power cut of both', 'home cut off', 'killed front'])(
  'no row is lost, and the mirror takes over: %s',
  async (name) => {
    const { mirror } = await site.untilProtected()

    await site.suffer(defined(SITE_FAULTS[name], 'the fault exists'))

    expect(await site.database.home()).toBe(mirror)
  },
)

test('the database runs on without daemons and keepers', async () => {
  const { cluster, database } = site
  const { server } = await database.untilWritten()

  for (const host of cluster.hosts) await cluster.end(host, 'SIGTERM')
  const pids = findProcesses(cluster.hosts.map(({ stateDirectory }) => stateDirectory))
  const keepers = pids.filter((pid) =>
    /^[^\0]*node\0.*keeper/s.test(readText(`/proc/${pid}/cmdline`)),
  )
  for (const pid of keepers) kill(pid)
  await database.untilWritten()
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  await site.untilProtected()

  expect(keepers).toHaveLength(3)
  expect((await database.untilWritten()).server).toBe(server)
})

test('no task starts on a mirror that lacks writes, and the commands name the choices', async () => {
  const { cluster, database } = site
  const { home, mirror, third } = await site.untilProtected()
  const ask = async (...args: readonly string[]): Promise<string> =>
    (await tsswarm(third, args)).stdout
  const slow = { timeout: 120_000, interval: 1_000 }

  site.cutPower(mirror)
  await database.query('create table missed as select generate_series(1, 500000)')
  await expect.poll(() => ask('doctor'), slow).toContain('has only one complete copy')
  site.cutPower(home)
  await site.restorePower(mirror)

  await expect
    .poll(() => ask('service', 'ps', '--no-trunc', 'shop_db'), slow)
    .toMatch(/does not fail over.*is not complete: start that node, or /)
  expect(await cluster.listAllContainers([mirror, third])).toEqual(new Map())
  await site.restorePower(home)
  await site.untilProtected()
  expect(await database.listLost()).toEqual([])
})

test('no row is lost if the new home dies right after a switch of sides', async () => {
  const { home } = await site.untilProtected()

  await site.suffer(defined(SITE_FAULTS['power cut after a switch'], 'the fault exists'))

  expect(await site.database.home()).toBe(home)
})

test('a move to the mirror copies nothing, and the volume grows', async () => {
  const { database } = site
  const { mirror } = await site.untilProtected()

  const moved = JSON.parse(
    await database.tsswarm('volume', 'move', '--json', 'shop_data', mirror.name),
  )
  await database.tsswarm('volume', 'update', 'lite', '--size', '300m')
  await untilVolume(
    site.cluster,
    'lite',
    'to grow',
    ({ Usage }) => asJson(Usage)['CapacityBytes'] === 300 * MIB,
  )
  await site.untilProtected()

  expect(moved).toMatchObject({ UsesMirror: true, Bytes: 0 })
  expect([await database.listLost(), await site.sqlite.listLost()]).toEqual([[], []])
})

test('no row is lost if the home dies as soon as the volume has grown', async () => {
  const { cluster, database } = site

  await site.suffer(async (_site, { home, mirror, third }) => {
    await database.tsswarm('volume', 'update', 'shop_data', '--size', '900m')
    await untilVolume(
      cluster,
      'shop_data',
      'to grow',
      ({ Usage }) => asJson(Usage)['CapacityBytes'] === 900 * MIB,
    )
    site.cutPower(home)
    // After a growth by a copy, the mirror may still catch up. It does not take over by itself then.
    const promote = async (): Promise<string> => {
      const status = ['volume', 'status', '--format', '{{.Home}}', 'shop_data']
      const name = (await tsswarm(third, status)).stdout.trim()
      if (name === home.name) await tsswarm(third, ['volume', 'promote', '--yes', 'shop_data'])
      return name
    }
    await expect.poll(promote, { timeout: 120_000, interval: 2_000 }).toBe(mirror.name)
    return () => site.restorePower(home)
  })

  expect(await database.listLost()).toEqual([])
})
