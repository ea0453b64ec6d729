/**
 * Deploys the folders of a project to three hosts with production settings (docs/folders.md). The
 * database is a real PostgreSQL that has run in the project's folder. The tests build on each other.
 */
import { execFileSync } from 'node:child_process'
import { chmodSync, chownSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { isRunning, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, asList, BRIEF_WATCH, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { loadPostgres, untilCopied, untilVolume } from './database.ts'
import { POSTGRES_DATA, POSTGRES_IMAGE, postgresProgram } from './postgres-image.ts'

const QUICK = `stop_grace_period: 1s, deploy: ${JSON.stringify(BRIEF_WATCH)}`
const SLOW = { timeout: 180_000, interval: 1_000 }

let cluster: Cluster
let project: string

beforeAll(async () => {
  cluster = await openCluster(20, { hosts: 3, managers: 3 })
  project = join(cluster.state.place.folder, 'project')
  chmodSync(cluster.state.place.folder, 0o755)
  await loadPostgres(cluster)
  await mustTsswarm(cluster.host(1), 'swarm', 'update', '--production', '--yes')
})

afterAll(() => {
  try {
    asPostgres('pg_ctl', '-D', join(project, 'db'), '-m', 'immediate', 'stop')
  } catch {
    // The first test has stopped it.
  }
  cluster?.close()
})

function write(files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(project, name)), { recursive: true })
    writeFileSync(join(project, name), text)
  }
}

function asPostgres(program: string, ...args: readonly string[]): void {
  const user = ['--reuid', 'postgres', '--regid', 'postgres', '--clear-groups']
  const env = { LC_ALL: 'C', TZ: 'UTC', PGHOST: join(project, 'db') }
  execFileSync('/usr/bin/setpriv', [...user, postgresProgram(program), ...args], {
    cwd: '/',
    env,
    stdio: 'ignore',
  })
}

async function run(...args: readonly string[]): Promise<readonly [number, string]> {
  const host = defined(cluster.hosts.find(isRunning), 'a host runs')
  const { exitCode, stdout, stderr } = await tsswarm(host, args)
  return [exitCode, stdout + stderr]
}

function deploy(stack: string, services: readonly string[]): Promise<readonly [number, string]> {
  write({ [`${stack}.yaml`]: ['services:', ...services.map((line) => `  ${line}`)].join('\n') })
  return run('stack', 'deploy', '--file', join(project, `${stack}.yaml`), stack)
}

async function shell(service: string, script: string): Promise<string> {
  const host = defined(cluster.hosts.find(isRunning), 'a host runs')
  const [task] = await cluster.untilRunning(host, service, 1)
  return (await run('task', 'exec', task?.id ?? '', 'sh', '-c', script))[1].trim()
}

const SHOP = [
  `db: { image: "${POSTGRES_IMAGE}", volumes: ["./db:${POSTGRES_DATA}"],`,
  `  entrypoint: [sh, -c, 'chown -R postgres $$PGDATA && exec /entrypoint'] }`,
  `web: { image: "${IMAGE}", user: "1234", command: sleep 1d, ${QUICK}, volumes: ["./uploads:/u", "./data:/d"] }`,
  `worker: { image: "${IMAGE}", user: "4321", command: sleep 1d, ${QUICK}, volumes: ["./data/a/b:/b"] }`,
]
const QUERY = 'psql -U postgres -h /var/run/postgresql -Atc "select * from orders"'

test('a database is refused while it runs, and moves with its files once it has stopped', async () => {
  const db = join(project, 'db')
  write({ 'uploads/2026/picture': 'x'.repeat(3_000_000) })
  for (const name of ['uploads', 'uploads/2026', 'uploads/2026/picture'])
    chownSync(join(project, name), 1_234, 77)
  execFileSync('install', ['-d', '-o', 'postgres', db])
  asPostgres('initdb', '--no-sync', db)
  asPostgres('pg_ctl', '-D', db, '-o', `-h '' -k ${db}`, '-w', 'start')
  asPostgres('psql', '-c', "create table orders as select 'tea'")

  expect(await deploy('shop', SHOP)).toEqual([
    1,
    expect.stringContaining('./db is in use by postgres'),
  ])
  asPostgres('pg_ctl', '-D', db, '-w', 'stop')
  const [code, output] = await deploy('shop', SHOP)

  expect(code, output).toBe(0)
  expect(output).toMatch(/^shop_db +yes, mirror takes over/m)
  await expect.poll(() => shell('shop_db', QUERY), SLOW).toBe('tea')
  expect(await shell('shop_web', 'stat -c "%u %g %s" /u/2026/picture')).toBe('1234 77 3000000')
})

test("a new folder is writable for each service's user, and nested ones are shared", async () => {
  expect(await shell('shop_worker', 'echo inner >/b/file')).toBe('')
  expect(
    await shell('shop_web', 'echo outer >/d/file; echo new >/u/new; cat /d/file /d/a/b/file'),
  ).toBe('outer\ninner')
})

test('a later deployment keeps the data, and the files can be taken out', async () => {
  write({ 'uploads/new': 'stale' })
  chownSync(join(project, 'uploads/new'), 1_234, 77)
  const [code, output] = await deploy('shop', SHOP)
  const archive = join(project, 'out.tar')
  await run('volume', 'look', 'shop_dir.uploads', '-o', archive)

  expect([code, output]).toEqual([0, expect.stringContaining('./uploads has other data')])
  expect(execFileSync('tar', ['-xOf', archive, 'new'], { encoding: 'utf8' })).toBe('new\n')
})

test('a large read-only folder follows deployments and rollbacks', async () => {
  const site = [
    `web: { image: "${IMAGE}", command: sleep 1d, ${QUICK}, volumes: ["./site:/www:ro"] }`,
  ]
  const look = 'ls /www | wc -l; cat /www/0; touch /www/0'
  write(Object.fromEntries(Array.from({ length: 150 }, (_, at) => [`site/${at}`, 'one\n'])))
  expect(await deploy('site', site)).toEqual([0, expect.stringMatching(/^site_web +yes/m)])
  expect(await deploy('site', site)).toEqual([0, expect.stringContaining('nothing has changed')])
  write({ 'site/0': 'two\n' })
  rmSync(join(project, 'site/1'))

  await deploy('site', site)
  expect(await shell('site_web', look)).toBe('149\ntwo\ntouch: /www/0: Read-only file system')
  await run('stack', 'rollback', 'site')
  expect(await shell('site_web', look)).toBe('150\none\ntouch: /www/0: Read-only file system')
})

const PHP = [
  `php: { image: "${IMAGE}", ${QUICK}, volumes: ["./web:/web"],`,
  `  command: [sh, -c, 'grep -q broken /web/0.php || exec sleep 1d; exit 1'] }`,
]

test("changed code reaches its volume, the service's files stay, and a bad version is taken back", async () => {
  write(Object.fromEntries(Array.from({ length: 120 }, (_, at) => [`web/${at}.php`, 'one\n'])))
  await deploy('mail', PHP)
  await shell('mail_php', 'echo own >/web/1.php; chown 33 /web/0.php')
  const look = 'stat -c %u /web/0.php; cat /web/0.php /web/1.php'

  write({ 'web/0.php': 'two\n' })
  expect(await deploy('mail', PHP)).toEqual([0, expect.stringContaining('mail_php: updated')])
  expect(await shell('mail_php', look)).toBe('33\ntwo\nown')

  write({ 'web/0.php': 'broken\n' })
  expect(await deploy('mail', PHP)).toEqual([1, expect.stringContaining('were taken back')])
  expect(await shell('mail_php', look)).toBe('33\ntwo\nown')
})

test('a merge knows what was sent after its volume has moved', async () => {
  await untilCopied(cluster, 'mail_dir.web')
  const { Home } = await untilVolume(cluster, 'mail_dir.web', 'to exist', () => true)
  const other = cluster.hosts.find(({ name }) => name !== asJson(Home)['Node'])
  expect((await run('volume', 'move', 'mail_dir.web', other?.name ?? ''))[0]).toBe(0)

  write({ 'web/0.php': 'three\n', 'web/1.php': 'mine\n' })

  expect(await deploy('mail', PHP)).toEqual([1, expect.stringContaining('changed too: 1.php.')])
  await run('stack', 'rm', 'mail')
})

test('one command moves a folder of a host into a volume', async () => {
  const folder = join(project, 'of-host')
  write({ 'of-host/rows': '' })
  const old = [
    `app: { image: "${IMAGE}", stop_grace_period: 0s, volumes: ["${folder}:/d"],`,
    `  command: [sh, -c, 'exec 3>>/d/rows; echo started >&3; exec sleep 1d'] }`,
  ]
  await deploy('old', old)
  const [task] = await cluster.untilRunning(cluster.host(1), 'old_app', 1)

  const [code, output] = await run(
    'volume',
    'import',
    '--yes',
    'old_data',
    `${task?.nodeId}:${folder}`,
  )

  expect(code, output).toBe(0)
  expect(await deploy('old', old)).toEqual([0, expect.stringContaining('nothing has changed')])
  expect(await shell('old_app', 'cat /d/rows')).toBe('started\nstarted')
  expect(readFileSync(join(folder, 'rows'), 'utf8')).toBe('started\n')
})

test('the uploaded database survives the loss of its host', async () => {
  await untilCopied(cluster, 'shop_dir.db')
  const { Home, Outcomes } = await untilVolume(cluster, 'shop_dir.db', 'to exist', () => true)
  cluster.cutPower(
    defined(
      cluster.hosts.find(({ name }) => name === asJson(Home)['Node']),
      'a home',
    ),
  )

  await expect.poll(() => shell('shop_db', QUERY), SLOW).toBe('tea')
  expect(asList(Outcomes).map(({ Kind }) => Kind)).toEqual(['import'])
})
