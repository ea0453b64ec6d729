/**
 * Tests the containerd runtime as root on a real host, with the keeper, containerd and runc. The
 * images contain only busybox and are loaded from files. `registry.test.ts` covers pulls. Each test
 * creates its own containers and waits for conditions, never for a fixed time.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  formatOciArchive,
  imageFile,
  imageFolder,
  imageLink,
} from '../../deploy/quickstart/image.ts'
import { inNamespace, newContainerdClient } from '../../engine/containerd/client.ts'
import { type ContainerdRuntime, openContainerd } from '../../engine/containers/containerd.ts'
import type { LogPiece } from '../../engine/logs/log-file.ts'
import type { Container, Exit } from '../../engine/runtime/runtime.ts'
import { copyInto } from '../../engine/volumes/copy-into.ts'
import { TASK_ID_LABEL } from '../../lib/docker/labels.ts'
import { silentLog } from '../../lib/log.ts'
import { FenceFiles } from '../../node/io/fence-files.ts'
import { emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import {
  type ContainerSpec,
  type Device,
  emptyContainerSpec,
  emptyDevice,
  emptyFileReference,
  emptyMount,
  emptyNetworkAttachment,
  emptyResourceRequirements,
  emptyTaskSpec,
  type FileReference,
  type Mount,
  type ResourceRequirements,
  type TaskSpec,
} from '../../proto/gen/specs.ts'
import { emptyPortConfig, emptyResources } from '../../proto/gen/types.ts'
import { network } from '../build.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { textOf } from '../log-pieces.ts'
import { openTestHost, type TestHost } from './keeper-host.ts'

const forever = new AbortController().signal
let world: TestHost
let images: string
let runtime: ContainerdRuntime
let exits: Exit[] = []
let taskCount = 0
const made: Task[] = []

beforeAll(async () => {
  world = await openTestHost()
  images = mkdtempSync('/var/tmp/tsswarm-images-')
  const plain = buildImage({ name: 'plain:1', layers: [busyboxLayer()], config: { Cmd: ['sh'] } })
  const rich = buildImage({
    name: 'rich:1',
    layers: [busyboxLayer(), richLayer(), [imageFile('srv/data/second', '2')]],
    config: {
      Entrypoint: ['echo', 'entry'],
      Cmd: ['command'],
      Env: ['FROM=image', 'BOTH=image'],
      WorkingDir: '/srv',
      User: 'web',
      Volumes: { '/srv/data': {} },
      StopSignal: 'SIGINT',
    },
  })
  writeFileSync(join(images, 'plain.tar'), formatOciArchive([plain]))
  writeFileSync(join(images, 'rich.tar'), formatDockerArchive(rich))
  runtime = await openRuntime()
})

afterEach(async () => {
  for (const task of made.splice(0)) await runtime.remove(task.id)
  exits = []
})

afterAll(async () => {
  await runtime.close()
  await world.close()
  rmSync(images, { recursive: true })
})

async function openRuntime(): Promise<ContainerdRuntime> {
  const opened = await openContainerd({
    host: world.host,
    programs: newLocalPrograms(world.paths.runDirectory),
    stateDirectory: world.paths.stateDirectory,
    imagesDirectory: images,
    log: silentLog,
  })
  opened.watch((exit) => exits.push(exit))
  return opened
}

function richLayer(): ReturnType<typeof busyboxLayer> {
  return [
    imageFolder('srv'),
    { ...imageFolder('srv/data', 0o750), uid: 33, gid: 34 },
    { ...imageFile('srv/data/first', '1'), uid: 33, gid: 34 },
    imageLink('srv/data/link', '/etc/passwd'),
    imageLink('linked', '/srv/data'),
    imageLink('outside', '/../../../../../../../../var/tmp'),
  ]
}

type Changes = Partial<Omit<ContainerSpec, 'mounts'>> & {
  readonly mounts?: readonly Partial<Mount>[]
  readonly task?: Partial<TaskSpec>
}

function newTask({ task = {}, mounts = [], ...container }: Changes = {}): Task {
  const id = `e2e${String(taskCount++).padStart(5, '0')}${process.pid.toString(36)}`.padEnd(25, 'x')
  const spec: ContainerSpec = {
    ...emptyContainerSpec,
    image: 'plain:1',
    stopGraceMs: 1_000,
    ...container,
    mounts: mounts.map((mount) => ({ ...emptyMount, ...mount })),
  }
  const made_ = {
    ...emptyTask,
    id,
    slot: 1,
    serviceId: 'service1',
    nodeId: 'node1',
    serviceAnnotations: { name: 'web', labels: new Map() },
    spec: { ...emptyTaskSpec, ...task, container: spec },
  }
  made.push(made_)
  return made_
}

async function run(command: string, changes: Changes = {}): Promise<Task> {
  const task = newTask({ command: ['sh', '-c', command], ...changes })
  await runtime.prepare(task, forever)
  await runtime.start(task)
  return task
}

async function until<T>(look: () => T | undefined | Promise<T | undefined>): Promise<T> {
  for (;;) {
    const found = await look()
    if (found !== undefined && found !== false) return found
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}

const exitOf = (task: Task): Promise<Exit> =>
  until(() => exits.find((exit) => exit.taskId === task.id))

async function output(task: Task, stream?: 'stdout' | 'stderr'): Promise<string> {
  const pieces: LogPiece[] = []
  const options = { follow: false, tail: -1, sinceMs: 0, untilMs: 0, signal: forever }
  const wanted = { stdout: stream !== 'stderr', stderr: stream !== 'stdout' }
  for await (const piece of runtime.logs(task.id, { ...options, ...wanted })) pieces.push(piece)
  return textOf(pieces).replace(/\n$/, '')
}

/** Runs a command to completion and returns its stdout and stderr. */
async function outputOf(command: string, changes: Changes = {}): Promise<string> {
  const task = await run(`exec 2>&1; ${command}`, changes)
  await exitOf(task)
  return output(task)
}

async function lineOf(task: Task, text: string): Promise<void> {
  await until(async () => (await output(task)).includes(text) || undefined)
}

test('a container is prepared, runs, ends and is removed completely', async () => {
  const task = newTask({ command: ['sh', '-c', 'echo out; echo err >&2; exit 7'] })

  await runtime.prepare(task, forever)
  await runtime.prepare(task, forever)
  expect(await runtime.list()).toMatchObject([{ taskId: task.id, state: 'created' }])
  const started = await runtime.start(task)
  expect(started).toMatchObject({ containerId: task.id, hostPorts: [] })
  expect(started.pid).toBeGreaterThan(1)
  expect(await exitOf(task)).toMatchObject({ exitCode: 7, oomKilled: false, error: '' })
  expect([await output(task, 'stdout'), await output(task, 'stderr')]).toEqual(['out', 'err'])
  expect(await runtime.list()).toMatchObject([
    { taskId: task.id, state: 'exited', pid: 0, exit: { exitCode: 7 } },
  ])
  await expect(runtime.start(task)).rejects.toThrow('has already been started')

  await runtime.remove(task.id)
  await runtime.remove(task.id)

  expect(await runtime.list()).toEqual([])
  expect(exits).toHaveLength(1)
  expect(existsSync(join(world.paths.logDirectory, task.id))).toBe(false)
  expect(existsSync(join(world.paths.stateDirectory, 'tasks', task.id))).toBe(false)
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(task.id)
})

test('a task that was removed after its preparation cannot be started', async () => {
  const task = newTask({ command: ['true'] })
  await runtime.prepare(task, forever)

  await runtime.remove(task.id)

  await expect(runtime.start(task)).rejects.toThrow('is not prepared')
})

test('ctr lists the task’s own id in namespace tsswarm, with Swarm’s labels', async () => {
  const task = await run('sleep 1000', {
    labels: new Map([
      ['mine', 'yes'],
      ['long', 'x'.repeat(9_000)],
    ]),
  })
  const ctr = ['ctr', '--address', world.paths.containerdSocket, '--namespace', 'tsswarm']

  const tasks = await world.keeper.run([...ctr, 'tasks', 'list'])
  const { stdout } = await world.keeper.run([...ctr, 'containers', 'info', task.id])

  expect(tasks.stdout).toMatch(new RegExp(`^${task.id}\\s+\\d+\\s+RUNNING`, 'm'))
  expect(JSON.parse(stdout).Labels).toMatchObject({
    mine: 'yes',
    'com.docker.swarm.task.id': task.id,
    'com.docker.swarm.task.name': `web.1.${task.id}`,
    'com.docker.swarm.node.id': 'node1',
    'com.docker.swarm.service.id': 'service1',
    'com.docker.swarm.service.name': 'web',
  })
})

test('reserved labels have no effect, an older record is cleaned, and a damaged one is reported', async () => {
  const given = { 'containerd.io/restart.status': 'stopped', 'io.tsswarm.exit': 'x' }
  const task = await run('sleep 1000', { labels: new Map(Object.entries(given)) })
  const ctr = ['ctr', '--address', world.paths.containerdSocket, '--namespace', 'tsswarm']
  const listReserved = async (): Promise<readonly string[]> => {
    const { stdout } = await world.keeper.run([...ctr, 'containers', 'info', task.id])
    return Object.keys(JSON.parse(stdout).Labels).filter((name) => name in given)
  }
  expect(await listReserved()).toEqual([])
  await runtime.close()
  const labels = [...Object.entries(given).map((pair) => pair.join('=')), 'io.tsswarm.ports=x']
  await world.keeper.run([...ctr, 'containers', 'label', task.id, ...labels])
  expect(await listReserved()).toHaveLength(2)

  runtime = await openRuntime()

  expect(await listReserved()).toEqual([])
  expect(await runtime.list()).toMatchObject([{ taskId: task.id, state: 'running' }])
  expect(await runtime.listDamaged()).toMatchObject([{ name: `container web.1.${task.id}` }])
  const plugins = await world.keeper.run([...ctr, 'plugins', 'list'])
  expect(plugins.stdout).toContain('overlayfs')
  expect(plugins.stdout).not.toMatch(/restart.*ok/)
})

test('the image and the service define command, user and directory', async () => {
  const rich = newTask({ image: 'rich:1', env: ['BOTH=service', 'OWN=1'] })
  await runtime.prepare(rich, forever)
  await runtime.start(rich)
  expect(await exitOf(rich)).toMatchObject({ exitCode: 0 })
  expect(await output(rich)).toBe('entry command')

  const shown = await outputOf('id; pwd; hostname; env | sort; umask; cat /etc/hostname', {
    image: 'rich:1',
    env: ['BOTH=service', 'OWN=1', 'HOME=/x'],
    hostname: 'box',
  })

  const lines = shown.split('\n')
  expect(lines[0]).toBe('uid=33(web) gid=34(www) groups=11(audio),34(www)')
  expect(lines.slice(1, 3)).toEqual(['/srv', 'box'])
  for (const line of ['BOTH=service', 'FROM=image', 'OWN=1', 'HOSTNAME=box', '0022', 'box']) {
    expect(lines).toContain(line)
  }
})

test.each([
  ['0:0', 'uid=0(root) gid=0(root)'],
  ['web:audio', 'uid=33(web) gid=11(audio)'],
  ['1234', 'uid=1234 gid=0(root)'],
])('user %s', async (user, expected) => {
  expect((await outputOf('id', { user })).split(' groups')[0]).toBe(expected)
})

test('additional groups are found in the image, and a missing working directory is created', async () => {
  const changes = { user: 'web', groups: ['wheel', '4711'], dir: '/new/folder' }

  expect(await outputOf('id -G; pwd', { image: 'rich:1', ...changes })).toBe(
    '34 10 11 4711\n/new/folder',
  )
})

test('templates are expanded with values of the task and its node', async () => {
  const shown = await outputOf('hostname; echo $AT; ls -d /mnt/*', {
    hostname: '{{.Service.Name}}-{{.Task.Slot}}',
    env: ['AT={{.Node.ID}} {{.Node.Hostname}}'],
    mounts: [{ type: 'tmpfs', target: '/mnt/{{.Service.Name}}' }],
  })

  expect(shown.split('\n')).toEqual(['web-1', `node1 ${hostname()}`, '/mnt/web'])
})

test('invalid tasks are refused before anything runs', async () => {
  const cases: readonly (readonly [Changes, string])[] = [
    [{ image: 'plain:1', user: 'nobody' }, 'unable to find user nobody'],
    [
      { mounts: [{ type: 'bind', source: '/nowhere', target: '/x' }] },
      'invalid mount config for type "bind": bind source path does not exist: /nowhere',
    ],
    [
      { task: { networks: [{ ...emptyNetworkAttachment, target: 'front' }] } },
      'network "front" cannot be joined',
    ],
    [{ stopSignal: 'SIGNOPE' }, 'invalid signal: SIGNOPE'],
    [{ capabilityAdd: ['NOPE'] }, 'unknown capability "NOPE"'],
    [{ image: '127.0.0.1:1/none:1' }, 'cannot reach http'],
    [{ image: 'UPPER' }, 'must be lowercase'],
  ]
  for (const [changes, message] of cases) {
    await expect(runtime.prepare(newTask(changes), forever)).rejects.toThrow(message)
  }
  const missing = newTask({ command: ['/no/such/program'] })
  await runtime.prepare(missing, forever)

  await expect(runtime.start(missing)).rejects.toThrow('/no/such/program')

  const listed = (await runtime.list()).find(({ taskId }) => taskId === missing.id)
  expect(listed).toMatchObject({ state: 'exited', exit: { exitCode: -1 } })
  expect(listed?.exit?.error).toContain('/no/such/program')
})

test('stop sends the image’s signal, and SIGKILL after the grace period', async () => {
  const polite = await run(
    'trap "echo got int; exit 3" INT; echo ready; while :; do sleep 0.1; done',
    {
      image: 'rich:1',
      stopGraceMs: 30_000,
    },
  )
  const stubborn = await run('trap "" TERM; echo ready; (trap "" TERM; sleep 1000) & sleep 1000', {
    stopGraceMs: 300,
  })
  await lineOf(polite, 'ready')
  await lineOf(stubborn, 'ready')

  await Promise.all([runtime.stop(polite), runtime.stop(stubborn)])

  expect(await exitOf(polite)).toMatchObject({ exitCode: 3, oomKilled: false })
  expect(await output(polite)).toContain('got int')
  expect(await exitOf(stubborn)).toMatchObject({ exitCode: 137, oomKilled: false })
  await runtime.stop(stubborn)
  await runtime.stop(newTask())
})

test('the exit of a task that stops for its host’s shutdown is not blamed on the task', async () => {
  const task = await run('trap "exit 0" TERM; echo ready; while :; do sleep 0.1; done')
  await lineOf(task, 'ready')

  await runtime.stop(task, { isHostGoing: true })

  const exit = { exitCode: 0, error: 'its host was shut down' }
  expect(await exitOf(task)).toMatchObject(exit)
  expect((await runtime.list()).find(({ taskId }) => taskId === task.id)).toMatchObject({ exit })
})

test('a service’s stop signal takes precedence over the image’s', async () => {
  const task = await run('trap "exit 4" USR1; echo ready; while :; do sleep 0.1; done', {
    image: 'rich:1',
    stopSignal: 'SIGUSR1',
    stopGraceMs: 30_000,
  })
  await lineOf(task, 'ready')

  await runtime.stop(task)

  expect(await exitOf(task)).toMatchObject({ exitCode: 4 })
})

test('the keeper stops containers whose leases have run out, and no others', async () => {
  const script = 'trap "exit 3" INT; echo ready; while :; do sleep 0.1; done'
  const [polite, late, leased] = [
    await run(script, { image: 'rich:1' }),
    await run(script),
    await run(script),
  ]
  await lineOf(polite, 'ready')
  const signal = await runtime.readStopSignal(polite.id)
  const never = Number.MAX_SAFE_INTEGER
  const files = new FenceFiles(world.paths.runDirectory)
  onTestFinished(() => files.writeLeases([]))

  files.writeLeases([
    { taskId: leased.id, signal, stopBootMs: never, killBootMs: never },
    { taskId: polite.id, signal, stopBootMs: 0, killBootMs: never },
    { taskId: late.id, signal, stopBootMs: 0, killBootMs: 0 },
  ])
  await world.keeper.watchLeases()

  expect([await exitOf(polite), await exitOf(late)]).toMatchObject([
    { exitCode: 3 },
    { exitCode: 137 },
  ])
  expect([polite, late, leased].map(({ id }) => files.wasStopped(id))).toEqual([true, true, false])
  expect(await runtime.list()).toContainEqual(
    expect.objectContaining({ taskId: leased.id, state: 'running' }),
  )
})

test('limits of memory, processes and CPU are enforced, and an OOM kill is reported', async () => {
  const task = {
    resources: {
      ...emptyResourceRequirements,
      limits: { ...emptyResources, nanoCpus: 500_000_000, memoryBytes: 32 << 20 },
      pidsLimit: 20,
    },
  }
  const hungry = await run('echo start; x=a; while :; do x=$x$x; done', { task })
  const forking = await outputOf('for i in $(seq 30); do sleep 5 & done; echo done', { task })
  const idle = await run('sleep 1000', { task })

  expect(await exitOf(hungry)).toMatchObject({ exitCode: 137, oomKilled: true, error: '' })
  expect(forking).toContain("can't fork")
  expect(readCgroup(idle, 'cpu', 'cpu.cfs_quota_us', 'cpu.max')).toMatch(/^50000( 100000)?$/)
  expect(readCgroup(idle, 'memory', 'memory.limit_in_bytes', 'memory.max')).toBe(String(32 << 20))
  expect(readCgroup(idle, 'pids', 'pids.max', 'pids.max')).toBe('20')
})

test('an OOM kill of a child process is reported while the container runs', async () => {
  const limits = { ...emptyResources, memoryBytes: 32 << 20 }
  const task = { resources: { ...emptyResourceRequirements, limits, swapBytes: 0 } }
  const killed = new Set<string>()
  runtime.standalone.watchOomKills((id) => killed.add(id))

  const parent = await run('(x=a; while :; do x=$x$x; done); sleep 1000', { task })

  await expect.poll(() => killed.has(parent.id)).toBe(true)
  await runtime.inspection.signal(parent.id, 9)
  expect(await exitOf(parent)).toMatchObject({ oomKilled: true })
})

test('swap is limited, and swappiness is set if the host supports it', async () => {
  const limits = { ...emptyResources, memoryBytes: 32 << 20 }
  const of = (part: Partial<ResourceRequirements>): Changes => ({
    task: { resources: { ...emptyResourceRequirements, limits, ...part } },
  })
  const isFirst = !existsSync('/sys/fs/cgroup/cgroup.controllers')

  const task = await run('sleep 1000', of({ swapBytes: 8 << 20 }))

  expect(readCgroup(task, 'memory', 'memory.memsw.limit_in_bytes', 'memory.swap.max')).toBe(
    String(isFirst ? 40 << 20 : 8 << 20),
  )
  const swappy = newTask({ command: ['sleep', '1000'], ...of({ memorySwappiness: 7 }) })
  await runtime.prepare(swappy, forever)
  await runtime.start(swappy)
  if (isFirst) expect(readCgroup(swappy, 'memory', 'memory.swappiness', '')).toBe('7')
})

function readCgroup(task: Task, hierarchy: string, v1: string, v2: string): string {
  const path = `tsswarm/${world.paths.hash}/${task.id}`
  const file = existsSync('/sys/fs/cgroup/cgroup.controllers')
    ? `/sys/fs/cgroup/${path}/${v2}`
    : `/sys/fs/cgroup/${hierarchy}/${path}/${v1}`
  return readFileSync(file, 'utf8').trim()
}

test('root in a container cannot access the host', async () => {
  const attempts = [
    'echo "|/bin/x" > /proc/sys/kernel/core_pattern',
    'echo b > /proc/sysrq-trigger',
    'echo 1 > /proc/sys/vm/drop_caches',
    'echo 0 > /proc/irq/default_smp_affinity',
    'echo 1 > /sys/kernel/profiling',
    'echo mem > /sys/power/state',
    'mkdir /sys/fs/cgroup/memory/x || mkdir /sys/fs/cgroup/x',
    'mount -t tmpfs none /tmp',
    'mount -o remount,rw /sys',
    'umount /proc/kcore',
    'unshare -m true',
    'mknod /tmp/disk b 254 0; head -c 1 /tmp/disk',
    'mknod /tmp/mem c 1 1; head -c 1 /tmp/mem',
    'mknod /tmp/kmsg c 1 11; head -c 1 /tmp/kmsg',
    'dmesg',
    'chroot /proc/1/root/../../.. true 2>/dev/null; ls /var/lib/containerd',
    'date -s 2000-01-01 > /dev/null; [ "$(date +%Y)" = 2000 ]',
    'swapoff -a; ip link add type dummy',
    'head -c 1 /dev/mem',
  ]
  const script = attempts
    .map((attempt, at) => `if (${attempt}); then echo "BROKE ${at}"; fi`)
    .join('\n')

  const shown = await outputOf(`${script}\necho finished`)
  const masked = await outputOf(
    'for f in kcore timer_list keys interrupts; do [ ! -e /proc/$f ] || wc -c < /proc/$f; done; ls /sys/firmware | wc -l',
  )

  expect(shown).toContain('finished')
  expect(shown).not.toContain('BROKE')
  // Like Docker, the runtime masks sensitive paths: a masked file or folder appears empty in the
  // container.
  expect(masked.split('\n').filter((line) => line !== '0')).toEqual([])
})

test('containers do not inherit containerd’s limits and OOM score', async () => {
  const shown = await outputOf(
    'cat /proc/self/oom_score_adj; ulimit -n; ulimit -Hn; ulimit -c; ulimit -Hc; ulimit -u; ' +
      'grep -E "^(CapBnd|Seccomp|NoNewPrivs):" /proc/self/status; cat /proc/self/cgroup | head -1',
  )

  const lines = shown.split('\n')
  const openFiles = String(openFilesMax())
  expect(lines.slice(0, 4)).toEqual(['0', openFiles, openFiles, '0'])
  expect(lines.find((line) => line.startsWith('CapBnd'))).toContain('00000000a80425fb')
  expect(lines.find((line) => line.startsWith('Seccomp'))).toContain('2')
  expect(shown).not.toContain(world.paths.hash)
})

/**
 * Returns the expected open file limit for containers: Docker's default, or the current hard limit
 * if it cannot be raised.
 */
function openFilesMax(): number {
  const status = readFileSync('/proc/self/status', 'utf8')
  const held = BigInt(`0x${/^CapEff:\s*(\w+)$/m.exec(status)?.[1]}`)
  if ((held >> 24n) & 1n) return 1_048_576
  return Number(/^Max open files +\S+ +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1])
}

test('capabilities are added and dropped, and a read-only root cannot be changed', async () => {
  const dropped = await outputOf('chown 1 /tmp && echo BROKE; echo end', {
    capabilityDrop: ['ALL'],
  })
  const added = await outputOf('grep CapEff /proc/self/status', { capabilityAdd: ['NET_ADMIN'] })
  const readOnly = await outputOf('echo x > /x || echo refused; echo y > /dev/shm/y && echo fine', {
    readOnly: true,
  })

  expect(dropped).not.toContain('BROKE')
  expect(added).toContain('a80435fb')
  expect(readOnly.split('\n').slice(-2)).toEqual(['refused', 'fine'])
})

test('a new named volume is a copy of the image’s folder, and outlives its containers', async () => {
  const mounts = [{ type: 'volume', source: 'data', target: '/srv/data' }] as const
  const changes = { image: 'rich:1', user: 'root', mounts }

  const first = await outputOf(
    'stat -c "%U %a" .data /srv/data | tail -1; ls /srv/data; rm /srv/data/first; echo new > /srv/data/third',
    changes,
  )
  const second = await outputOf('ls /srv/data; readlink /srv/data/link', changes)
  const empty = await outputOf('ls /srv/data; echo end', {
    ...changes,
    mounts: [{ type: 'volume', source: 'empty', target: '/srv/data', volumeNoCopy: true }],
  })

  expect(first.split('\n').slice(-4)).toEqual(['web 750', 'first', 'link', 'second'])
  expect(second.split('\n')).toEqual(['link', 'second', 'third', '/etc/passwd'])
  expect(empty).toBe('end')
})

test('links in an image are not followed on the host', async () => {
  const task = await run('ls /x', {
    image: 'rich:1',
    user: 'root',
    mounts: [
      { type: 'volume', source: 'outside', target: '/outside' },
      { type: 'volume', source: 'linked', target: '/linked' },
      { type: 'tmpfs', target: '/x' },
    ],
  })
  await exitOf(task)
  const volume = (name: string): readonly string[] =>
    readdirSync(join(world.paths.stateDirectory, 'volumes/named', name, '_data'))

  expect(volume('outside')).toEqual([])
  expect(volume('linked')).toEqual(['first', 'link', 'second'])
})

test('an anonymous volume is removed with its container', async () => {
  const task = await run('ls /srv/data', { image: 'rich:1' })
  await exitOf(task)
  const folder = join(world.paths.stateDirectory, 'volumes/anonymous', task.id)

  expect(await output(task)).toBe('first\nlink\nsecond')
  expect(existsSync(folder)).toBe(true)
  await runtime.remove(task.id)

  expect(existsSync(folder)).toBe(false)
})

test('binds and tmpfs are mounted with their options', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-bind-')
  writeFileSync(join(folder, 'in'), 'from the host')

  const shown = await outputOf(
    'cat /b/in; echo x > /b/out || echo refused; echo y > /w/out; grep -E " /t " /proc/mounts; stat -c %a /t',
    {
      mounts: [
        { type: 'bind', source: folder, target: '/b', readOnly: true },
        { type: 'bind', source: folder, target: '/w' },
        { type: 'tmpfs', target: '/t', tmpfsSizeBytes: 1 << 20, tmpfsMode: 0o700 },
      ],
    },
  )

  expect(shown).toContain('from the host')
  expect(shown).toContain('refused')
  expect(shown).toMatch(/tmpfs \/t tmpfs rw,nosuid,nodev,noexec,relatime,size=1024k,mode=700/)
  expect(readFileSync(join(folder, 'out'), 'utf8')).toBe('y\n')
  rmSync(folder, { recursive: true })
})

test('root cannot write to a read-only tmpfs with a config, but to a volume in it', async () => {
  const script = 'exec 2>&1; cat /t/sub/conf; touch /t/new /t/sub/new /t/sub/conf /t/v/new; ls /t/v'
  const task = newTask({
    command: ['sh', '-c', script],
    mounts: [
      { type: 'tmpfs', target: '/t', readOnly: true },
      { type: 'volume', target: '/t/v' },
    ],
    configs: [{ ...emptyFileReference, id: 'c', name: 'c', target: '/t/sub/conf', mode: 0o444 }],
  })

  await runtime.prepare(task, forever)
  await runtime.start(task, new Map([['c', { data: Buffer.from('text\n'), isTemplate: false }]]))
  await exitOf(task)

  expect((await output(task)).split('\n')).toEqual([
    'text',
    ...['new', 'sub/new', 'sub/conf'].map((path) => `touch: /t/${path}: Read-only file system`),
    'new',
  ])
})

test('a bind includes submounts, can make them read-only, and can create its source', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-bind-')
  mkdirSync(join(folder, 'below'))
  await world.host.run(['mount', '-t', 'tmpfs', 'tmpfs', join(folder, 'below')])
  writeFileSync(join(folder, 'below/in'), '')
  const bind = { type: 'bind', source: folder } as const

  const shown = await outputOf(
    [
      'for at in all top alone; do ls /$at/below; (echo x > /$at/below/$at) 2>/dev/null && echo wrote $at; done',
      'echo x > /made/file && echo wrote made',
    ].join('; '),
    {
      mounts: [
        { ...bind, target: '/all', readOnly: true, readOnlyForceRecursive: true },
        { ...bind, target: '/top', readOnly: true, readOnlyNonRecursive: true },
        { ...bind, target: '/alone', bindNonRecursive: true },
        { ...bind, source: join(folder, 'new/made'), target: '/made', bindCreateSource: true },
      ],
    },
  )

  expect(shown.split('\n')).toEqual([...['in', 'in', 'wrote top', 'wrote alone', 'wrote made']])
  expect(readFileSync(join(folder, 'new/made/file'), 'utf8')).toBe('x\n')
  await world.host.run(['umount', join(folder, 'below')])
  expect(readdirSync(join(folder, 'below'))).toEqual(['alone'])
  rmSync(folder, { recursive: true })
})

test('a bind propagates later mounts as requested, if the host supports it', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-bind-')
  const mount = (...args: readonly string[]): Promise<unknown> => world.host.run(['mount', ...args])
  await mount('-t', 'tmpfs', '--make-private', 'tmpfs', folder)
  for (const name of ['host', 'shared', 'slave']) mkdirSync(join(folder, name))
  const bind = { type: 'bind', source: folder } as const
  const binds = [
    { ...bind, target: '/private' },
    { ...bind, target: '/slave', propagation: 'rslave' },
    { ...bind, target: '/shared', propagation: 'rshared' },
  ] as const
  for (const [at, wanted] of [
    [1, 'shared or slave'],
    [2, 'shared'],
  ] as const)
    await expect(runtime.prepare(newTask({ mounts: [binds[at]] }), forever)).rejects.toThrow(
      `path ${folder} is mounted on ${folder} but it is not a ${wanted} mount`,
    )
  await mount('--make-shared', folder)

  const task = await run(
    [
      'mount -t tmpfs tmpfs /shared/shared; mount -t tmpfs tmpfs /slave/slave',
      'touch /shared/shared/in /slave/slave/in; echo mounted',
      'until [ -e /slave/host/in ]; do usleep 5000; done',
      'ls /shared/host; ls /private/host; echo end',
    ].join('; '),
    { user: 'root', privileged: true, mounts: binds },
  )
  await lineOf(task, 'mounted')
  const seen = ['shared', 'slave'].map((name) => readdirSync(join(folder, name)))
  await mount('-t', 'tmpfs', 'tmpfs', join(folder, 'host'))
  writeFileSync(join(folder, 'host/in'), '')
  await exitOf(task)

  expect(seen).toEqual([['in'], []])
  expect((await output(task)).split('\n')).toEqual(['mounted', 'in', 'end'])
  await runtime.remove(task.id)
  await world.host.run(['umount', '--recursive', folder])
  rmSync(folder, { recursive: true })
})

const PARTS = { type: 'volume', source: 'parts' } as const

test('a subpath of a volume is mounted alone, and links do not lead out of the volume', async () => {
  const links = 'ln -s /etc abs; ln -s ../../../../../../../etc up; ln -s a/b in'
  await outputOf(`cd /v; mkdir -p a/b empty; echo 1 > a/b/one; echo 2 > a/two; ${links}`, {
    mounts: [{ ...PARTS, target: '/v' }],
  })
  const part = (target: string, volumeSubpath: string): Partial<Mount> => ({
    ...PARTS,
    target,
    volumeSubpath,
  })

  const shown = await outputOf('ls /b /srv/data; cat /two; echo 3 > /b/three', {
    image: 'rich:1',
    user: 'root',
    mounts: [part('/b', 'in'), part('/two', 'a/two'), part('/srv/data', 'empty')],
  })

  expect(shown.split('\n')).toEqual([
    ...['/b:', 'one', '', '/srv/data:', 'first', 'link', 'second', '2'],
  ])
  const data = join(world.paths.stateDirectory, 'volumes/named/parts/_data')
  expect(readdirSync(join(data, 'a/b'))).toEqual(['one', 'three'])
  for (const [subpath, message] of [
    ['abs', 'path concatenation escapes the base directory'],
    ['up/passwd', 'path concatenation escapes the base directory'],
    ['none', `cannot access path "${data}/none": no such file or directory`],
  ] as const) {
    const task = newTask({ mounts: [{ ...part('/x', subpath), volumeNoCopy: true }] })
    await runtime.prepare(task, forever)
    await expect(runtime.start(task)).rejects.toThrow(message)
  }
  expect(readdirSync(join(world.paths.runDirectory, 'subpaths'))).toEqual([])
})

test('a container cannot escape by swapping a folder of a volume with a link', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-outside-')
  mkdirSync(join(folder, 'b'))
  writeFileSync(join(folder, 'b/outside'), '')
  const up = '../'.repeat(20)
  const swapping = await run(
    `cd /v; mkdir -p a/b; touch a/b/inside; ln -s ${up}${folder} link; echo ready; while :; do mv a kept; mv link a; mv a link; mv kept a; usleep 5000; done`,
    { mounts: [{ ...PARTS, source: 'swapped', target: '/v' }] },
  )
  await lineOf(swapping, 'ready')

  const seen: string[] = []
  while (seen.length < 2) {
    const mount = { ...PARTS, source: 'swapped', target: '/b', volumeSubpath: 'a/b' }
    const task = newTask({ command: ['ls', '/b'], mounts: [{ ...mount, volumeNoCopy: true }] })
    await runtime.prepare(task, forever)
    const isStarted = await runtime.start(task).then(
      () => true,
      () => false,
    )
    if (!isStarted) continue
    await exitOf(task)
    seen.push(await output(task))
  }

  expect(new Set(seen)).toEqual(new Set(['inside']))
  await runtime.stop(swapping)
  rmSync(folder, { recursive: true })
})

test('links that are placed during a copy to a volume do not redirect it', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-copy-')
  const names = Array.from({ length: 1_000 }, (_, at) => `file${at}`)
  mkdirSync(join(folder, 'from'))
  for (const name of names) writeFileSync(join(folder, 'from', name), 'overwritten')
  writeFileSync(join(folder, 'victim'), 'as it was')

  // While the copy is running, plant symbolic links in its target folder. The copy may win this
  // race and finish before any link is planted. In that case, try again with a new copy.
  const reason = await until(async () => {
    const to = mkdtempSync(join(folder, 'to-'))
    const copying = copyInto(world.host, join(folder, 'from'), to)
    const outcome = copying.then(() => 'copied', String)
    while (readdirSync(to).length === 0) await new Promise(setImmediate)
    const placed = names.toReversed().filter((name) => tryLink(`${folder}/victim`, join(to, name)))
    return placed.length > 0 ? outcome : outcome.then(() => undefined)
  })

  expect(reason).toContain('not writing through dangling symlink')
  expect(readFileSync(join(folder, 'victim'), 'utf8')).toBe('as it was')
  rmSync(folder, { recursive: true })
})

test('a read-only folder is copied to a volume', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-copy-')
  const [from, to] = [join(folder, 'from'), join(folder, 'to')]
  for (const each of [from, to]) mkdirSync(each)
  mkdirSync(join(from, 'locked'), { mode: 0o555 })
  writeFileSync(join(from, 'locked', 'file'), 'text')

  await copyInto(world.host, from, to)

  expect(readFileSync(join(to, 'locked', 'file'), 'utf8')).toBe('text')
  rmSync(folder, { recursive: true })
})

function tryLink(target: string, path: string): boolean {
  try {
    symlinkSync(target, path)
    return true
  } catch {
    return false
  }
}

test('a volume’s device stays mounted until its last container exits', async () => {
  const memory: Partial<Mount> = {
    type: 'volume',
    source: 'memory',
    target: '/m',
    volumeLabels: new Map([['of', '{{.Service.Name}}']]),
    volumeOptions: new Map([
      ...([
        ['type', 'tmpfs'],
        ['device', 'tmpfs'],
        ['o', 'size=1m'],
      ] as const),
    ]),
  }
  const show = 'ls /m; grep " /m " /proc/mounts; echo 1 > /m/$HOSTNAME'
  const first = await run(`${show}; sleep 1000`, { hostname: 'first', mounts: [memory] })
  await lineOf(first, 'size=1024k')

  const second = await outputOf(show, { hostname: 'second', mounts: [memory] })
  const other = { ...memory, volumeOptions: new Map([...(memory.volumeOptions ?? []), ['o', '']]) }
  const refused = runtime.prepare(newTask({ mounts: [other] }), forever)
  await expect(refused).rejects.toThrow("driver 'local' already has volume 'memory' with other")
  expect(second.split('\n')[0]).toBe('first')
  await runtime.close()
  runtime = await openRuntime()
  expect(await listMounted('memory')).toHaveLength(1)
  await runtime.stop(first)
  await exitOf(first)
  await until(async () => (await listMounted('memory')).length === 0 || undefined)

  expect((await runtime.volumes.list()).find(({ name }) => name === 'memory')).toMatchObject({
    labels: new Map([['of', 'web']]),
    taskIds: expect.arrayContaining([first.id]),
  })
  const third = await outputOf('ls /m; echo end', {
    mounts: [{ type: 'volume', source: 'memory', target: '/m' }],
  })
  expect(third).toBe('end')
})

/**
 * Returns the mounts on this machine that have the named volume's directory as their source or
 * target.
 */
async function listMounted(name: string): Promise<readonly string[]> {
  const table = readFileSync('/proc/self/mountinfo', 'utf8')
  return table.split('\n').filter((line) => line.includes(`/volumes/named/${name}/_data `))
}

test('a volume on a host folder is filled from the image, and the folder outlives it', async () => {
  const folder = mkdtempSync('/var/tmp/tsswarm-device-')
  const { volumes } = runtime
  const options = new Map([
    ...([
      ['type', 'none'],
      ['device', folder],
      ['o', 'bind'],
    ] as const),
  ])
  await volumes.create({ name: 'elsewhere', labels: new Map(), options })
  await expect(volumes.create({ name: 'a b', labels: new Map(), options })).rejects.toThrow(
    'includes invalid characters for a local volume name',
  )

  const task = await run('ls /srv/data; sleep 1000', {
    image: 'rich:1',
    user: 'root',
    mounts: [{ type: 'volume', source: 'elsewhere', target: '/srv/data' }],
  })
  await lineOf(task, 'second')

  await expect(volumes.remove('elsewhere')).rejects.toThrow(
    `remove elsewhere: volume is in use - [${task.id}]`,
  )
  await runtime.remove(task.id)
  await volumes.remove('elsewhere')
  await expect(volumes.remove('elsewhere')).rejects.toThrow('get elsewhere: no such volume')
  expect(readdirSync(folder)).toEqual(['first', 'link', 'second'])
  expect(statSync(folder).uid).toBe(33)
  rmSync(folder, { recursive: true })
})

test('an anonymous volume is listed with its container, and can have options', async () => {
  const anonymous = (type: string, device: string): Partial<Mount> => ({
    type: 'volume',
    target: '/x',
    volumeOptions: new Map(Object.entries({ type, device })),
  })
  const broken = newTask({ mounts: [anonymous('ext4', '/nowhere')] })
  await expect(runtime.prepare(broken, forever)).rejects.toThrow('failed to mount local volume: ')
  const memory = await run('grep " /x " /proc/mounts', { mounts: [anonymous('tmpfs', 'tmpfs')] })
  await exitOf(memory)
  expect(await output(memory)).toContain('tmpfs')
  await runtime.remove(memory.id)
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(memory.id)
  const task = newTask({ image: 'rich:1' })
  await runtime.prepare(task, forever)

  const listed = (await runtime.volumes.list()).filter(({ taskIds }) => taskIds.includes(task.id))

  expect(listed).toMatchObject([
    {
      name: expect.stringMatching(/^[0-9a-f]{64}$/),
      labels: new Map([['com.docker.volume.anonymous', '']]),
    },
  ])
  expect(await runtime.volumes.measure(listed[0]?.name ?? '')).toBeGreaterThan(0)
})

const SHOW = [
  'cat /run/secrets/key',
  'stat -c "%u %g %a" /run/secrets/key /etc/app/conf',
  'echo x > /etc/app/conf || echo refused',
  'sleep 1000',
].join('; ')

test('secrets and configs are files in memory until the container ends', async () => {
  const value = `secret-${Math.random()}`
  const refer = (id: string, part: Partial<FileReference>): FileReference => {
    return { ...emptyFileReference, id, name: id, mode: 0o440, ...part }
  }
  const task = newTask({
    command: ['sh', '-c', SHOW],
    user: '1000:7',
    secrets: [refer('s1', { target: 'key', uid: 1000, gid: 7, mode: 0o400 })],
    configs: [refer('c1', { target: '/etc/app/conf', mode: 0o444 })],
  })
  const folder = join(world.paths.runDirectory, 'contents', task.id)
  const encoder = new TextEncoder()
  const contents = new Map(
    [
      ['s1', `${value}\n`],
      ['c1', 'a = 1\n'],
    ].map(([id = '', text]) => [id, { data: encoder.encode(text), isTemplate: false }]),
  )

  await runtime.prepare(task, forever)
  await runtime.start(task, contents)
  await lineOf(task, 'refused')

  expect((await output(task, 'stdout')).split('\n').slice(0, 3)).toEqual([
    value,
    '1000 7 400',
    '0 0 444',
  ])
  expect(readFileSync(join(folder, '0'), 'utf8')).toBe(`${value}\n`)
  await runtime.stop(task)
  await until(() => !existsSync(folder) || undefined)
  // The container printed the secret, so it may appear in the container's logs. It must not appear
  // in any other file on the host.
  const found = await world.host.run(['grep', '-rlF', value, world.paths.stateDirectory])
  expect(
    found.stdout
      .trim()
      .split('\n')
      .map((path) => path.includes(world.paths.logDirectory)),
  ).toEqual([true])
})

test('a container gets the hosts, DNS, groups, sysctls, limits and OOM score of its service', async () => {
  const shown = await outputOf(
    [
      'tail -1 /etc/hosts; cat /etc/resolv.conf; id -G; cat /proc/sys/net/core/somaxconn',
      'ulimit -n; cat /proc/self/oom_score_adj; grep -E "NoNewPrivs|Seccomp:" /proc/self/status',
    ].join('; '),
    {
      hosts: ['10.9.8.7 db db.lan'],
      dns: { nameservers: ['10.9.8.6'], search: ['lan'], options: ['ndots:3'] },
      groups: ['4711'],
      sysctls: new Map([['net.core.somaxconn', '77']]),
      ulimits: [{ name: 'nofile', soft: 99, hard: 99 }],
      oomScoreAdj: 500,
      noNewPrivileges: true,
      seccompUnconfined: true,
    },
  )

  const lines = shown.split('\n')
  expect(lines.slice(0, 4)).toEqual([
    '10.9.8.7 db db.lan',
    'nameserver 10.9.8.6',
    'search lan',
    'options ndots:3',
  ])
  expect(lines.slice(4)).toEqual(['0 10 4711', '77', '99', '500', 'NoNewPrivs:\t1', 'Seccomp:\t0'])
})

test('an init forwards signals and reaps orphans', async () => {
  const task = await run(
    // The subshell exits before its background child does. The child becomes an orphan, which the
    // container's PID 1 must reap.
    'trap "echo got term; exit 3" TERM; (sleep 0.1 & echo $! > /pid) ; cat /proc/1/comm; ' +
      'while [ -e /proc/$(cat /pid) ]; do sleep 0.1; done; echo reaped; while :; do sleep 0.1; done',
    { init: true, stopGraceMs: 30_000 },
  )
  await lineOf(task, 'reaped')

  await runtime.stop(task)

  expect(await exitOf(task)).toMatchObject({ exitCode: 3 })
  expect((await output(task)).split('\n')).toEqual(['docker-init', 'reaped', 'got term'])
})

test('containers are confined by AppArmor if the node has it, unless the service disables it', async () => {
  const enabled = '/sys/module/apparmor/parameters/enabled'
  const show = 'cat /proc/self/attr/current || echo none'
  const isEnabled = existsSync(enabled) && readFileSync(enabled, 'utf8').startsWith('Y')
  // If the AppArmor parser is not installed, no profile can be loaded and the node reports a
  // warning.
  const isLacking = (await runtime.describe()).warnings.some((text) => text.includes('AppArmor'))

  const confined = await outputOf(show)
  const free = await outputOf(show, { apparmorDisabled: true })

  if (isEnabled && !isLacking) {
    expect([confined, free]).toEqual(['tsswarm-default (enforce)', 'unconfined'])
  } else {
    expect([confined, free].join()).not.toContain('tsswarm-default')
  }
})

test('a service’s own seccomp profile is enforced', async () => {
  const seccompProfile = JSON.stringify({
    defaultAction: 'SCMP_ACT_ALLOW',
    syscalls: [
      { names: ['mkdir', 'mkdirat'], action: 'SCMP_ACT_ERRNO', errnoRet: 95 },
      { names: ['chmod', 'fchmodat'], action: 'SCMP_ACT_ERRNO', includes: { caps: ['CAP_BPF'] } },
    ],
  })

  const shown = await outputOf('mkdir /tmp/x; chmod 700 /tmp && echo fine', { seccompProfile })

  expect(shown.split('\n')).toEqual([expect.stringContaining('not supported'), 'fine'])
})

test('a privileged container has all capabilities and devices of its node', async () => {
  const shown = await outputOf(
    [
      'grep -E "CapEff|Seccomp:" /proc/self/status; ls /dev | grep -c kmsg',
      'mount -t tmpfs none /tmp && echo mounted; wc -c < /proc/timer_list | grep -vx 0 | wc -l',
      'grep " /sys " /proc/mounts | cut -d" " -f4 | cut -d, -f1; d=/sys/fs/cgroup/memory; [ -d $d ] || d=/sys/fs/cgroup',
      'mkdir $d/x && echo made; rmdir $d/x; mknod /tmp/log c 1 11 && (: < /tmp/log) && echo opened',
    ].join('; '),
    { privileged: true },
  )

  const held = /^CapBnd:.*$/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[0]
  expect(shown.split('\n')).toEqual([
    ...[held?.replace('CapBnd', 'CapEff'), 'Seccomp:\t0', '1'],
    ...['mounted', '1', 'rw', 'made', 'opened'],
  ])
})

test('devices are added by path and by CDI name with their edits', async () => {
  const file = `/run/cdi/tsswarm-e2e-${process.pid}.json`
  const hooked = join(images, 'hooked')
  const edits = {
    env: ['ACME=1'],
    deviceNodes: [{ path: '/dev/acme', hostPath: '/dev/kmsg', permissions: 'w' }],
    mounts: [{ hostPath: '/etc/hostname', containerPath: '/acme/name', options: ['ro'] }],
    hooks: [{ hookName: 'createRuntime', path: '/bin/touch', args: ['touch', hooked] }],
  }
  const devices = [{ name: 'one', containerEdits: edits }]
  mkdirSync('/run/cdi', { recursive: true })
  onTestFinished(() => rmSync(file))
  writeFileSync(file, JSON.stringify({ cdiVersion: '0.6.0', kind: 'tsswarm.e2e/acme', devices }))
  const tryOut = (path: string, device: Partial<Device>): Promise<string> =>
    outputOf(
      `echo $ACME $(cat /acme/name); (: < ${path}) && echo read; (: > ${path}) && echo write`,
      // The test checks that the device cgroup denies some access to /dev/kmsg. Reading that device
      // also requires CAP_SYSLOG, so grant the capability to rule out that cause.
      { capabilityAdd: ['SYSLOG'], devices: [{ ...emptyDevice, ...device }] },
    )

  const byName = await tryOut('/dev/acme', { pathOnHost: 'tsswarm.e2e/acme=one' })
  const isHooked = existsSync(hooked)
  const byPath = await tryOut('/dev/log', {
    pathOnHost: '/dev/kmsg',
    pathInContainer: '/dev/log',
    cgroupPermissions: 'r',
  })

  const name = readFileSync('/etc/hostname', 'utf8').trim()
  expect(byName).toMatch(new RegExp(`^1 ${name}\n.*/dev/acme: Operation not permitted\nwrite$`))
  expect(isHooked).toBe(true)
  expect(byPath).toMatch(/^read\n.*\/dev\/log: Operation not permitted$/m)
})

test('the root filesystem size limit is enforced, and its backing file is removed', async () => {
  const task = await run(
    'exec 2>&1; stat -c %a /; df -k / | tail -1 | tr -s " " | cut -d" " -f2; ' +
      'dd if=/dev/zero of=/big bs=1M count=40 | grep -v record; rm /big; ' +
      'dd if=/dev/zero of=/half bs=1M count=20 && ls /half',
    { rootSizeBytes: 32 << 20 },
  )

  await exitOf(task)
  const lines = (await output(task)).split('\n')
  const folder = join(world.paths.stateDirectory, 'roots')
  const kept = readdirSync(folder)
  await runtime.remove(task.id)

  expect(lines[0]).toBe('755')
  expect(Number(lines[1])).toBeLessThanOrEqual(32 << 10)
  expect(lines[2]).toMatch(/No space left on device/)
  expect(lines.at(-1)).toBe('/half')
  expect([kept, readdirSync(folder)]).toEqual([[task.id], []])
  expect(readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(task.id)
})

test('a container can share the PID and IPC namespaces of its node, and is pinned to its CPUs', async () => {
  const resources = { ...emptyResourceRequirements, cpusetCpus: '0' }
  const facts =
    'readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc; df -k /dev/shm | tail -1 | tr -s " " | cut -d" " -f2'
  const host = await world.keeper.run(['sh', '-c', facts])

  const shared = await outputOf(facts, { pidHost: true, ipcHost: true })
  const own = await outputOf(`${facts}; grep Cpus_allowed_list /proc/self/status`, {
    shmSizeBytes: 1 << 20,
    task: { resources },
  })
  const parent = await run('sleep 1000 & sleep 1000', { pidHost: true, stopGraceMs: 100 })
  await runtime.stop(parent)

  expect(shared).toBe(host.stdout.trim())
  expect(own.split('\n').slice(2)).toEqual(['1024', 'Cpus_allowed_list:\t0'])
  expect(await exitOf(parent)).toMatchObject({ exitCode: 143 })
  // Check that the runtime also killed the container's child process. Normally the kernel does that
  // when the container's PID 1 exits. It does not here, because this container shares the host's
  // PID namespace.
  expect(() => readCgroup(parent, 'pids', 'cgroup.procs', 'cgroup.procs')).toThrow('ENOENT')
})

test('a container does not start if a secret is missing', async () => {
  const secrets = [{ ...emptyFileReference, id: 's1', name: 'key', target: 'key' }]
  const task = newTask({ command: ['true'], secrets })
  await runtime.prepare(task, forever)

  await expect(runtime.start(task, new Map())).rejects.toThrow(
    'secret "key" no longer exists in the swarm',
  )

  expect(await runtime.list()).toMatchObject([{ taskId: task.id, state: 'exited' }])
})

test('tasks have a network of their own, or the host’s', async () => {
  const host = { task: { networks: [{ ...emptyNetworkAttachment, target: 'host' }] } }

  const own = await outputOf(
    'ls /sys/class/net; cat /etc/resolv.conf /etc/hosts; cat /proc/sys/net/ipv4/ip_unprivileged_port_start',
  )
  const shared = await outputOf('readlink /proc/self/ns/net', host)

  expect(own.split('\n').slice(0, 2)).toEqual(['eth0', 'lo'])
  expect(own).toMatch(/^nameserver /m)
  expect(own).toMatch(/^\d+\.\d+\.\d+\.\d+\te2e/m)
  expect(own.split('\n').at(-1)).toBe('0')
  expect(shared).toBe((await world.keeper.run(['readlink', '/proc/self/ns/net'])).stdout.trim())
})

test('a container is on its task’s networks, once its node has them', async () => {
  const command = ['sh', '-c', 'ls /sys/class/net; cat /sys/class/net/eth0/mtu /etc/hosts']
  const spec = { networks: [{ ...emptyNetworkAttachment, target: 'front' }] }
  const task = {
    ...newTask({ command, task: spec }),
    networks: [{ networkId: 'front', addresses: ['10.9.1.5/24'] }],
  }
  await expect(runtime.prepare(task, forever)).rejects.toMatchObject({ retriable: true })

  const front = network({ id: 'front', vni: 1_048_700, mtu: 1_400 })
  const table = { network: front, endpoints: new Map(), services: new Map() }
  await runtime.networks.set({ tables: [table], nodeId: 'node1', nameServers: new Map() })
  await runtime.prepare(task, forever)
  await runtime.start(task)
  await exitOf(task)

  const lines = (await output(task)).split('\n')
  expect(lines.slice(0, 4)).toEqual(['eth0', 'eth1', 'lo', '1400'])
  expect(lines).toContain(`10.9.1.5\t${task.id.slice(0, 12)}`)
})

test('a published port reaches its task, and is closed when the task stops', async () => {
  const task = {
    ...newTask({ command: ['httpd', '-f', '-p', '8080', '-h', '/etc'] }),
    endpoint: {
      mode: 'vip' as const,
      ports: [{ ...emptyPortConfig, targetPort: 8080, publishMode: 'host' as const }],
    },
  }
  await runtime.prepare(task, forever)
  const { hostPorts } = await runtime.start(task)
  const port = hostPorts[0]?.publishedPort ?? 0
  const get = async (): Promise<string | undefined> =>
    fetch(`http://127.0.0.1:${port}/passwd`).then(
      (answer) => answer.text(),
      () => undefined,
    )

  expect(port).toBeGreaterThan(0)
  expect(await until(get)).toContain('root:x:0:0')
  expect(await containerOf(task)).toMatchObject({
    hostPorts: [{ targetPort: 8080, publishedPort: port }],
  })
  await runtime.stop(task)

  await until(async () => (await get()) === undefined || undefined)
})

test('logs are followed while the container runs, to its last line', async () => {
  const task = await run('for i in 1 2 3; do echo $i; sleep 0.2; done; printf last')
  const pieces: LogPiece[] = []

  const options = {
    follow: true,
    stdout: true,
    stderr: true,
    tail: -1,
    sinceMs: 0,
    untilMs: 0,
    signal: forever,
  }
  for await (const piece of runtime.logs(task.id, options)) pieces.push(piece)

  expect(textOf(pieces)).toBe('1\n2\n3\nlast')
  // Each line of the output is a separate record with its own timestamp.
  expect(pieces).toHaveLength(4)
})

test('a container writes directly into the keeper’s pipe, with any user', async () => {
  // One write of 1 MiB is sure to fill the pipe, no matter how fast the keeper drains it.
  const flood = 'dd if=/dev/zero bs=1M count=1 >&2 2>/dev/null'
  const script = `readlink /proc/self/fd/1; ${flood}; echo again >/dev/stdout; sleep 1000`
  const task = await run(script, { user: '1234' })

  const said = await until(async () => {
    const lines = (await output(task, 'stdout')).split('\n')
    return lines.length > 1 ? lines : undefined
  })
  const pipes = join(world.paths.pipeDirectory, task.id)
  expect(said).toEqual([join(pipes, 'stdout'), 'again'])
  // Heavy output on stderr must have enlarged that pipe's buffer, but not the buffer of stdout.
  // Perl prints both sizes by calling `fcntl` with `F_GETPIPE_SZ` (1032).
  const ask = 'for (@ARGV) { open F, "+<", $_; print fcntl(F, 1032, 0), " " }'
  const argv = ['perl', '-e', ask, join(pipes, 'stdout'), join(pipes, 'stderr')]
  await until(async () => (await world.keeper.run(argv)).stdout === '65536 1048576 ')
})

test.each(['service', 'swarm'])('a log is limited by the options of its %s', async (by) => {
  const options = new Map([
    ['max-size', '200k'],
    ['max-file', '3'],
  ])
  const logDriver = { name: 'json-file', options }
  const made = newTask({
    command: ['seq', '200000'],
    ...(by === 'service' ? { task: { logDriver } } : {}),
  })
  const task = by === 'swarm' ? { ...made, logDriver } : made

  await runtime.prepare(task, forever)
  await runtime.start(task)
  await exitOf(task)

  const kept = await output(task)
  expect(kept.length).toBeGreaterThan(200_000)
  expect(kept.length).toBeLessThan(600_000)
  expect(kept).toMatch(/\n199999\n200000$/)
})

test('an archive that is added to the folder later is imported', async () => {
  const image = buildImage({ name: 'late:2', layers: [busyboxLayer()], config: { Cmd: ['true'] } })
  writeFileSync(join(images, 'broken.tar'), 'no archive at all')

  writeFileSync(join(images, 'late.tar.gz'), gzipSync(formatOciArchive([image])))
  const task = await until(async () => {
    const attempt = newTask({ image: 'late:2' })
    return runtime.prepare(attempt, AbortSignal.timeout(30_000)).then(
      () => attempt,
      () => undefined,
    )
  })
  await runtime.start(task)

  expect(await exitOf(task)).toMatchObject({ exitCode: 0 })
})

test('containers are listed although their records do not fit into one message', async () => {
  const client = newContainerdClient(world.host.facts.containerdAddress)
  // Create 20 containers with 1 MiB of metadata each, so that the container list exceeds the gRPC
  // message size limit. About 2,000 ordinary containers would have the same effect.
  const ids = Array.from({ length: 20 }, (_, at) => `large${String(at).padStart(20, '0')}`)
  const spec = { ...emptyAny, typeUrl: 'test', value: new Uint8Array(2 ** 20) }
  const runtimeName = { name: 'io.containerd.runc.v2', options: undefined }
  onTestFinished(async () => {
    for (const id of ids) await client.containers.delete({ id }, inNamespace())
    client.close()
  })
  for (const id of ids)
    await client.containers.create(
      {
        container: {
          ...emptyContainer,
          id,
          spec,
          runtime: runtimeName,
          labels: new Map([[TASK_ID_LABEL, id]]),
        },
      },
      inNamespace(),
    )

  expect((await runtime.list()).map(({ taskId }) => taskId)).toEqual(expect.arrayContaining(ids))
})

test('a new daemon finds running, ended and never started containers', async () => {
  const running = await run('echo up; sleep 1000')
  const ending = await run('read x < /w/go; exit 5', withPipe())
  const created = newTask({ command: ['true'] })
  await runtime.prepare(created, forever)
  await runtime.close()
  exits = []
  writeFileSync(join(pipeFolder, 'go'), 'go\n')
  await until(async () => {
    const ctr = ['ctr', '--address', world.paths.containerdSocket, '--namespace', 'tsswarm']
    return (
      (await world.keeper.run([...ctr, 'tasks', 'list'])).stdout.includes('STOPPED') || undefined
    )
  })

  runtime = await openRuntime()
  const listed = new Map((await runtime.list()).map((container) => [container.taskId, container]))

  expect(listed.get(running.id)).toMatchObject({ state: 'running', exit: undefined })
  expect(listed.get(ending.id)).toMatchObject({ state: 'exited', exit: { exitCode: 5, error: '' } })
  expect(listed.get(created.id)).toMatchObject({ state: 'created' })
  await runtime.stop(running)
  expect(await exitOf(running)).toMatchObject({ exitCode: 137 })
  await runtime.start(created)
  expect(await exitOf(created)).toMatchObject({ exitCode: 0 })
  expect(exits.filter((exit) => exit.taskId === ending.id)).toEqual([])
  rmSync(pipeFolder, { recursive: true })
})

let pipeFolder = ''

/** Returns the settings for a container that runs until a file appears in a host directory. */
function withPipe(): Changes {
  pipeFolder = mkdtempSync('/var/tmp/tsswarm-pipe-')
  mkdirSync(join(pipeFolder, 'sub'))
  const mounts = [{ type: 'bind' as const, source: pipeFolder, target: '/w' }]
  return { mounts, command: ['sh', '-c', 'until [ -e /w/go ]; do sleep 0.05; done; exit 5'] }
}

test('a daemon that has just started respects the grace period', async () => {
  const task = await run(
    'trap "sleep 0.5; echo bye; exit 0" TERM; echo up; while :; do sleep 0.1; done',
    {
      stopGraceMs: 30_000,
    },
  )
  await lineOf(task, 'up')
  await runtime.close()
  exits = []

  runtime = await openRuntime()
  await runtime.stop(task)

  expect(await exitOf(task)).toMatchObject({ exitCode: 0 })
  expect(await output(task)).toContain('bye')
})

test('containers continue while containerd is down, and their exits are reported later', async () => {
  const running = await run('sleep 1000')
  const ending = await run('', withPipe())
  const before = await until(() => containerOf(running))

  writeFileSync(join(pipeFolder, 'go'), 'go\n')
  await world.restartContainerd()

  expect(await exitOf(ending)).toMatchObject({ exitCode: 5, error: '' })
  expect(await until(() => containerOf(running))).toMatchObject({
    state: 'running',
    pid: before.pid,
  })
  await runtime.stop(running)
  expect(await exitOf(running)).toMatchObject({ exitCode: 137 })
  rmSync(pipeFolder, { recursive: true })
})

async function containerOf(task: Task): Promise<Container | undefined> {
  const listed = await runtime.list().catch(() => [])
  return listed.find(({ taskId }) => taskId === task.id)
}

test('a killed shim is reported as lost', async () => {
  const task = await run('sleep 1000')
  const container = await until(() => containerOf(task))
  const status = readFileSync(`/proc/${container.pid}/status`, 'utf8')
  const shim = Number(/^PPid:\s+(\d+)$/m.exec(status)?.[1])

  process.kill(shim, 'SIGKILL')

  expect(await exitOf(task)).toMatchObject({
    exitCode: -1,
    error: 'runtime lost',
    oomKilled: false,
  })
  await until(() => isGone(container.pid) || undefined)
})

/** Whether the process has exited. A zombie counts as exited. */
function isGone(pid: number): boolean {
  const path = `/proc/${pid}/status`
  return !existsSync(path) || /^State:\s+[ZX]/m.test(readFileSync(path, 'utf8'))
}

test('describe returns the properties of the machine', async () => {
  expect(await runtime.describe()).toMatchObject({
    platform: { os: 'linux' },
    engineVersion: expect.stringMatching(/^\d+\.\d+\.\d+/),
  })
})
