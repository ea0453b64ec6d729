/**
 * The case `crowd` of `../volumes.ts`. It gathers mirrored databases on one host, and then drains
 * that host or cuts its power. Each database has one client on another host.
 */
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { assert, defined } from '../../lib/assert.ts'
import type { Cluster } from '../../test/e2e/cluster.ts'
import { Database, untilCopied } from '../../test/e2e/database.ts'
import { printFigures } from '../report.ts'

const SIZES = [
  { count: 1, drainMs: 3_000, cutMs: 15_000 },
  { count: 12, drainMs: 10_000, cutMs: 20_000 },
] as const

type Fault = (home: Host) => Promise<() => Promise<unknown>>

export async function crowd(cluster: Cluster, rounds: number): Promise<void> {
  const databases: Database[] = []
  for (const { count, drainMs, cutMs } of SIZES) {
    while (databases.length < count) {
      const database = new Database(cluster, `shop${databases.length}`, 5432 + databases.length)
      await database.deploy({ mirrors: 1, size: '256m' })
      databases.push(database)
    }
    const [drains, cuts]: [number[], number[]] = [[], []]
    for (let round = 0; round < rounds; round++) {
      drains.push(await suffer(cluster, databases, (home) => drain(databases, home)))
      cuts.push(await suffer(cluster, databases, async (home) => cutPower(cluster, home)))
    }
    printFigures(`the longest time without a row, with ${count} on one host`, [
      { name: 'drain', unit: 'ms', samples: drains, reference: drainMs },
      { name: 'power cut', unit: 'ms', samples: cuts, reference: cutMs },
    ])
    if (Math.max(...drains) > drainMs || Math.max(...cuts) > cutMs) process.exitCode = 1
  }
}

async function drain(databases: readonly Database[], { name }: Host): ReturnType<Fault> {
  const first = defined(databases[0], 'there is a database')
  await first.tsswarm('node', 'update', '--availability', 'drain', name)
  return () => first.tsswarm('node', 'update', '--availability', 'active', name)
}

function cutPower(cluster: Cluster, home: Host): Awaited<ReturnType<Fault>> {
  cluster.cutPower(home)
  return () => cluster.start(home)
}

/** Returns the longest pause of any database. Throws if a row is lost. */
async function suffer(
  cluster: Cluster,
  databases: readonly Database[],
  fault: Fault,
): Promise<number> {
  const leader = await cluster.leader()
  const home = defined(
    cluster.hosts.find((host) => host !== leader),
    'there are three hosts',
  )
  await gather(cluster, databases, home)
  for (const database of databases) database.startWriters([leader])
  try {
    const before = await Promise.all(databases.map((database) => database.untilWritten()))
    const beganMs = performance.now()
    const end = await fault(home)
    await Promise.all(databases.map((database, at) => database.untilWritten(before[at]?.server)))
    const pauseMs = Math.max(...databases.map((database) => database.measurePause(beganMs)))
    await end()
    await cluster.untilReady(home, cluster.hosts.length)
    for (const database of databases)
      assert((await database.listLost()).length === 0, 'no row is lost')
    return pauseMs
  } finally {
    await Promise.all(databases.map((database) => database.stopWriters()))
  }
}

async function gather(cluster: Cluster, databases: readonly Database[], home: Host): Promise<void> {
  for (const database of databases) {
    await untilCopied(cluster, database.volume)
    if ((await database.home()) !== home)
      await database.tsswarm('volume', 'move', database.volume, home.name)
  }
  for (const database of databases) await untilCopied(cluster, database.volume)
}
