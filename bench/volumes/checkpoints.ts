/**
 * The cases `checkpoints` and `history` of `../volumes.ts`. The first has 10 GB of data, of which
 * 100 MB change in scattered pages. It needs 60 GB of disk. The second runs pgbench beside a day's
 * number of checkpoints.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { assert } from '../../lib/assert.ts'
import type { Cluster } from '../../test/e2e/cluster.ts'
import { Database, untilCopied } from '../../test/e2e/database.ts'
import { waitFor } from '../../test/e2e/waits.ts'
import { printFigures } from '../report.ts'
import { measure } from './pgbench.ts'

const MUST = { pauseMs: 1_000, delayMs: 3_000, rewindMs: 30_000 }
const FILES = 10
/** The changes are runs of 64 KiB all over the files. */
const CHANGE = `for i in $(seq 1600); do dd if=/dev/urandom of=file$((i % ${FILES})) bs=64k count=1 seek=$((RANDOM % 15000)) conv=notrunc 2>/dev/null; done; sync`
/** Thinning leaves this many after a day. */
const DAY_CHECKPOINTS = 31
/** Each run includes one checkpoint, so checkpoints are ten times as frequent as in production. */
const RUN_SECONDS = 30

export async function checkpoints(cluster: Cluster, rounds: number): Promise<void> {
  const database = await deploy(cluster, 'shop', 5432, { size: '13g' })
  for (let file = 0; file < FILES; file++)
    await runInVolume(database, `dd if=/dev/urandom of=file${file} bs=1M count=954 conv=fsync`)
  await untilOnBoth(database)
  const [pauses, delays, rewinds]: [number[], number[], number[]] = [[], [], []]
  database.startWriters()
  for (let round = 0; round < rounds; round++) {
    await runInVolume(database, CHANGE)
    await database.untilWritten()
    const beganMs = performance.now()
    delays.push(await timeDeployment(cluster, database, round))
    await database.untilWritten()
    pauses.push(database.measurePause(beganMs))
    await runInVolume(database, CHANGE)
    const askedMs = performance.now()
    await database.tsswarm('stack', 'rollback', '--with-data', '--yes', database.stack)
    await database.untilWritten()
    rewinds.push(performance.now() - askedMs)
    await untilOnBoth(database)
  }
  await database.stopWriters()
  await database.checkIntegrity()
  const figures = [
    { name: 'longest pause of writes', samples: pauses, reference: MUST.pauseMs },
    { name: 'delay of a deployment', samples: delays, reference: MUST.delayMs },
    { name: 'going back, until the next row', samples: rewinds, reference: MUST.rewindMs },
  ].map((each) => ({ ...each, unit: 'ms' }))
  printFigures('checkpoints of 10 GB, of which 100 MB have changed', figures)
  if (figures.some(({ samples, reference }) => Math.max(...samples) > reference))
    process.exitCode = 1
}

export async function history(cluster: Cluster, rounds: number): Promise<void> {
  const without = await deploy(cluster, 'plain', 5433, { size: '3g', checkpoints: false })
  const kept = await deploy(cluster, 'shop', 5432, { size: '3g' })
  for (const database of [without, kept])
    await database.run('pgbench', '--initialize', '--scale', '10')
  for (let made = 0; made < DAY_CHECKPOINTS; made++) {
    await kept.run('pgbench', '--transactions', '200')
    await kept.tsswarm('stack', 'checkpoint', kept.stack)
  }
  const ratios: number[] = []
  for (let round = 0; round < rounds; round++) {
    const peer = await measure(without, '4', RUN_SECONDS)
    const taking = delay(RUN_SECONDS * 500).then(() =>
      kept.tsswarm('stack', 'checkpoint', kept.stack),
    )
    ratios.push((await measure(kept, '4', RUN_SECONDS)) / peer)
    await taking
  }
  printFigures(`pgbench with 4 clients, and one checkpoint in ${RUN_SECONDS} s`, [
    { name: 'beside a mirror without checkpoints', unit: '×', samples: ratios },
  ])
}

async function deploy(
  cluster: Cluster,
  stack: string,
  port: number,
  settings: object,
): Promise<Database> {
  const database = new Database(cluster, stack, port)
  const backups = `${cluster.state.place.folder}/backups`
  await database.tsswarm('swarm', 'update', '--production', '--yes', '--backup-to', backups)
  await database.deploy({ ...settings, backup: false })
  await untilCopied(cluster, database.volume)
  return database
}

/** Adds a service to the stack. Returns how long its task has waited for the checkpoint. */
async function timeDeployment(
  cluster: Cluster,
  { stack }: Database,
  round: number,
): Promise<number> {
  const host = cluster.host(1)
  const Name = `${stack}_app${round}`
  const Labels = { 'com.docker.stack.namespace': stack }
  const TaskTemplate = { ContainerSpec: { Image: 'postgres:17', Command: ['true'] } }
  const beganMs = performance.now()
  await cluster.call(host, 'POST', '/services/create', {
    Name,
    Labels,
    TaskTemplate,
    Mode: { ReplicatedJob: {} },
  })
  const isWaiting = async (): Promise<boolean> =>
    JSON.stringify(await cluster.call(host, 'GET', `/services/${Name}`)).includes('a checkpoint')
  assert(await isWaiting(), 'the service waits for a checkpoint')
  while (await isWaiting()) await delay(20)
  return performance.now() - beganMs
}

/** The command waits for a long copy to the mirror only when it has nothing more to fetch. */
async function untilOnBoth(database: Database): Promise<void> {
  await waitFor('a quick checkpoint', 900_000, async () => {
    const beganMs = performance.now()
    const made = await database
      .tsswarm('stack', 'checkpoint', database.stack)
      .catch(() => undefined)
    return performance.now() - beganMs < 5_000 ? made : undefined
  })
}

async function runInVolume(database: Database, script: string): Promise<void> {
  // The program must read its input, or the statement fails.
  await database.query(`copy (select 1) to program 'read row; ${script}'`)
}
