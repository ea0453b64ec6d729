/**
 * Tests a rolling upgrade from the released version, with and without production settings, while
 * clients write to a database. No task may be replaced, and no row may be lost. DNS names, published
 * ports, secrets and logs must work on all hosts at every step. `upgrade-guide.test.ts` does the same
 * with `tsswarm upgrade`.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { member } from '../api-client.ts'
import { LAST_RELEASE, makeReleasedTree } from '../released-tree.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { Database, loadPostgres, untilCopied } from './database.ts'
import { makeNewerTree } from './newer-tree.ts'
import { waitFor } from './waits.ts'
import { findWebFailure } from './web-load.ts'

const PORT = 8_087
const SERVICES = ['web', 'talker', 'shop_db'] as const
const CREATE = ['service', 'create', '--detach', '--replicas', '3', '--network', 'front']
/**
 * A shell command that a task runs to check its networks and files. It uses only tools from the
 * task's image.
 */
const LOOK = `nslookup tasks.web 127.0.0.11 | grep -c "^Address: 10"
for name in web tasks.web; do timeout 30 wget -qO- http://$name/ | cut -d" " -f1; done
cat /run/secrets/token /settings`
const LONG = { timeout: 60_000 }
const SEEN = '3\nhello\nhello\nsecret settings'

let cluster: Cluster
let database: Database
let released = ''
let processes: readonly number[] = []
let steps = 0
let isLoaded = false
const failures: string[] = []
let load: Promise<unknown> = Promise.resolve()

/** Starts a swarm of the released version, and begins to write and to call its published ports. */
async function openReleased(isProduction: boolean): Promise<void> {
  released = makeReleasedTree(LAST_RELEASE)
  // The released version's swarms have no production settings that the helper could turn off.
  cluster = await openCluster(33, { hosts: 3, managers: 3, program: released, isProduction: true })
  if (isProduction) await runReleased('swarm', 'update', '--production', '--yes')
  await loadPostgres(cluster)
  database = new Database(cluster, 'shop', PORT + 2)
  await database.deploy(isProduction ? { size: '512m' } : undefined)
  if (isProduction) await untilCopied(cluster, database.volume)
  const first = cluster.host(1)
  await runReleased('network', 'create', 'front')
  await cluster.call(first, 'POST', '/secrets/create', newFile('token', 'secret '))
  await cluster.call(first, 'POST', '/configs/create', newFile('settings', 'settings'))
  const files = ['--secret', 'token', '--config', 'settings', '--publish', `${PORT}:80`]
  await runReleased(...CREATE, '--name', 'web', ...files, IMAGE)
  const count = 'i=0; while :; do i=$((i+1)); echo $i; sleep 0.2; done'
  await runReleased(...CREATE, '--name', 'talker', IMAGE, 'sh', '-c', count)
  await runReleased('run', '--detach', '--name', 'older', IMAGE)
  for (const service of ['web', 'talker']) await cluster.untilRunning(first, service, 3)
  processes = await listProcesses(first)
  // Hosts learn the addresses of new tasks shortly after the managers see the tasks running.
  await waitFor('DNS on all hosts to know all tasks', 30_000, async () =>
    (await lookFromTasks()).every((seen) => seen === SEEN) ? true : undefined,
  )
  await expectAllToWork()
  isLoaded = true
  load = callPorts()
  database.startWriters()
}

/** Runs the released version's command against the first host. */
async function runReleased(...args: readonly string[]): Promise<string> {
  const env = { ...process.env, TSSWARM_HOST: `unix://${cluster.host(1).socket}` }
  return (await promisify(execFile)(released, args, { env })).stdout
}

async function endLoad(): Promise<void> {
  isLoaded = false
  await Promise.all([load, database?.stopWriters()])
}

async function close(): Promise<void> {
  await endLoad()
  failures.length = 0
  cluster?.close()
}

function newFile(name: string, text: string): object {
  return { Name: name, Data: Buffer.from(text).toString('base64') }
}

async function listProcesses(host: Host): Promise<readonly number[]> {
  const lists = await Promise.all(SERVICES.map((name) => cluster.listTasks(host, name)))
  return lists.flatMap((tasks) => tasks.map(({ pid }) => pid)).toSorted()
}

/** Continuously calls the published ports on every host, without retries. */
async function callPorts(): Promise<void> {
  while (isLoaded) {
    const answers = await Promise.all(
      cluster.hosts.map(({ address }) => findWebFailure(address, PORT)),
    )
    failures.push(...answers.filter((failure) => failure !== undefined))
    await sleep(50)
  }
}

async function changeTo(host: Host, program?: string): Promise<void> {
  await cluster.end(host, 'SIGTERM')
  await cluster.start(host, program)
  for (const asked of cluster.hosts) {
    await cluster.untilReady(asked, 3)
    await cluster.untilNodes(asked, 'all managers to be reachable', (nodes) =>
      nodes.every((node) => node.isReachable),
    )
  }
  await expectWritesToWork()
  await database.untilWritten()
  await expectAllToWork()
}

/** Changes a service through every host, and delivers the secret to a new task on every host. */
async function expectWritesToWork(): Promise<void> {
  const name = `step-${++steps}`
  for (const host of cluster.hosts)
    await mustTsswarm(
      host,
      'service',
      'update',
      '--detach',
      '--label-add',
      `${name}=${host.name}`,
      'web',
    )
  const first = cluster.host(1)
  const flags = ['--name', name, '--secret', 'token', '--stop-grace-period', '0s']
  await mustTsswarm(first, ...CREATE, ...flags, IMAGE)
  for (const { pid } of await cluster.untilRunning(first, name, 3))
    expect(await runIn(pid, 'cat /run/secrets/token')).toBe('secret ')
  await mustTsswarm(first, 'service', 'rm', name)
}

/** Checks that every task works, whatever version of tsswarm its host runs. */
async function expectAllToWork(): Promise<void> {
  for (const host of cluster.hosts) expect(await listProcesses(host)).toEqual(processes)
  expect(await lookFromTasks()).toEqual([SEEN, SEEN, SEEN])
  await Promise.all(cluster.hosts.map(untilMoreLines))
  expect(failures).toEqual([])
}

async function untilMoreLines(host: Host): Promise<void> {
  const before = await countLines(host)
  await waitFor('more lines of all tasks', 30_000, async () =>
    (await countLines(host)) >= before + 3 ? true : undefined,
  )
}

/**
 * Runs a check inside each task of the service `web`, and returns what the task sees through DNS,
 * over HTTP and in its files.
 */
async function lookFromTasks(): Promise<readonly string[]> {
  const web = await cluster.listTasks(cluster.host(1), 'web')
  return Promise.all(web.map(({ pid }) => runIn(pid, LOOK)))
}

async function countLines(host: Host): Promise<number> {
  return (await cluster.readLogs(host, 'talker')).length
}

async function runIn(pid: number, script: string): Promise<string> {
  const enter = ['--target', String(pid), '--net', '--mount', '--root', '--wd', '--']
  const { stdout } = await promisify(execFile)('nsenter', [...enter, '/bin/sh', '-c', script])
  return stdout
}

async function expectNewTasksToWork(): Promise<void> {
  const first = cluster.host(1)
  const files = ['--secret', 'token', '--config', 'settings', '--publish', `${PORT + 1}:80`]
  await mustTsswarm(first, ...CREATE, '--name', 'late', ...files, IMAGE)
  const late = await cluster.untilRunning(first, 'late', 3)
  const web = await cluster.listTasks(first, 'web')
  expect(new Set(late.map(({ nodeId }) => nodeId)).size).toBe(3)

  await vi.waitFor(
    async () => {
      for (const { pid } of late) expect(await runIn(pid, LOOK)).toBe(SEEN)
      for (const { pid } of web) expect(await runIn(pid, LOOK.replaceAll('web', 'late'))).toBe(SEEN)
      for (const { address } of cluster.hosts)
        expect(await findWebFailure(address, PORT + 1)).toBeUndefined()
    },
    { timeout: 60_000, interval: 200 },
  )
}

/** Returns what decides how the database's volume is stored and copied. */
async function readVolume(): Promise<unknown> {
  const status = await cluster.call(
    cluster.host(1),
    'GET',
    `/tsswarm/v1/volumes/${database.volume}`,
  )
  const paths = [
    'Home.Node',
    'Settings.Size',
    'Settings.Mirrors',
    'HasSnapshots',
    'Standbys.0.Node',
  ]
  return paths.map((path) => member(status, path))
}

async function readField(path: string, field: string): Promise<unknown> {
  return member(await cluster.call(cluster.host(1), 'GET', path), field)
}

describe.each([false, true])('a swarm with production settings: %s', (isProduction) => {
  let volume: unknown
  beforeAll(async () => {
    await openReleased(isProduction)
    volume = await readVolume()
  }, 600_000)
  afterAll(close)

  test('the first host is upgraded', () => changeTo(cluster.host(1)))

  test('the second host is upgraded, and can go back', async () => {
    await changeTo(cluster.host(2))
    await changeTo(cluster.host(2), released)
  })

  test('the swarm is migrated once the other hosts are upgraded', async () => {
    await changeTo(cluster.host(2))
    const before = await readField('/swarm', 'Version.Index')

    await changeTo(cluster.host(3))

    await expect.poll(() => readField('/swarm', 'Version.Index'), LONG).not.toBe(before)
  })

  test('services and volumes keep what they had', async () => {
    const isOpen = async () =>
      (await database.tsswarm('service', 'inspect', 'web')).includes('swarm-ports')

    await expect.poll(isOpen, LONG).toBe(!isProduction)
    await expectNewTasksToWork()

    expect(await readVolume()).toEqual(volume)
    expect(await runReleased('service', 'ls')).toContain(database.service)
    await expectAllToWork()
  })

  test('a standalone container keeps its reach, and a new one has none', async () => {
    const first = cluster.host(1)
    const knock = `timeout 5 nc ${cluster.host(2).address} 2377 -e true && echo open; true`
    const isOpen = async (name: string) =>
      (await mustTsswarm(first, 'exec', name, 'sh', '-c', knock)).includes('open')

    await mustTsswarm(first, 'run', '--detach', '--name', 'newer', IMAGE)

    await expect.poll(() => isOpen('newer'), LONG).toBe(false)
    expect(await isOpen('older')).toBe(!isProduction)
  })

  test('no request has failed, and no row is lost', async () => {
    await database.untilWritten()
    await endLoad()

    expect(failures).toEqual([])
    expect(await database.listLost()).toEqual([])
  })

  if (isProduction)
    test('the mirror has the rows of both versions', async () => {
      const mirror = await untilCopied(cluster, database.volume)

      await database.tsswarm('volume', 'move', database.volume, mirror)

      expect((await database.home()).name).toBe(mirror)
      expect(await database.listLost()).toEqual([])
    })
  else
    test('a node below the floor is told why it is refused, and keeps its containers', async () => {
      const host = cluster.host(3)
      const edit = { path: 'node/runtime.ts', from: 'readReportedVersion(),', to: '6,' }
      const tooOld = makeNewerTree(join(cluster.state.place.folder, 'too-old'), [edit])
      const containers = await cluster.listContainers(host)
      await cluster.end(host, 'SIGTERM')

      await cluster.start(host, tooOld)

      await cluster.untilLogged(host, 'too old for this swarm')
      await expect
        .poll(() => readField(`/nodes/${host.name}`, 'Status'), LONG)
        .toMatchObject({
          State: 'down',
          Message: expect.stringContaining('too old for this swarm'),
        })
      await cluster.untilRunning(cluster.host(1), 'talker', 3)
      expect(containers.size).toBeGreaterThan(0)
      expect(await cluster.listContainers(host)).toEqual(containers)
    })
})
