/**
 * Runs PostgreSQL with its files and its log in two volumes with standbys, and takes its hosts away.
 * `bench/volumes.ts` measures the times, and interrupts a move at every step.
 */
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { asList, type Cluster, openCluster } from './cluster.ts'
import { Database, loadPostgres, untilCopied } from './database.ts'
import { interruptMove, loseHome, type MoveFault } from './database-faults.ts'

/** A busy machine sends copies late, and must not keep the failover from happening. */
const MAX_LOSS_MS = 120_000
let cluster: Cluster
let database: Database

beforeAll(async () => {
  cluster = await openCluster(51, { hosts: 3, managers: 3 })
  await loadPostgres(cluster)
  const settings = { size: '512m', standbys: 1, max_loss: `${MAX_LOSS_MS}ms` }
  database = new Database(cluster, 'shop', 5432, { ...settings, interval: '1m' })
  await database.deploy({ ...settings, interval: '5s' })
})

afterAll(() => cluster.close())
beforeEach(() => database.startWriters())
afterEach(() => database.stopWriters())

test('a deployment without the settings keeps them, and a second replica waits', async () => {
  const { service } = database
  const { Settings } = await database.until('to be known', Boolean)

  await database.deploy()
  const { server } = await database.untilWritten()
  await database.tsswarm('service', 'scale', '--detach', `${service}=2`)
  await expect
    .poll(() => database.tsswarm('service', 'ps', '--no-trunc', service), { timeout: 60_000 })
    .toContain(`holds the files of PostgreSQL, and ${service}.1 is its one writer`)
  await database.tsswarm('service', 'scale', '--detach', `${service}=1`)
  await untilCopied(cluster, database.volume)

  expect(await database.until('to be known', Boolean)).toMatchObject({ Settings })
  expect((await database.untilWritten()).server).toBe(server)
  expect(await database.listLost()).toEqual([])
  expect(database.listOverlapping()).toEqual([])
})

test.for<MoveFault>([
  { victim: 'leader', phase: 'stopping' },
  { victim: 'target', phase: 'finishing' },
])('a move loses nothing if the $victim loses power while $phase', async (fault) => {
  await database.untilWritten()

  await interruptMove(cluster, database, fault)

  expect(await database.listLost()).toEqual([])
  expect(database.listOverlapping()).toEqual([])
  expect((await cluster.listContainers(await database.home())).size).toBe(1)
  expect((await cluster.listAllContainers()).size).toBe(1)
})

test.for(['power', 'network'] as const)(
  'the standby takes over if the home loses its %s',
  async (cut) => {
    // After a checkpoint, the files are useless with an older copy of the log.
    await database.query('checkpoint')
    const copied = await database.untilWritten()

    const { home, standby } = await loseHome(cluster, database, cut)

    expect((await database.home()).name).toBe(standby)
    await database.checkIntegrity()
    const lost = await database.listLost()
    expect(lost.filter((row) => row.acknowledgedMs <= copied.acknowledgedMs)).toEqual([])
    expect(lost.filter((row) => row.server !== copied.server)).toEqual([])
    expect(database.listOverlapping()).toEqual([])
    const { Copies, Outcomes } = await database.until('to be known', Boolean)
    const outcome = asList(Outcomes).at(-1)
    const statedMs = Number(outcome?.['Loss']) / MILLISECOND_NS
    expect(outcome).toMatchObject({ Kind: 'promote', IsBound: true })
    expect(statedMs).toBeGreaterThan(
      (lost.at(-1)?.acknowledgedMs ?? 0) - (lost[0]?.acknowledgedMs ?? 0),
    )
    expect(statedMs).toBeLessThanOrEqual(MAX_LOSS_MS)
    expect(asList(Copies)).toContainEqual(
      expect.objectContaining({ Node: home.name, Reason: 'diverged' }),
    )
    await database.until('to be copied to its former home', ({ Standbys }) =>
      asList(Standbys).some(({ Node, TakenAt }) => Node === home.name && TakenAt),
    )
    await database.discardCopies()
    await untilCopied(cluster, database.volume)
  },
)
