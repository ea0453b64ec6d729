/**
 * The case `resync` of `../volumes.ts`. A volume has 20 GB of data, and 100 MB change while the
 * mirror's host is off. The time runs from the start of that host's daemon. It needs 45 GB of disk.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { defined } from '../../lib/assert.ts'
import type { Cluster } from '../../test/e2e/cluster.ts'
import { Database, untilCopied } from '../../test/e2e/database.ts'
import { printFigures } from '../report.ts'

const MUST_SYNC_MS = 10_000
const FILES = 20
/** Without this pause, the blocks since the last resync point would count as changed too. */
const QUIET_MS = 20_000

export async function resync(cluster: Cluster, rounds: number): Promise<void> {
  const database = new Database(cluster, 'shop', 5432)
  await database.deploy({ mirrors: 1, size: '22g' })
  await untilCopied(cluster, database.volume)
  for (let file = 0; file < FILES; file++) await write(database, `file${file}`, 954)
  const samples = []
  for (let round = 0; round < rounds; round++) {
    const name = await untilCopied(cluster, database.volume)
    const mirror = defined(
      cluster.hosts.find((host) => host.name === name),
      'the mirror is a host',
    )
    await delay(QUIET_MS)
    await cluster.end(mirror, 'SIGTERM')
    cluster.cutPower(mirror)
    await write(database, `file${round % FILES}`, 100)
    const beganMs = performance.now()
    await cluster.start(mirror)
    await untilCopied(cluster, database.volume)
    samples.push(performance.now() - beganMs)
  }
  printFigures('a mirror of 20 GB, of which 100 MB have changed', [
    { name: 'in sync again', unit: 'ms', samples, reference: MUST_SYNC_MS },
  ])
  if (Math.max(...samples) > MUST_SYNC_MS) process.exitCode = 1
}

async function write(database: Database, file: string, mebibytes: number): Promise<void> {
  // The program must read its input, or the statement fails.
  await database.query(
    `copy (select 1) to program 'read row; dd if=/dev/urandom of=${file} bs=1M count=${mebibytes} conv=notrunc,fsync'`,
  )
}
