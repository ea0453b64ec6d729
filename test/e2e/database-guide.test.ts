/**
 * Follows docs/run-a-database.md word for word: it saves each file and runs each command of the
 * page. Between the sections, it does only what the text assumes or tells the reader to wait for.
 */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { asJson, asList, type Cluster, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied, untilVolume } from './database.ts'
import { Guide } from './guide.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/run-a-database.md'), 'utf8')
let cluster: Cluster
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(52, { hosts: 3, managers: 3 })
  await loadPostgres(cluster)
  guide = new Guide(GUIDE, cluster, { BACKUPS: join(cluster.state.place.folder, 'backups') })
})

afterAll(() => cluster.close())

async function setOthers(availability: string): Promise<void> {
  for (const name of ['h2', 'h3'])
    await mustTsswarm(cluster.host(1), 'node', 'update', '--availability', availability, name)
}

test('Deploy it', async ({ task }) => {
  await setOthers('pause')
  expect(await guide.follow(task.name)).toMatch(/^shop_data .*\bh1\b.*shop_db/m)
  await setOthers('active')
})

test('Move it', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^ tea$/m)
  expect((await cluster.listContainers(cluster.host(2))).size).toBe(1)
})

test('Add a standby and backups', async ({ task }) => {
  await guide.follow(task.name)
  expect(await untilCopied(cluster, 'shop_data')).toMatch(/^h[13]$/)
})

test('Test the backup', async ({ task }) => {
  const output = await guide.follow(task.name)
  const { Backups } = await untilVolume(cluster, 'shop_data', 'to be known', Boolean)
  const { Mountpoint } = asJson(await cluster.call(cluster.host(3), 'GET', '/volumes/shop_trial'))

  expect(output).toMatch(new RegExp(`^${String(asJson(Backups)['LastID']).slice(0, 8)}`, 'm'))
  expect(readFileSync(join(String(Mountpoint), 'PG_VERSION'), 'utf8')).toMatch(/^\d+\n$/)
})

test('Undo a mistake', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^DROP TABLE$.*^ tea$/ms)
  await untilVolume(cluster, 'shop_data', 'to have one copy', ({ Copies }) => !asList(Copies)[0])
})

test('When the home dies', async ({ task }) => {
  const { id } = await cluster.nodeOf(cluster.host(1), cluster.host(2))
  const standby = await untilCopied(cluster, 'shop_data')
  cluster.cutPower(cluster.host(2))
  await untilVolume(
    cluster,
    'shop_data',
    'to fail over',
    ({ Home }) => asJson(Home)['Node'] === standby,
  )
  await cluster.untilRunningElsewhere(cluster.host(1), 'shop_db', 1, id)

  expect(await guide.follow(task.name)).toMatch(/^ tea$/m)
  expect(guide.unread).toEqual([])
})
