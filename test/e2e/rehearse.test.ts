/**
 * Follows docs/rehearse.md word for word, with real PostgreSQL. The tests in lowercase check what the
 * page promises about the outside and about a cleaning job that fails.
 */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, get } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { loadPostgres } from './database.ts'
import { Guide } from './guide.ts'
import { postgresProgram } from './postgres-image.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/rehearse.md'), 'utf8')
const SLOW = { timeout: 60_000, interval: 300 }
const PERSONAL = 'lovelace@example.com'
const WEB = `
services:
  web:
    image: ${IMAGE}
    command: [sh, -c, 'cp /data/PG_VERSION /tmp/index.html; exec httpd -f -p 80 -h /tmp']
    stop_grace_period: 1s
    volumes: [data:/data:ro]
    deploy: { update_config: { monitor: 1s } }
volumes:
  data:
`

let cluster: Cluster
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(4, { hosts: 1, managers: 1 })
  await loadPostgres(cluster, postgresProgram('pg_resetwal'))
  guide = new Guide(PAGE, cluster, {})
  writeFileSync(join(guide.folder, 'web.yaml'), WEB)
})

afterAll(() => cluster.close())

const run = (...args: readonly string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)
const attempt = (...args: readonly string[]) => tsswarm(cluster.host(1), args)

function toDeployment(name: string, ...flags: readonly string[]): readonly string[] {
  const file = join(guide.folder, 'web.yaml')
  return ['stack', 'deploy', '-f', file, '--expires', '1h', '--data-from', 'shop', ...flags, name]
}

/** Returns the files outside of production's volume that have an address of a customer. */
function findPersonalData(): string {
  const folder = join(cluster.host(1).stateDirectory, 'volumes')
  const skipped = ['--exclude-dir=shop_data']
  return spawnSync('grep', ['-rlF', ...skipped, PERSONAL, folder], { encoding: 'utf8' }).stdout
}

test('Name a cleaning job', async ({ task }) => {
  await guide.follow(task.name)
  const { folder } = cluster.state.place
  writeFileSync(join(folder, 'password'), 'of the backups')
  await run('secret', 'create', 'password', join(folder, 'password'))
  const backup = ['--backup-to', join(folder, 'backups'), '--password-secret', 'password']
  await run('volume', 'update', 'shop_data', ...backup, '--backup-stop')
  await run('volume', 'backup', 'shop_data')
})

test('Try the migration', async ({ task }) => {
  const output = await guide.follow(task.name)

  expect(output).toMatch(
    /shop_clean: has cleaned shop-pr-42_data.*is duplicated.*rehearsal has failed/s,
  )
  expect(output).toContain('2@example.invalid')
  expect(findPersonalData()).toBe('')
  const rows = await run(
    'task',
    'exec',
    'shop_db.1',
    'psql',
    '-U',
    'postgres',
    '-c',
    'table customers',
  )
  expect(rows).toContain(PERSONAL)
})

test('Remove the preview', async ({ task }) => {
  await guide.follow(task.name)

  expect(await run('volume', 'ls')).not.toContain('shop-pr-42')
  expect(await run('network', 'ls')).not.toMatch(/shop-pr-42|cleaning/)
})

test('a preview answers its route and a forwarded port, and reaches the outside only with the flag', async () => {
  const { address } = cluster.host(1)
  const probe = connect(2377, address)
  await once(probe, 'connect')
  const outside = createServer((_, reply) => reply.end('outside')).listen(0, probe.localAddress)
  probe.destroy()
  await once(outside, 'listening')
  onTestFinished(() => void outside.close())
  const listening = outside.address() as AddressInfo
  const url = `http://${listening.address}:${listening.port}/`
  const visit = (options: object): Promise<string> =>
    new Promise((resolve, reject) => {
      get({ ...options, agent: false }, (reply) => resolve(text(reply))).on('error', reject)
    })
  const callOut = async (name: string): Promise<string> =>
    (await attempt('task', 'exec', `${name}_web.1`, 'timeout', '3', 'wget', '-qO-', url)).stdout

  const routed = toDeployment(
    'closed',
    '--json',
    '--detach',
    '--route',
    'web=closed.test:80,http=only',
  )
  const auth = `preview:${JSON.parse(await run(...routed)).Password}`
  await run(...toDeployment('open', '--allow-outbound'))

  await expect
    .poll(() => visit({ host: address, headers: { host: 'closed.test' }, auth }), SLOW)
    .toMatch(/^\d+\n$/)
  expect(await visit({ host: address, headers: { host: 'closed.test' } })).not.toMatch(/^\d+\n$/)
  await guide.forward('closed_web', '18484:80')
  expect(await visit({ host: '127.0.0.1', port: 18_484 })).toMatch(/^\d+\n$/)
  expect([await callOut('closed'), await callOut('open')]).toEqual(['', 'outside'])
})

test('nothing reads a copy before its cleaning, and a failed job leaves nothing of it', async () => {
  const script = 'echo about to fail; until [ -e /tmp/fail ]; do sleep 0.2; done; exit 3'
  await run('service', 'update', '--detach', '--args', `sh -c '${script}'`, 'shop_clean')
  const deployed = attempt(...toDeployment('broken'))
  const findJob = async (): Promise<string> =>
    /cleaning-\w+/.exec(await run('service', 'ls'))?.[0] ?? ''
  await expect.poll(findJob, SLOW).not.toBe('')
  const job = await findJob()
  await expect.poll(() => run('service', 'logs', job), SLOW).toContain('about to fail')
  expect(findPersonalData()).toContain('broken_data')

  for (const args of [
    ['run', '--rm', '--network', 'none', '-v', 'broken_data:/d', IMAGE, 'ls', '/d'],
    ['volume', 'look', 'broken_data', 'h1'],
  ])
    expect((await attempt(...args)).stderr).toContain('has not been cleaned')
  expect(await run('task', 'exec', `${job}.1`, 'ip', 'route')).not.toContain('default')
  await attempt('task', 'exec', `${job}.1`, 'touch', '/tmp/fail')

  const { exitCode, stderr } = await deployed
  expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/shop_clean has failed.*\(3\)/)])
  await expect.poll(findPersonalData, SLOW).toBe('')
  await expect.poll(() => run('service', 'logs', job), SLOW).toContain('about to fail')
  expect(await run('service', 'ls')).not.toMatch(/broken|cleaning/)
})
