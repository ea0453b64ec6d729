/**
 * Follows docs/run-a-database.md word for word: it saves each file and runs each command of the
 * page. Between the sections, it does what the text assumes or tells the reader to wait for. The
 * tests in lowercase are the mistakes of a careless reader.
 */

import { readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { tsswarm } from '../../deploy/quickstart/cluster.ts'
import { asJson, type Cluster, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied, untilVolume } from './database.ts'
import { Guide } from './guide.ts'

const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/run-a-database.md'), 'utf8')
const SLOW = { timeout: 120_000, interval: 500 }
let cluster: Cluster
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(52, { hosts: 3, managers: 1 })
  await loadPostgres(cluster)
  const backups = join(cluster.state.place.folder, 'backups')
  await run('swarm', 'update', '--production', '--yes', '--backup-to', backups)
  guide = new Guide(GUIDE, cluster, {})
})

afterAll(() => cluster.close())

async function run(...args: readonly string[]): Promise<string> {
  const env = { TSSWARM_BACKUP_PASSWORD: 'the password of the swarm' }
  const { exitCode, stdout, stderr } = await tsswarm(cluster.host(1), args, env)
  expect(exitCode, stdout + stderr).toBe(0)
  return stdout + stderr
}

function query(sql: string): Promise<string> {
  return run('task', 'exec', 'shop_db.1', 'psql', '-U', 'postgres', '-Atc', sql)
}

test('Deploy it', async ({ task }) => {
  await run('node', 'update', '--availability', 'pause', 'h1')
  expect(await guide.follow(task.name)).toMatch(/^SELECT 1$/m)
  if ((await untilCopied(cluster, 'shop_data')) === 'h3')
    await run('volume', 'move', 'shop_data', 'h3')

  expect(await untilCopied(cluster, 'shop_data')).toBe('h2')
  await untilVolume(
    cluster,
    'shop_data',
    'to be backed up',
    ({ Backups }) => asJson(Backups)['LastID'],
  )
})

test('Connect to it', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^ tea$/m)
})

test('Move it', async ({ task }) => {
  expect(await guide.follow(task.name)).toMatch(/^ tea$/m)
  expect((await cluster.listContainers(cluster.host(2))).size).toBe(1)
  expect(await untilCopied(cluster, 'shop_data')).toBe('h3')
  expect(await run('volume', 'status', 'shop_data')).toMatch(
    /If the home dies now: .*at most \d+s of unsynced writes/,
  )
})

test('the home does not leave the swarm without a drain', async () => {
  const { exitCode, stderr } = await tsswarm(cluster.host(2), ['leave'])

  expect([exitCode, stderr]).toEqual([1, expect.stringContaining('shop_data lives on this node')])
})

test('Test the backup', async ({ task }) => {
  const output = await guide.follow(task.name)
  const { Backups } = await untilVolume(cluster, 'shop_data', 'to be known', Boolean)
  const { Mountpoint } = asJson(await cluster.call(cluster.host(3), 'GET', '/volumes/shop_trial'))

  expect(output).toMatch(new RegExp(`^${String(asJson(Backups)['LastID']).slice(0, 8)}`, 'm'))
  expect(readFileSync(join(String(Mountpoint), 'PG_VERSION'), 'utf8')).toMatch(/^\d+\n$/)
})

test('When the home dies', async ({ task }) => {
  const { id } = await cluster.nodeOf(cluster.host(1), cluster.host(2))
  await query("insert into orders values ('milk')")
  const standby = await untilCopied(cluster, 'shop_data')
  await run('volume', 'backup', 'shop_data')
  await run('backup', 'create', join(guide.folder, 'swarm.backup'))
  cluster.cutPower(cluster.host(2))
  await untilVolume(
    cluster,
    'shop_data',
    'to fail over',
    ({ Home }) => asJson(Home)['Node'] === standby,
  )
  await cluster.untilRunningElsewhere(cluster.host(1), 'shop_db', 1, id)

  expect(await guide.follow(task.name)).toMatch(/^ milk$.*lost at most \d+s of unsynced writes/ms)
})

test('a restore of the swarm from before the failover keeps the newer rows', async () => {
  const host = cluster.host(1)
  await query("insert into orders values ('cake')")
  await cluster.end(host, 'SIGKILL')
  for (const name of ['raft', 'identity'])
    renameSync(join(host.stateDirectory, name), join(host.stateDirectory, `${name}.damaged`))
  await cluster.start(host)

  const survivors = ['--survivor', 'h1', '--survivor', 'h3']
  await run('backup', 'restore', join(guide.folder, 'swarm.backup'), ...survivors, '--yes')

  // Already the first answer must have all rows.
  expect(await vi.waitFor(() => query('select * from orders'), SLOW)).toBe('tea\nmilk\ncake\n')
  expect(await run('volume', 'status', 'shop_data')).toContain('a newer copy was found')
})

test('When a standby is better', async ({ task }) => {
  await guide.follow(task.name)
  await run('node', 'update', '--availability', 'active', 'h1')
  await run('node', 'update', '--availability', 'drain', 'h2')

  expect(await untilCopied(cluster, 'shop_data')).toBe('h1')
  expect(guide.unread).toEqual([])
})

test('a restore over a dead home keeps the standby, which has the rows since the backup', async () => {
  await run('volume', 'update', 'shop_data', '--max-loss', '0')

  cluster.cutPower(cluster.host(3))
  await untilVolume(cluster, 'shop_data', 'to miss its home', ({ State }) => State === 'home-down')

  const output = await run('volume', 'restore', 'shop_data', '--replace')
  expect(await query('select * from orders')).toBe('tea\nmilk\n')
  const status = await run('volume', 'status', 'shop_data')
  const [, copy = ''] = /copy (\d+) on h1: kept from a standby/.exec(status) ?? []
  await run('volume', 'adopt', '--yes', 'shop_data', 'h1', '--copy', copy)

  expect(output).toMatch(/the standby on h1 may have newer data.*kept aside/)
  expect(await query('select * from orders')).toBe('tea\nmilk\ncake\n')
})
