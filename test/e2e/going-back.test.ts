/**
 * A migration drops a table in PostgreSQL, MariaDB and SQLite and deletes the uploads, while a client
 * writes. The databases live on several hosts. The tests build on each other.
 */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, isRunning, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { defined } from '../../lib/assert.ts'
import type { TimelineJson } from '../../rules/api/timeline.ts'
import { asJson, BRIEF_WATCH, type Cluster, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied, untilVolume } from './database.ts'
import { POSTGRES_DATA, POSTGRES_IMAGE } from './postgres-image.ts'
import { SQLITE } from './sqlite.ts'
import { waitFor } from './waits.ts'

const LONG = { timeout: 300_000 }
const SLOW = { timeout: 120_000, interval: 200 }
const VOLUMES = ['shop_pg', 'shop_maria', 'shop_lite', 'shop_uploads']
/** Runs one statement in all three databases, and prints a line for each. */
const SQL = `sql() {
  psql -h pg -U postgres -qAtXc "$1" | xargs echo &&
  mariadb --no-defaults -h maria -Nse "create database if not exists shop; use shop; $1" | xargs echo &&
  sqlite3 -cmd '.timeout 3000' /lite/db "$1" | xargs echo
}
set -eo pipefail; export PGPASSWORD=test PGCONNECT_TIMEOUT=2`
/** The application never syncs an upload. */
const APP = `${SQL}
read word || exit
if [ $word = list ]; then sql 'select id from orders'; ls /uploads | xargs echo
else echo $word >/uploads/$word; sql "insert into orders values ($word)" >/dev/null; fi
echo done`
const MARIADB =
  '/usr/sbin/mariadbd --no-defaults --user=root --datadir=/db --socket=/tmp/s --skip-grant-tables --innodb-log-file-size=8m --innodb-buffer-pool-size=32m'
const TABLE = 'create table if not exists orders (id int)'

let cluster: Cluster
let isWriting = true
let writer: Promise<void>
const rows: { readonly id: string; readonly sentMs: number; readonly acknowledgedMs: number }[] = []

const anyHost = (): Host => defined(cluster.hosts.find(isRunning), 'a host is up')
const run = (line: string): Promise<string> => mustTsswarm(anyHost(), ...line.split(' '))

async function deploy(version: number, migration: string): Promise<void> {
  const quick = { ...BRIEF_WATCH, restart_policy: { delay: '1s' } }
  const common = { image: POSTGRES_IMAGE, stop_grace_period: '5s', deploy: quick }
  const files = ['lite:/lite', 'uploads:/uploads']
  const quote = (script: string): string => script.replaceAll('$', '$$$$')
  const retried = `${SQL}\nuntil (sql 'select 1'); do sleep 1; done\n${migration}`
  const services = {
    pg: { ...common, environment: { POSTGRES_PASSWORD: 'test' }, volumes: [`pg:${POSTGRES_DATA}`] },
    maria: {
      ...common,
      stop_signal: 'SIGTERM',
      // As in its official image. MariaDB survives a crash only after one clean shutdown.
      command: ['sh', '-c', `[ -e /db/ibdata1 ] || ${MARIADB} --bootstrap; exec ${MARIADB}`],
      volumes: ['maria:/db'],
      tmpfs: [POSTGRES_DATA],
    },
    migrate: {
      ...common,
      command: ['sh', '-c', quote(retried)],
      volumes: files,
      deploy: { mode: 'replicated-job', restart_policy: { condition: 'none' } },
    },
    app: {
      ...common,
      stop_signal: 'SIGKILL',
      command: ['nc', '-ll', '-p', '7000', '-e', 'sh', '-c', quote(APP)],
      environment: { VERSION: String(version) },
      ports: ['7000:7000'],
      tmpfs: [POSTGRES_DATA],
      volumes: files,
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
    },
  }
  const volume = { 'x-tsswarm': { size: '256m' } }
  const volumes = { pg: volume, maria: volume, lite: volume, uploads: volume }
  const file = join(cluster.state.place.folder, 'shop.json')
  writeFileSync(file, JSON.stringify({ services, volumes }))
  await run(`stack deploy -c ${file} shop`)
}

async function ask(word: string): Promise<string> {
  const { netns, address } = anyHost()
  const argv = [...inNamespace(netns), 'busybox', 'nc', address, '7000']
  const running = promisify(execFile)('env', argv, { timeout: 10_000 })
  running.child.stdin?.on('error', () => undefined).end(`${word}\n`)
  const { stdout } = await running
  if (!stdout.endsWith('done\n')) throw new Error('the application has not answered')
  return stdout
}

async function write(): Promise<void> {
  for (let id = 1; isWriting; id++) {
    const sentMs = Date.now()
    await ask(String(id)).then(
      () => rows.push({ id: String(id), sentMs, acknowledgedMs: Date.now() }),
      () => new Promise((resolve) => setTimeout(resolve, 200)),
    )
  }
}

/** Returns the ids of three more rows, once they are acknowledged. */
async function untilWritten(): Promise<readonly string[]> {
  const sinceMs = Date.now()
  const listNew = () => rows.filter(({ sentMs }) => sentMs > sinceMs).map(({ id }) => id)
  await expect.poll(() => listNew().length, SLOW).toBeGreaterThan(2)
  return listNew()
}

/** Returns what each database and the uploads have. */
async function readStores(): Promise<readonly (readonly string[])[]> {
  const text = await waitFor('the lists', SLOW.timeout, () => ask('list').catch(() => undefined))
  return text.split('\n', 4).map((line) => line.split(' ').filter(Boolean))
}

async function expectRows(present: readonly string[], absent: readonly string[]): Promise<void> {
  for (const store of await readStores()) {
    expect(present.filter((id) => !store.includes(id))).toEqual([])
    expect(absent.filter((id) => store.includes(id))).toEqual([])
  }
}

async function readTimeline(): Promise<TimelineJson> {
  return (await cluster.call(anyHost(), 'GET', '/tsswarm/v1/stacks/shop/timeline')) as TimelineJson
}

async function homeOf(volume: string): Promise<string> {
  const { Home } = await untilVolume(
    cluster,
    volume,
    'to be ready',
    ({ State }) => State === 'ready',
  )
  return String(asJson(Home)['Node'])
}

beforeAll(async () => {
  cluster = await openCluster(60, { hosts: 3, managers: 3 })
  await loadPostgres(cluster, SQLITE, '/usr/sbin/mariadbd', '/usr/bin/mariadb')
  await run(`swarm update --production --yes --backup-to ${cluster.state.place.folder}/backups`)
  await deploy(1, `sql '${TABLE}'`)
  for (const volume of VOLUMES) await untilCopied(cluster, volume)
  writer = write()
}, LONG.timeout)

afterAll(async () => {
  isWriting = false
  await writer
  cluster.close()
})

let earlier: readonly string[] = []
let later: readonly string[] = []
let undo = ''

test('one command brings back the rows and the files from before a migration', LONG, async () => {
  expect(new Set(await Promise.all(VOLUMES.map(homeOf))).size).toBeGreaterThan(1)
  await untilWritten()
  await deploy(2, `sql 'drop table orders'; rm -f /uploads/*; sql '${TABLE}'`)
  later = await untilWritten()
  const plan = await cluster.call(anyHost(), 'POST', '/tsswarm/v1/stacks/shop/rewind/plan', {})
  const { Request, Warnings } = JSON.parse(JSON.stringify(plan))
  const checkpointMs = Date.parse(Request.Sources[0].At)
  earlier = rows.filter(({ acknowledgedMs }) => acknowledgedMs < checkpointMs).map(({ id }) => id)

  const unasked = await tsswarm(anyHost(), ['stack', 'rollback', '--with-data', 'shop'])
  const output = await run('stack rollback --with-data --yes shop')

  expect([unasked.exitCode, unasked.stderr]).toEqual([
    1,
    expect.stringMatching(/It loses the writes.*add --yes/s),
  ])
  expect([Warnings, earlier.length > 2]).toEqual([[], true])
  await expectRows(earlier, later)
  const stores = await readStores()
  expect(stores.flat().filter((id) => !stores[3]?.includes(id))).toEqual([])
  expect(await run('task exec shop_app.1 env')).toContain('VERSION=1')
  undo = /To undo this, run: tsswarm (.*)/.exec(output)?.[1] ?? ''
})

test('going forward again brings back the later rows', LONG, async () => {
  await run(`${undo} --yes`)

  await expectRows(later, earlier)
  expect(await run('task exec shop_app.1 env')).toContain('VERSION=2')
})

test('the checkpoint outlives the home, and the rewind outlives the leader', LONG, async () => {
  const { Entries } = await readTimeline()
  const point = Entries.findLast(({ Text }) => Text === 'before a deployment')?.Point
  const name = await homeOf('shop_pg')
  const home = defined(
    cluster.hosts.find((host) => host.name === name),
    'the home is a host',
  )
  cluster.setLink(home, false)
  cluster.cutPower(home)
  await untilWritten()

  await run(`stack rollback --with-data --yes --detach --at ${point} shop`)
  const leader = await cluster.leader()
  await cluster.end(leader, 'SIGKILL')
  await cluster.start(leader)

  await expect.poll(async () => (await readTimeline()).Rewinds.length, SLOW).toBe(3)
  expect((await readTimeline()).Rewinds[0]).not.toHaveProperty('Error')
  await expectRows(earlier, later)
  expect(await run('stack timeline --no-backups shop')).toMatch(
    /failover .*took over from.*rewind/s,
  )
})
