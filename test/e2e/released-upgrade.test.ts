/**
 * Tests a rolling upgrade from released versions, host by host, and a downgrade of one
 * host. No task may be replaced, and DNS names, published ports, secrets and logs must work on all
 * hosts at every step. `upgrade-guide.test.ts` does the same with `tsswarm upgrade`.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { LAST_RELEASE, makeReleasedTree } from '../released-tree.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { untilCopied } from './database.ts'
import { waitFor } from './waits.ts'
import { findWebFailure } from './web-load.ts'

const PORT = 8_087
const SERVICES = ['web', 'talker'] as const
const CREATE = ['service', 'create', '--detach', '--replicas', '3', '--network', 'front']
/**
 * A shell command that a task runs to check its networks and files. It uses only tools from the
 * task's image.
 */
const LOOK = `nslookup tasks.web 127.0.0.11 | grep -c "^Address: 10"
for name in web tasks.web; do timeout 30 wget -qO- http://$name/ | cut -d" " -f1; done
cat /run/secrets/token /settings`
const SEEN = '3\nhello\nhello\nsecret settings'

let cluster: Cluster
let released = ''
let processes: readonly number[] = []
let steps = 0
let isLoaded = false
const failures: string[] = []
let load: Promise<unknown> = Promise.resolve()

/** Starts a cluster of a released version, and begins to call its published ports. */
async function openReleased(commit: string): Promise<void> {
  released = makeReleasedTree(commit)
  cluster = await openCluster(33, { hosts: 3, managers: 3, program: released })
  const first = cluster.host(1)
  await mustTsswarm(first, 'network', 'create', 'front')
  await cluster.call(first, 'POST', '/secrets/create', newFile('token', 'secret '))
  await cluster.call(first, 'POST', '/configs/create', newFile('settings', 'settings'))
  const files = ['--secret', 'token', '--config', 'settings', '--publish', `${PORT}:80`]
  await mustTsswarm(first, ...CREATE, '--name', 'web', ...files, IMAGE)
  const count = 'i=0; while :; do i=$((i+1)); echo $i; sleep 0.2; done'
  await mustTsswarm(first, ...CREATE, '--name', 'talker', IMAGE, 'sh', '-c', count)
  for (const service of SERVICES) await cluster.untilRunning(first, service, 3)
  processes = await listProcesses(first)
  // Hosts learn the addresses of new tasks shortly after the managers see the tasks running.
  await waitFor('DNS on all hosts to know all tasks', 30_000, async () =>
    (await lookFromTasks()).every((seen) => seen === SEEN) ? true : undefined,
  )
  await expectAllToWork()
  isLoaded = true
  load = callPorts()
}

async function endLoad(): Promise<void> {
  isLoaded = false
  await load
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

describe('from 1e3fb36', () => {
  beforeAll(() => openReleased('1e3fb36'))
  afterAll(close)

  test('the first host is upgraded and downgraded', async () => {
    await changeTo(cluster.host(1))
    await changeTo(cluster.host(1), released)
  })

  test('an upgraded host joins managers of the released version, which list no members', async () => {
    const [first, asked] = [cluster.host(1), cluster.host(2)]
    await changeTo(first)
    const skipped = cluster.readLog(first).length
    await mustTsswarm(asked, 'node', 'demote', first.name)
    await cluster.untilLogged(first, 'this node is no longer a manager', skipped)

    await mustTsswarm(asked, 'node', 'promote', first.name)

    await cluster.untilLogged(first, 'became a manager', skipped)
    await cluster.untilReady(first, 3)
    await expectAllToWork()
  })

  test('all hosts are upgraded in turn, with a downgrade before the last one', async () => {
    await changeTo(cluster.host(2))
    await changeTo(cluster.host(2), released)
    for (const number of [2, 3]) await changeTo(cluster.host(number))
    await endLoad()
    expect(failures).toEqual([])
    // Nodes of the released version answer the probes of upgraded nodes.
    for (const host of cluster.hosts) expect(cluster.readLog(host)).not.toContain('skip nodes')
  })

  test('new tasks work on the networks that the released version has created', expectNewTasksToWork)
})

describe('from 8ae8887', () => {
  beforeAll(() => openReleased('8ae8887'))
  afterAll(close)

  test('all hosts are upgraded in turn', async () => {
    for (const host of cluster.hosts) await changeTo(host)
    await endLoad()
    await expectNewTasksToWork()
  })
})

describe(`from ${LAST_RELEASE}`, () => {
  const run = (...args: readonly string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)
  const inLedger = (script: string): Promise<string> =>
    run('task', 'exec', 'ledger.1', 'sh', '-c', script)
  beforeAll(() => openReleased(LAST_RELEASE))
  afterAll(close)

  test('the released version gives a volume a mirror', async () => {
    await run('volume', 'set', 'ledger', '--mirrors', '1', '--size', '256m')
    const flags = ['--mount', 'source=ledger,target=/d', '--stop-grace-period', '0s']
    await run('service', 'create', '--quiet', '--name', 'ledger', ...flags, IMAGE)
    await untilCopied(cluster, 'ledger')
    await inLedger('echo old >/d/a; sync')
  })

  test.each([1, 2, 3])('host %i is upgraded', (number) => changeTo(cluster.host(number)))

  test('the mirror has the writes of both versions, and no request has failed', async () => {
    await endLoad()
    await inLedger('echo new >>/d/a; sync')

    await run('volume', 'move', 'ledger', await untilCopied(cluster, 'ledger'))

    await cluster.untilRunning(cluster.host(1), 'ledger', 1)
    expect(await inLedger('cat /d/a')).toMatch(/^old\nnew$/m)
    expect(failures).toEqual([])
  })
})
