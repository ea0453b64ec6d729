/** The cases `pgbench` and `syncs` of `../volumes.ts`. The clients connect to the home of each database. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { findProcesses, kill } from '../../deploy/quickstart/processes.ts'
import { defined } from '../../lib/assert.ts'
import { readText } from '../../lib/io/read-text.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import type { Cluster } from '../../test/e2e/cluster.ts'
import { Database, untilCopied } from '../../test/e2e/database.ts'
import { ip } from '../../test/e2e/namespaces.ts'
import { postgresProgram } from '../../test/e2e/postgres-image.ts'
import { layCable } from '../../test/vm/nat.ts'
import { printFigures } from '../report.ts'

const KINDS = {
  plain: undefined,
  'with a standby': { size: '3g', standbys: 1, interval: '5s', max_loss: '30s' },
  'with snapshots only': { size: '3g', snapshots: true },
  'with a mirror': { size: '3g', mirrors: 1 },
}
const ROUND_TRIP_MS = 0.5

/** Returns the transactions per second. */
type Side = (clients: string) => Promise<number>

export async function pgbench(cluster: Cluster, rounds: number): Promise<void> {
  const sides = new Map<string, Side>()
  for (const [at, [name, settings]] of Object.entries(KINDS).entries()) {
    const database = new Database(cluster, `shop${at}`, 5432 + at)
    await database.deploy(settings)
    await database.run('pgbench', '--initialize', '--scale', '10')
    await database.query('checkpoint')
    const isCopied = settings !== undefined && !('snapshots' in settings)
    const other = isCopied ? await untilCopied(cluster, database.volume) : ''
    sides.set(name, async (clients) => {
      const rate = await measure(database, clients)
      // The copy of what this side has written must not slow down the next one.
      if (isCopied) await untilCopied(cluster, database.volume)
      return rate
    })
    if (settings === KINDS['with a mirror'])
      sides.set(`${name} ${ROUND_TRIP_MS} ms away`, (clients) =>
        withDelay(cluster, other, () => measure(database, clients)),
      )
  }
  for (const clients of ['4', '16']) await compare(sides, clients, rounds)
}

export async function syncs(cluster: Cluster, rounds: number): Promise<void> {
  const database = new Database(cluster, 'shop', 5432)
  await database.deploy(KINDS['with a mirror'])
  await database.run('pgbench', '--initialize', '--scale', '10')
  await untilCopied(cluster, database.volume)
  const { runDirectory } = openHostPaths((await database.home()).stateDirectory)
  const isSyncer = (pid: number): boolean =>
    readText(`/proc/${pid}/cmdline`).includes('sync-worker')
  const syncer = defined(findProcesses([runDirectory]).find(isSyncer), 'the home has a syncer')
  const newSide =
    (signal: NodeJS.Signals): Side =>
    async (clients) => {
      // Neither side gets the other's dirty pages.
      await database.query('checkpoint')
      kill(syncer, signal)
      return measure(database, clients).finally(() => kill(syncer, 'SIGCONT'))
    }
  const sides = new Map([
    ['without syncs', newSide('SIGSTOP')],
    ['with syncs', newSide('SIGCONT')],
  ])
  await compare(sides, '4', rounds)
}

/** The first side is the peer. */
async function compare(
  sides: ReadonlyMap<string, Side>,
  clients: string,
  rounds: number,
): Promise<void> {
  const figures = [...sides].map(([name, side]) => ({
    name,
    side,
    unit: 'per s',
    samples: [] as number[],
  }))
  for (let round = 0; round < rounds; round++)
    for (const { side, samples } of figures) samples.push(await side(clients))
  const plain = figures[0]?.samples ?? []
  const ratios = figures.slice(1).map(({ name, samples }) => ({
    name: `${name}, beside ${figures[0]?.name}`,
    unit: '×',
    samples: samples.map((each, round) => each / (plain[round] ?? Number.NaN)),
  }))
  printFigures(`transactions of pgbench with ${clients} clients`, [...figures, ...ratios])
}

export async function measure(database: Database, clients: string, seconds = 15): Promise<number> {
  const words = [
    '--client',
    clients,
    '--time',
    String(seconds),
    database.url([await database.home()]),
  ]
  const { stdout } = await promisify(execFile)(postgresProgram('pgbench'), words)
  return Number(/^tps = (\S+)/m.exec(stdout)?.[1])
}

/** Puts a slow cable between one host and the others while `work` runs. */
async function withDelay<T>(cluster: Cluster, host: string, work: () => Promise<T>): Promise<T> {
  const lan = netnsOf(cluster.state.place.net, 'net')
  const link = (words: string): string => ip('-n', lan, 'link', ...words.split(' '))
  const cable = await layCable(lan, 'near', ROUND_TRIP_MS / 2)
  try {
    link('add far up type bridge')
    link('set near master br0 up')
    link('set wan master far up')
    link(`set ${host} master far`)
    return await work()
  } finally {
    link(`set ${host} master br0`)
    link('delete far')
    cable.kill()
  }
}
