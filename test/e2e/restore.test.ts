/**
 * Follows docs/backups.md word for word. h1 is the manager, h2 has the database, h3
 * survives, and h4 is the new host. The tests build on each other.
 */
import {
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { buildImage, busyboxLayer, formatOciArchive } from '../../deploy/quickstart/image.ts'
import { encodeHeader, HEADER_BYTES } from '../../node/backup/envelope.ts'
import { asJson, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { loadPostgres } from './database.ts'
import { Guide } from './guide.ts'

const PAGE = readFileSync(join(import.meta.dirname, '../../docs/backups.md'), 'utf8')
const SLOW = { timeout: 120_000, interval: 250 }
const SLEEP = ['--stop-signal', 'SIGKILL', 'notes:1', 'sleep', '9999']

let cluster: Cluster
let guide: Guide
let folder: string
let keys: unknown
let restoreMs: number

beforeAll(async () => {
  cluster = await openCluster(68, { hosts: 4, managers: 1, strangers: 1 })
  folder = cluster.state.place.folder
  const { address } = cluster.host(4)
  writeFileSync(join(folder, '.curlrc'), `silent\nshow-error\nresolve shop.test:443:${address}`)
  guide = new Guide(PAGE, cluster, {
    BACKUPS: join(folder, 'backups'),
    CURL_HOME: folder,
    MANAGER: address,
    TSSWARM_HOST: `unix://${join(folder, 'reader.sock')}`,
  })
  sitAt(1)
  await Promise.all([loadPostgres(cluster), run(1, 'tag', IMAGE, 'busybox')])
})

afterAll(() => cluster.close())

/** Makes the reader's commands go to this host. */
function sitAt(number: number): void {
  rmSync(join(folder, 'reader.sock'), { force: true })
  symlinkSync(cluster.host(number).socket, join(folder, 'reader.sock'))
}

function run(number: number, ...args: readonly string[]): Promise<string> {
  return mustTsswarm(cluster.host(number), ...args)
}

/** Runs a command on the new host. The default password is the reader's. */
function runWithPassword(args: readonly string[], password?: string): ReturnType<typeof tsswarm> {
  const own = readFileSync(join(guide.folder, 'swarm_password.txt'), 'utf8').trim()
  return tsswarm(cluster.host(4), args, { TSSWARM_BACKUP_PASSWORD: password ?? own })
}

function query(number: number, sql: string): Promise<string> {
  return run(number, 'task', 'exec', 'shop_db.1', 'psql', '-U', 'postgres', '-Atc', sql)
}

async function setAvailability(availability: string, ...numbers: readonly number[]): Promise<void> {
  for (const number of numbers) {
    const { id } = await cluster.nodeOf(cluster.host(1), cluster.host(number))
    await cluster.updateNode(cluster.host(1), id, { Availability: availability })
  }
}

/** Returns what must be the same after the restore. */
async function readKeys(number: number): Promise<unknown> {
  return Promise.all([
    run(number, 'cert', 'ca'),
    run(number, 'task', 'exec', 'shop_db.1', 'cat', '/run/secrets/db_password'),
    run(number, 'token', 'ls', '--quiet'),
  ])
}

async function getNotesFile(): Promise<string> {
  const { Mountpoint } = asJson(await cluster.call(cluster.host(3), 'GET', '/volumes/notes'))
  return join(String(Mountpoint), 'note')
}

test('Deploy a shop', async ({ task }) => {
  await setAvailability('pause', 1, 3)
  expect(await guide.follow(task.name)).toContain('Volume shop_data was backed up')
  await setAvailability('active', 1, 3)
})

test('the workers run an image that the manager does not have', async () => {
  const archive = join(folder, 'notes.tar')
  const config = { Env: ['PATH=/bin', 'NOTES=1'] }
  writeFileSync(
    archive,
    formatOciArchive([buildImage({ name: 'notes:1', layers: [busyboxLayer()], config })]),
  )
  await Promise.all([2, 3].map((number) => run(number, 'load', '--input', archive)))
  const mount = ['--mount', 'source=notes,target=/notes', '--constraint', 'node.hostname==h3']
  await run(1, 'service', 'create', '--detach', '--name', 'notes', ...mount, ...SLEEP)
  await run(1, 'token', 'create', 'ci', '--role', 'view')
  await cluster.untilRunning(cluster.host(1), 'notes', 1)

  await expect(cluster.call(cluster.host(1), 'GET', '/images/notes:1/json')).rejects.toThrow('404')
})

test('Back it up', async ({ task }) => {
  keys = await readKeys(1)
  const output = await guide.follow(task.name)

  expect(output).toMatch(/^It holds 3 secrets, .* 1 API token, 1 route certificate, 3 images\.$/m)
  expect(output).toMatch(/^shop_data +gets its latest backup from .*\/backups\/shop$/m)
  expect(output).toMatch(/^notes +has no backup/m)
  expect(statSync(join(guide.folder, 'today.backup')).mode & 0o777).toBe(0o600)
})

test('the swarm goes on after its backup, and then all hosts are lost', async () => {
  await query(1, "insert into orders values ('coffee')")
  await run(1, 'volume', 'backup', 'shop_data')
  writeFileSync(await getNotesFile(), 'written after the backup', { flush: true })

  for (const number of [1, 2, 3]) cluster.cutPower(cluster.host(number))
  sitAt(4)
})

test('a faulty backup changes nothing on the new host', async () => {
  const host = cluster.host(4)
  const good = readFileSync(join(guide.folder, 'today.backup'))
  const changed = Buffer.from(good)
  changed.writeUInt8(changed.readUInt8(good.length - 1) ^ 1, good.length - 1)
  const newer = encodeHeader({ format: 2, version: '9.0.0' })
  const faults = [
    ['the backup is truncated', good.subarray(0, -1)],
    ['the backup is damaged', changed],
    ['the password of the backup is wrong', good, 'wrong'],
    ['tsswarm 9.0.0, which is newer', Buffer.concat([newer, good.subarray(HEADER_BYTES)])],
  ] as const
  const listImages = (): Promise<unknown> => cluster.call(host, 'GET', '/images/json')
  const images = await listImages()

  for (const [message, bytes, password] of faults) {
    writeFileSync(join(folder, 'faulty.backup'), bytes)
    const { exitCode, stderr } = await runWithPassword(
      ['backup', 'restore', join(folder, 'faulty.backup'), '--yes'],
      password,
    )
    expect([exitCode > 0, stderr]).toEqual([true, expect.stringContaining(message)])
  }

  const { Swarm } = asJson(await cluster.call(host, 'GET', '/info'))
  expect(Swarm).toMatchObject({ LocalNodeState: 'inactive' })
  expect(await listImages()).toEqual(images)
})

test('Restore it on a new host', async ({ task }) => {
  restoreMs = performance.now()
  const output = await guide.follow(task.name)

  expect(output).toMatch(/^shop_db +starts when its data is back$/m)
  expect(output).toMatch(/^notes +waits for the data of volume notes$/m)
  expect(output).toMatch(/^ci +is paused, and has the role view$/m)
  expect(output).toContain('Volume shop_data was restored on h4')
})

test('Check the result', async ({ task, annotate }) => {
  for (const name of ['shop_web', 'shop_db']) await cluster.untilRunning(cluster.host(4), name, 1)

  expect(await guide.follow(task.name)).toMatch(/^We are open\.$.*^ tea\n coffee$/ms)
  const seconds = Math.round((performance.now() - restoreMs) / 1_000)
  await annotate(`the shop answered ${seconds} s after the first command`)
  expect(seconds).toBeLessThan(120)
  expect(await readKeys(4)).toEqual(keys)
  await cluster.call(cluster.host(4), 'GET', '/images/notes:1/json')
})

test('Keep the hosts that have survived', async ({ task }) => {
  await query(4, 'drop table orders')
  const [output] = await Promise.all([guide.follow(task.name), cluster.start(cluster.host(3))])

  expect(output).toMatch(/^notes +stays on h3$/m)
  expect(output).toContain(`Run this on h3: tsswarm swarm reconnect ${cluster.host(4).address}`)
  expect(await run(4, 'volume', 'status', 'shop_data')).toContain('waits for the survivor h3')
})

test('Reconnect the survivors', async ({ task }) => {
  sitAt(3)
  await guide.follow(task.name)
  sitAt(4)

  const read = () => run(4, 'task', 'exec', 'notes.1', 'cat', '/notes/note').catch(String)
  await expect.poll(read, SLOW).toBe('written after the backup')
  // The files of the first restore are still on this host, and must not be taken for the second.
  await cluster.untilRunning(cluster.host(4), 'shop_db', 1)
  expect(await query(4, 'select * from orders')).toBe('tea\ncoffee\n')
})

test('Finish', async ({ task }) => {
  const output = await guide.follow(task.name)

  await expect
    .poll(() => run(4, 'backup', 'status'), SLOW)
    .toMatch(/^Last backup: .* by h4, .*\nNext backup: .* 04:00 UTC$/m)
  expect(output).toMatch(/h3 +Ready.*\n.*h4 +Ready +Active +Leader/)
  expect(output).toMatch(/^ci$/m)
  expect(await run(4, 'token', 'ls')).not.toContain('paused')
  expect(guide.unread.join()).not.toContain('```')
})

test('files that were changing need consent, and the repository gets a trial restore', async () => {
  const to = ['--backup-to', join(folder, 'notes'), '--password-secret', 'volume_password']
  const restore = ['volume', 'restore', 'notes']
  await run(4, 'volume', 'update', 'notes', ...to)
  await run(4, 'volume', 'backup', 'notes', '--stop')
  await run(4, 'volume', 'backup', 'notes', '--command', 'echo rows >/notes/dump')

  await expect(run(4, ...restore, '--replace')).rejects.toThrow('--allow-inconsistent')
  expect(await run(4, ...restore, '--as', 'notes_dump')).toContain('files that could change')

  expect(await run(4, 'volume', 'backups', 'notes')).toMatch(/stopped +this-volume\n.* live /)
  await expect
    .poll(() => run(4, 'volume', 'status', 'notes', '--json'), SLOW)
    .toMatch(/"CheckedAt".*is on the disk of the node/s)
})

test('a manager whose log is damaged restores the backup in place, and keeps its volumes', async () => {
  const host = cluster.host(4)
  const file = join(folder, 'second.backup')
  await cluster.updateSwarm(host, (spec) => ({
    ...spec,
    EncryptionConfig: { AutoLockManagers: true },
  }))
  await runWithPassword(['backup', 'create', file])
  await query(4, "insert into orders values ('cake')")
  await cluster.end(host, 'SIGKILL')
  mkdirSync(join(host.stateDirectory, 'damaged'))
  for (const name of ['raft', 'identity'])
    renameSync(join(host.stateDirectory, name), join(host.stateDirectory, 'damaged', name))
  await cluster.start(host)

  const { stdout } = await runWithPassword(['backup', 'restore', file, '--survivor', '*', '--yes'])

  expect(stdout).toMatch(/^h4 +is this host.*needs the unlock key SWMKEY/ms)
  await cluster.untilReady(host, 2)
  await expect
    .poll(() => query(4, 'select * from orders').catch(String), SLOW)
    .toBe('tea\ncoffee\ncake\n')
})
