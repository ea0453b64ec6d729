/**
 * Tests secrets and configs on three hosts: a manager, a host with a task that uses them, and an
 * unrelated host. The test searches for a secret's value in every place where it must not appear.
 * To prove that the search works, it also searches one place where the value must appear.
 *
 * Other tests cover secret updates and Docker's own commands.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { asJson, type Cluster, openCluster, serviceSpec, type TaskView } from './cluster.ts'
import { pause } from './keeper-kill.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const CORES = '/var/tmp/tsswarm-secrets-cores'
const MEMORY_CHUNK_BYTES = 1 << 20
let cluster: Cluster
let manager: Host
let user: Host
let stranger: Host

beforeAll(async () => {
  cluster = await openCluster(15, { hosts: 3, managers: 1 })
  manager = cluster.host(1)
  user = cluster.host(2)
  stranger = cluster.host(3)
})

afterAll(() => {
  cluster.close()
  rmSync(CORES, { recursive: true, force: true })
})

test('a secret’s value is only in the memory of its container and of managers', async () => {
  const value = randomBytes(20).toString('hex')
  await give(['secret', 'create', 'key', '-'], value)
  await createUser('web', 'key')
  const [task] = await cluster.untilRunning(manager, 'web', 1)

  const folders = [
    cluster.state.place.folder,
    ...cluster.hosts.map((host) => openHostPaths(host.stateDirectory).runDirectory),
  ]
  expect(await listFilesWith(value, folders)).toEqual([contentOf(task)])
  expect(listProcessesTold(value)).toEqual([])
  // Positive control: the manager must have the secret in its memory, which proves that the search
  // of process memory works.
  expect(await isInMemory(manager.pid, value)).toBe(true)
  expect(await isInMemory(stranger.pid, value)).toBe(false)
  for (const host of cluster.hosts) expect(await listAnswersWith(value, host)).toEqual([])

  await cluster.call(manager, 'DELETE', '/services/web')
  await waitFor('the memory to be given back', WAIT_MS, async () =>
    existsSync(contentOf(task)) ? undefined : true,
  )
  expect(await listFilesWith(value, folders)).toEqual([])
  await mustTsswarm(manager, 'secret', 'rm', 'key')
})

describe('a core dump of the CLI', () => {
  // The test runs twice. A normal core dump must not contain the secret. As a positive control, a
  // dump of all memory must contain it.
  const filters = [
    ['has nothing of what it was given', undefined, false],
    ['would have it, were its memory in there', '0x33', true],
  ] as const
  test.for(filters)('%s', async ([, filter, isFound], { skip }) => {
    const value = randomBytes(20).toString('hex')
    rmSync(CORES, { recursive: true, force: true })
    mkdirSync(CORES, { mode: 0o700 })
    const script = 'ulimit -c unlimited; exec "$0" secret create key -'
    const child = spawn('sh', ['-c', script, TSSWARM], { cwd: CORES, env: environment() })
    const ended = new Promise((resolve) => child.on('exit', (_code, signal) => resolve(signal)))
    // Append enough newlines to overfill the pipe buffer. The write then completes only after
    // tsswarm has read the secret.
    await new Promise((resolve) => child.stdin.write(value + '\n'.repeat(1 << 20), resolve))
    const own = `/proc/${child.pid}/coredump_filter`
    if (filter === undefined) expect(readFileSync(own, 'utf8')).toBe('00000000\n')
    else writeFileSync(own, filter)

    child.kill('SIGABRT')

    expect(await ended).toBe('SIGABRT')
    const isElsewhere = /^[|/]/.test(readFileSync('/proc/sys/kernel/core_pattern', 'utf8'))
    skip(isElsewhere, 'a kernel that writes core dumps to the current folder')
    const cores = readdirSync(CORES).map((name) => join(CORES, name))
    expect(cores).toHaveLength(1)
    expect(await listFilesWith(value, cores)).toEqual(isFound ? cores : [])
  })
})

test('an update of a secret replaces containers, a rollback restores the old value, and used versions stay', async () => {
  await give(['secret', 'create', 'word', '-'], 'one')
  await createUser('reader', 'word')
  const [first] = await cluster.untilRunning(manager, 'reader', 1)
  const told = [readFileSync(contentOf(first), 'utf8')]

  await give(['secret', 'update', 'word', '-'], 'two')
  const second = await untilOther(first)
  // The old container saw the old secret value. The new container must see the new one.
  told.push(readFileSync(contentOf(second), 'utf8'))
  await waitFor('the update to be over', WAIT_MS, async () => {
    const service = asJson(await cluster.call(manager, 'GET', '/services/reader'))
    return asJson(service['UpdateStatus'])['State'] === 'completed' ? true : undefined
  })
  await mustTsswarm(manager, 'service', 'rollback', '-d', 'reader')
  told.push(readFileSync(contentOf(await untilOther(second)), 'utf8'))

  expect(told).toEqual(['one', 'two', 'one'])
  await expect(mustTsswarm(manager, 'secret', 'rm', 'word')).rejects.toThrow(/reader/)
  await cluster.call(manager, 'DELETE', '/services/reader')
  await mustTsswarm(manager, 'secret', 'rm', 'word')
})

test('docker secret, docker config and docker events work at a daemon', async () => {
  const since = (Date.now() / 1_000).toFixed(3)
  for (const kind of ['secret', 'config']) {
    const id = await docker([kind, 'create', '-l', 'a=b', 'given', '-'], 'data')
    expect(await docker([kind, 'ls', '-q'])).toBe(id)
    await createUser(`with-${kind}`, 'given', kind)
    await cluster.untilRunning(manager, `with-${kind}`, 1)
    await expect(docker([kind, 'rm', 'given'])).rejects.toThrow(`with-${kind}`)
    await cluster.call(manager, 'DELETE', `/services/with-${kind}`)
    expect(await docker([kind, 'rm', 'given'])).toBe('given')
  }

  const until = String(Math.ceil(Date.now() / 1_000) + 1)
  const format = '{{.Type}} {{.Action}} {{index .Actor.Attributes "name"}}'
  const window = ['--since', since, '--until', until, '--format', format]
  const ofData = ['--filter', 'type=secret', '--filter', 'type=config']
  const ofContainers = ['--filter', 'event=start', '--filter', 'service=with-secret']

  expect((await docker(['events', ...window, ...ofData])).split('\n')).toEqual([
    ...['secret create given', 'secret remove given'],
    ...['config create given', 'config remove given'],
  ])
  expect(await docker(['events', ...window, ...ofContainers])).toMatch(
    /^container start with-secret\.1\.\w+$/,
  )
})

/**
 * Creates a service that mounts the secret or config named `data`. The service's task is pinned to
 * the cluster's second host.
 */
async function createUser(name: string, data: string, kind = 'secret'): Promise<void> {
  const object = asJson(await cluster.call(manager, 'GET', `/${kind}s/${data}`))
  const spec = serviceSpec({ name, constraints: [`node.hostname==${user.name}`] })
  const task = asJson(spec['TaskTemplate'])
  const [list, prefix] = kind === 'secret' ? ['Secrets', 'Secret'] : ['Configs', 'Config']
  const file = { Name: data, UID: '0', GID: '0', Mode: 0o400 }
  const reference = { [`${prefix}ID`]: object['ID'], [`${prefix}Name`]: data, File: file }
  await cluster.call(manager, 'POST', '/services/create', {
    ...spec,
    UpdateConfig: { Parallelism: 1, Monitor: 1e9 },
    TaskTemplate: {
      ...task,
      ContainerSpec: { ...asJson(task['ContainerSpec']), [list]: [reference] },
    },
  })
}

/** Returns the host path of the task's first secret or config. The file is on a tmpfs. */
function contentOf(task: TaskView | undefined): string {
  const { runDirectory } = openHostPaths(user.stateDirectory)
  return join(runDirectory, 'contents', task?.id ?? '', '0')
}

function untilOther(former: TaskView | undefined): Promise<TaskView> {
  return waitFor('another container', WAIT_MS, async () => {
    const tasks = await cluster.listTasks(manager, 'reader')
    const wanted = tasks.filter(({ desired }) => desired === 'running')
    const [task] = wanted
    return wanted.length === 1 && task?.id !== former?.id && task?.state === 'running'
      ? task
      : undefined
  })
}

function environment(): NodeJS.ProcessEnv {
  return { ...process.env, TSSWARM_HOST: `unix://${manager.socket}` }
}

/** Runs a `tsswarm` command on the manager with `input` as its stdin. */
function give(args: readonly string[], input: string): Promise<string> {
  return outputOf(spawn(TSSWARM, args, { env: environment() }), input)
}

function docker(args: readonly string[], input = ''): Promise<string> {
  return outputOf(spawn('docker', ['-H', `unix://${manager.socket}`, ...args]), input)
}

async function outputOf(child: ChildProcess, input: string): Promise<string> {
  const { stdin, stdout, stderr } = child
  if (stdin === null || stdout === null || stderr === null) throw new Error('no streams')
  const ended = new Promise((resolve) => child.on('close', resolve))
  stdin.end(input)
  const [code, out, err] = await Promise.all([ended, text(stdout), text(stderr)])
  if (code !== 0) throw new Error(`${child.spawnargs.join(' ')}: ${err.trim()}`)
  return out.trim()
}

/**
 * Returns the strings to search for: the plain value and its base64 encodings. There are three
 * encodings, because base64 depends on the value's offset modulo 3 in a longer text.
 */
function formsOf(value: string): readonly string[] {
  const encoded = [0, 1, 2].map((before) =>
    Buffer.from('x'.repeat(before) + value)
      .toString('base64')
      .slice(before === 0 ? 0 : before + 1, -4),
  )
  return [value, ...encoded]
}

async function listFilesWith(value: string, paths: readonly string[]): Promise<readonly string[]> {
  // Pass the secret to `grep` on stdin, because the test also checks that no process has the secret
  // in its arguments.
  const run = promisify(execFile)('grep', ['-rlaF', '-D', 'skip', '-f', '-', ...paths])
  run.child.stdin?.end(formsOf(value).join('\n'))
  // grep exits with an error if it finds nothing or if a file vanishes during the search. Use its
  // output anyway.
  const { stdout } = await run.catch((error: unknown) => ({ stdout: '', ...Object(error) }))
  return String(stdout)
    .split('\n')
    .filter((line) => line !== '')
}

/** Returns the processes that have the secret value in their arguments or environment variables. */
function listProcessesTold(value: string): readonly string[] {
  const forms = formsOf(value)
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => [`/proc/${pid}/cmdline`, `/proc/${pid}/environ`])
    .filter((path) => {
      const told = readIfThere(path)
      return forms.some((form) => told.includes(form))
    })
}

function readIfThere(path: string): string {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return ''
  }
}

/** Whether the process's memory contains the value. Only resident pages are searched. */
async function isInMemory(pid: number, value: string): Promise<boolean> {
  // A running process could unmap a region while it is being read.
  await pause(pid)
  try {
    return searchMemory(pid, value)
  } finally {
    process.kill(pid, 'SIGCONT')
  }
}

function searchMemory(pid: number, value: string): boolean {
  const forms = formsOf(value)
  const maps = readFileSync(`/proc/${pid}/smaps`, 'utf8').matchAll(
    /^([0-9a-f]+)-([0-9a-f]+) rw[\s\S]*?^Rss: +(\d+) kB/gm,
  )
  const file = openSync(`/proc/${pid}/mem`, 'r')
  const chunk = Buffer.alloc(MEMORY_CHUNK_BYTES)
  try {
    for (const [, begin = '', end = '', residentKb] of maps) {
      if (residentKb === '0') continue
      const last = Number.parseInt(end, 16)
      // Read the memory in overlapping chunks, to find a secret that straddles a chunk boundary.
      for (let at = Number.parseInt(begin, 16); at < last; at += chunk.length - 4_096) {
        const bytes = readSync(file, chunk, 0, Math.min(chunk.length, last - at), at)
        if (forms.some((form) => chunk.subarray(0, bytes).includes(form))) return true
      }
    }
    return false
  } finally {
    closeSync(file)
  }
}

/** Queries the host's API and returns the paths whose responses contain the secret value. */
async function listAnswersWith(value: string, host: Host): Promise<readonly string[]> {
  const nowS = Math.floor(Date.now() / 1_000)
  const paths = [
    ...['/secrets', '/secrets/key', '/services', '/services/web', '/tasks', '/nodes', '/swarm'],
    ...['/info', `/events?since=1&until=${nowS}`, '/services/web/logs?stdout=1&stderr=1'],
  ]
  const found: string[] = []
  for (const path of paths) {
    const { body } = await callApi({ socket: host.socket, path })
    const told = JSON.stringify(body)
    if (formsOf(value).some((form) => told.includes(form))) found.push(path)
  }
  return found
}
