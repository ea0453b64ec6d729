/**
 * Runs PostgreSQL from an ordinary Compose file on three hosts, while clients record each
 * acknowledged row. The tests build on each other.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { inNamespace } from '../../engine/network/command.ts'
import { defined } from '../../lib/assert.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { asJson, asList, type Cluster, openCluster } from './cluster.ts'
import { Database, loadPostgres, untilCopied } from './database.ts'
import { interruptMove, loseHome, type MoveFault } from './database-faults.ts'
import { POSTGRES_IMAGE } from './postgres-image.ts'
import { type S3Server, startS3Server } from './s3-server.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 120_000
let cluster: Cluster
let database: Database

beforeAll(async () => {
  cluster = await openCluster(54, { hosts: 3, managers: 3 })
  await loadPostgres(cluster)
  database = new Database(cluster, 'shop', 5432)
  await database.deploy()
  database.startWriters()
})

afterAll(async () => {
  await database?.stopWriters()
  cluster.close()
})

function otherThan(host: Host): Host {
  return defined(
    cluster.hosts.find((other) => other !== host),
    'there is another host',
  )
}

async function expectAllRows(): Promise<void> {
  await database.untilWritten()
  expect(await database.listLost()).toEqual([])
  expect(database.listOverlapping()).toEqual([])
}

/** Waits until a command's output contains the text, and returns the output. */
function untilSaid(host: Host, args: readonly string[], text: string): Promise<string> {
  return waitFor(`"${text}" from ${args.join(' ')}`, WAIT_MS, async () => {
    const { stdout } = await tsswarm(host, args)
    return stdout.includes(text) ? stdout : undefined
  })
}

test('ten deployments and a rollback stay with the data, although other nodes are idle', async () => {
  const home = await database.home()
  const busy = { name: 'busy', replicas: 2, constraints: [`node.hostname==${home.name}`] }
  await cluster.createService(home, busy)

  for (let count = 0; count < 10; count++) {
    const { server } = await database.untilWritten()
    await database.deploy(undefined, '--detach')
    await database.untilWritten(server)
  }
  const { server } = await database.untilWritten()
  await database.tsswarm('stack', 'rollback', database.stack)
  await database.untilWritten(server)

  expect(await database.home()).toBe(home)
  await expectAllRows()
  await database.tsswarm('service', 'rm', 'busy')
})

test('the VOLUME of the image gets its own volume below a mount', async () => {
  const mount = ['--mount', 'source=above,target=/var/lib/postgresql', '--stop-signal', 'SIGKILL']
  await database.tsswarm(
    'service',
    'create',
    '--detach',
    '--name',
    'above',
    ...mount,
    POSTGRES_IMAGE,
    'sleep',
    '999',
  )

  await untilSaid(cluster.host(1), ['volume', 'status'], 'above-data-')

  await database.tsswarm('service', 'rm', 'above')
})

test('a drain takes the data along, and a later deployment does not go back to the old copy', async () => {
  const former = await database.home()

  await database.tsswarm('node', 'update', '--availability', 'drain', former.name)
  await database.until('to move', ({ Home }) => asJson(Home)['Node'] !== former.name)
  await expectAllRows()
  await database.tsswarm('node', 'update', '--availability', 'active', former.name)
  await database.deploy()

  expect(await database.home()).not.toBe(former)
  await expectAllRows()
})

test('the task waits while its home has no power, and the commands say why', async () => {
  const home = await database.home()
  const asked = otherThan(home)
  const reason = `volume shop_data lives on ${home.name}, which is down`

  cluster.cutPower(home)
  await untilSaid(asked, ['service', 'ps', '--no-trunc', database.service], reason)
  const advice = await untilSaid(asked, ['doctor'], 'shop_data')
  const others = cluster.hosts.filter((host) => host !== home)
  expect(await cluster.listAllContainers(others)).toEqual(new Map())
  await cluster.start(home)

  expect(advice).toContain('start that node')
  await expectAllRows()
})

test('after a power cut of all hosts, the database returns with its last host', async () => {
  const home = await database.home()
  const others = cluster.hosts.filter((host) => host !== home)

  for (const host of cluster.hosts) cluster.cutPower(host)
  await Promise.all(others.map((host) => cluster.start(host)))
  await database.until('to miss its home', ({ State }) => State === 'home-down')
  await cluster.start(home)

  await expectAllRows()
  expect(await database.home()).toBe(home)
  await database.checkIntegrity()
})

describe('backups', () => {
  let s3: S3Server
  const inFolder = (name: string): string => join(cluster.state.place.folder, name)

  async function createSecret(name: string, text: string): Promise<void> {
    writeFileSync(inFolder(name), text)
    await database.tsswarm('secret', 'create', name, inFolder(name))
  }

  async function findData(host: Host): Promise<string> {
    return String(asJson(await cluster.call(host, 'GET', '/volumes/shop_data'))['Mountpoint'])
  }

  /** Lists the type, owner, mode, time and content of each file in the volume. */
  async function listFiles(host: Host): Promise<string> {
    const script = `find . -printf '%p %y %U:%G %m %T@\\n' | sed '1s/ [^ ]*$//' | sort
      find . -type f -exec sha1sum {} + | sort`
    return execFileSync('sh', ['-c', script], { cwd: await findData(host), encoding: 'utf8' })
  }

  async function scale(replicas: number): Promise<void> {
    await database.tsswarm('service', 'scale', `${database.service}=${replicas}`)
    await waitFor(`${replicas} containers`, WAIT_MS, async () =>
      (await cluster.listAllContainers()).size === replicas ? true : undefined,
    )
  }

  beforeAll(async () => {
    await createSecret('password', 'right\n')
    await createSecret('wrong', 'wrong\n')
    const { address, netns } = cluster.host(1)
    s3 = await startS3Server({ address, enter: inNamespace(netns) })
    await createSecret('keys', s3.credentials)
    return s3.stop
  })

  test('a full disk fails a backup, and the stopped database goes on', async () => {
    const small = inFolder('small')
    mkdirSync(small)
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=512k', 'tmpfs', small])
    const to = ['--to', join(small, 'shop'), '--password-secret', 'password']

    const failed = await tsswarm(cluster.host(1), [
      'volume',
      'backup',
      'shop_data',
      '--stop',
      ...to,
    ])
    execFileSync('umount', [small])

    expect(failed).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/there is no space left for .*free some space/),
    })
    await expectAllRows()
  })

  test.each(['a folder', 'S3'])('all copies are lost, and come back from %s', async (place) => {
    const home = await database.home()
    const target = otherThan(home)
    const destination =
      place === 'S3' ? [s3.repository, '--credentials-secret', 'keys'] : [inFolder('backups')]
    const access = [...destination, '--password-secret']
    const restore = ['volume', 'restore', 'shop_data', '--replace', '--node', target.name, '--from']
    await scale(0)
    const files = await listFiles(home)
    await database.tsswarm('volume', 'backup', 'shop_data', '--to', ...access, 'password')

    const refused = await tsswarm(home, [...restore, ...access, 'wrong'])
    expect(refused).toMatchObject({ exitCode: 1, stderr: expect.stringMatching(/password/) })
    expect(await listFiles(await database.home())).toBe(files)

    await database.discardCopies()
    rmSync(await findData(home), { recursive: true })
    await mustTsswarm(home, 'service', 'scale', '--detach', `${database.service}=1`)
    await untilSaid(home, ['service', 'ps', '--no-trunc', database.service], 'volume restore')
    expect(await cluster.listAllContainers()).toEqual(new Map())
    await scale(0)
    await database.tsswarm(...restore, ...access, 'password')

    expect(await listFiles(target)).toBe(files)
    await scale(1)
    await expectAllRows()
    await database.checkIntegrity()
  })
})

// `bench/volumes.ts` measures the times, and interrupts a move at every step.
describe('with files and log in two volumes with standbys', () => {
  /** A busy machine sends copies late, and must not keep the failover from happening. */
  const MAX_LOSS_MS = 120_000

  beforeAll(async () => {
    await database.stopWriters()
    await database.tsswarm('stack', 'rm', database.stack)
    const settings = { size: '512m', standbys: 1, max_loss: `${MAX_LOSS_MS}ms` }
    database = new Database(cluster, 'bank', 5433, { ...settings, interval: '1m' })
    await database.deploy({ ...settings, interval: '5s' })
  })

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
})
