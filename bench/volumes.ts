/**
 * Measures volumes with PostgreSQL on three hosts, while clients record each acknowledged row:
 * - `move`: how long a move of a 1 GB volume stops the database, with and without snapshots
 * - `faults`: the same move, while the leader, the source or the target loses power in each phase
 * - `failover`: how long a failover takes and what it loses, after a power cut and in a partition
 * - `mirrors`: what faults cost PostgreSQL and SQLite on volumes with mirrors
 * - `resync`: how soon a mirror of 20 GB is in sync after its host was off
 * - `crowd`: how long a drain and a power cut stop one and twelve mirrored databases on a host
 * - `checkpoints`: how long a checkpoint of 10 GB delays writes and a deployment, and how long going back takes
 * - `history`: the throughput on a volume with a day's checkpoints, beside one without
 * - `syncs`: the throughput on a volume with a mirror, beside the same one while its syncer is stopped
 * - `pgbench`: the throughput on a volume with a mirror or a standby, beside a plain volume
 *
 * The arguments choose among these cases. It needs root on Linux. Option: `--rounds N`.
 */
import { parseArgs } from 'node:util'
import { usesContainers } from '../deploy/quickstart/cluster.ts'
import { assert, defined } from '../lib/assert.ts'
import { type Cluster, openCluster } from '../test/e2e/cluster.ts'
import { Database, loadPostgres } from '../test/e2e/database.ts'
import { interruptMove, loseHome, PHASES, VICTIMS } from '../test/e2e/database-faults.ts'
import { SQLITE } from '../test/e2e/sqlite.ts'
import { formatTable, printFigures } from './report.ts'
import { checkpoints, history } from './volumes/checkpoints.ts'
import { crowd } from './volumes/crowd.ts'
import { mirrors } from './volumes/mirrors.ts'
import { pgbench, syncs } from './volumes/pgbench.ts'
import { resync } from './volumes/resync.ts'

const CLUSTER = 53
const MUST_STOP_MS = 10_000
const MUST_ANSWER_MS = 60_000
const SNAPSHOTS = { snapshots: true, size: '3g' }
const STANDBY = { size: '3g', standbys: 1, interval: '5s', max_loss: '30s' }
/** With the write-ahead log, this scale of pgbench's tables fills a little more than 1 GB. */
const GIGABYTE_SCALE = '40'

type Case = (cluster: Cluster, rounds: number) => Promise<void>

const CASES: Readonly<Record<string, Case>> = {
  move,
  faults,
  failover,
  mirrors,
  resync,
  crowd,
  pgbench,
  syncs,
  checkpoints,
  history,
}

export async function run(args: readonly string[]): Promise<void> {
  const { values, positionals } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '3' } },
    allowPositionals: true,
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  for (const name of positionals.length > 0 ? positionals : Object.keys(CASES)) {
    const measure = CASES[name]
    if (measure === undefined) throw new Error(`the cases are ${Object.keys(CASES).join(', ')}`)
    const cluster = await openCluster(CLUSTER, { hosts: 3, managers: 3 })
    try {
      await loadPostgres(cluster, SQLITE)
      await measure(cluster, Number(values.rounds))
    } finally {
      cluster.close()
    }
  }
}

async function move(cluster: Cluster, rounds: number): Promise<void> {
  const figures = []
  for (const [at, settings] of [SNAPSHOTS, undefined].entries()) {
    const database = await fill(new Database(cluster, `shop${at}`, 5432 + at), settings)
    const samples = []
    for (let round = 0; round < rounds; round++)
      samples.push(await underWrites(database, () => moveOnce(cluster, database)))
    const name = settings === undefined ? 'plain' : 'with snapshots'
    figures.push({ name, unit: 'ms', samples, ...(settings && { reference: MUST_STOP_MS }) })
    if (settings && Math.max(...samples) > MUST_STOP_MS) process.exitCode = 1
    await database.tsswarm('stack', 'rm', database.stack)
  }
  printFigures('the longest time without an acknowledged row, in a move of 1 GB', figures)
}

async function moveOnce(cluster: Cluster, database: Database): Promise<number> {
  const home = await database.home()
  const target = cluster.hosts[(cluster.hosts.indexOf(home) + 1) % cluster.hosts.length]
  await database.tsswarm('volume', 'move', database.volume, defined(target, 'a host').name)
  await database.untilWritten()
  assert((await database.listLost()).length === 0, 'a move loses no row')
  await database.discardCopies()
  return database.measurePause()
}

async function faults(cluster: Cluster): Promise<void> {
  const database = await fill(new Database(cluster, 'shop', 5432), SNAPSHOTS)
  const rows = [['power cut of', 'phase', 'lost rows', 'tasks', 'result']]
  for (const victim of VICTIMS)
    for (const phase of PHASES)
      await underWrites(database, async () => {
        const error = await interruptMove(cluster, database, { victim, phase })
        const [lost, tasks] = [await database.listLost(), await cluster.listAllContainers()]
        if (lost.length > 0 || tasks.size !== 1) process.exitCode = 1
        rows.push([victim, phase, String(lost.length), String(tasks.size), error || 'moved'])
        await database.discardCopies()
      })
  await database.checkIntegrity()
  process.stdout.write(`${formatTable('interrupted moves of 1 GB', rows, [0, 1, 4])}\n`)
}

async function failover(cluster: Cluster, rounds: number): Promise<void> {
  const database = new Database(cluster, 'shop', 5432)
  await database.deploy(STANDBY)
  for (const cut of ['power', 'network'] as const) {
    const [answers, before, after]: [number[], number[], number[]] = [[], [], []]
    for (let round = 0; round < rounds; round++)
      await underWrites(database, async () => {
        // The worst moment for a cut is just before the next copy arrives.
        const { cutMs, first } = await loseHome(cluster, database, cut, 4_500)
        const lost = (await database.listLost()).map(({ acknowledgedMs }) => acknowledgedMs)
        await database.checkIntegrity()
        answers.push(first.acknowledgedMs - cutMs)
        before.push(cutMs - Math.min(cutMs, ...lost))
        after.push(Math.max(cutMs, ...lost) - cutMs)
        await database.discardCopies()
      })
    printFigures(`the home loses its ${cut}, with a copy every 5 s`, [
      { name: 'the standby answers', unit: 'ms', samples: answers, reference: MUST_ANSWER_MS },
      { name: 'lost writes before the cut', unit: 'ms', samples: before },
      { name: 'lost writes after the cut', unit: 'ms', samples: after },
    ])
    if (Math.max(...answers) > MUST_ANSWER_MS) process.exitCode = 1
  }
}

async function fill(
  database: Database,
  settings: Parameters<Database['deploy']>[0],
): Promise<Database> {
  await database.deploy(settings)
  await database.run('pgbench', '--initialize', '--scale', GIGABYTE_SCALE)
  await database.query('checkpoint')
  const sql = "select pg_database_size('postgres') + sum(size) from pg_ls_waldir()"
  assert(Number(await database.query(sql)) >= 1e9, 'the volume holds 1 GB')
  return database
}

async function underWrites<T>(database: Database, work: () => Promise<T>): Promise<T> {
  database.startWriters()
  try {
    await database.untilWritten()
    const result = await work()
    assert(database.listOverlapping().length === 0, 'two servers never take rows at once')
    return result
  } finally {
    await database.stopWriters()
  }
}
