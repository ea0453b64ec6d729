/** Tests that a token with a scope cannot take a node's disk, processors, processes or memory from others. */
import { execFileSync } from 'node:child_process'
import { existsSync, globSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { MIB } from '../../lib/amount.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const SLOW = { timeout: 90_000, interval: 500 }
const USED_UP = 'the tasks of the token \\w+ have used up their share'
const PAUSED = "has filled the node's disk, so this version waits for 1m"
const FREE = '$(stat -f -c %a /data) * 4096'

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(102, {
    hosts: 1,
    managers: 1,
    prepare: async ({ stateDirectory }) => {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2g,mode=0700', 'tmpfs', stateDirectory])
    },
  })
  host = cluster.host(1)
  await cluster.createService(host, { name: 'web' })
})

afterAll(() => cluster?.close())

const admin = (line: string): Promise<string> => mustTsswarm(host, ...line.split(' '))
const readFree = (): number => statfsSync(host.stateDirectory).bavail * 4_096
const findFiles = (name: string): string[] => globSync(`${host.stateDirectory}/**/${name}`)

async function createToken(name: string): Promise<{ TSSWARM_TOKEN: string }> {
  const output = await admin(`token create ${name} --role deploy --stack pr`)
  return { TSSWARM_TOKEN: /TSWTKN\S+/.exec(output)?.[0] ?? '' }
}

/** Runs the script in the service `pr_NAME` of a new token, with a volume of that name in `/data`. */
async function deploy(name: string, script: string): Promise<void> {
  const create = `service create -d --name pr_${name} --label ${STACK_LABEL}=pr --mount source=pr_${name},target=/data ${IMAGE} sh -c`
  const created = await tsswarm(host, [...create.split(' '), script], await createToken(name))
  expect(created).toMatchObject({ exitCode: 0 })
}

/** The last 205 MiB of this disk are shared. Returns the file that takes the room before them. */
function leaveLittleRoom(): string {
  const filler = join(host.stateDirectory, 'filler')
  // The ballast comes with the first task.
  const leftMib = existsSync(join(host.stateDirectory, 'ballast')) ? 230 : 230 + 51
  execFileSync('fallocate', ['--length', String(readFree() - leftMib * MIB), filler])
  onTestFinished(() => rmSync(filler, { force: true }))
  return filler
}

/** One call may allocate 51 MiB of this disk. A tmpfs allocates all or nothing, so small calls take the rest. */
function takeAll(path: string): string {
  const loop = (bytes: number): string =>
    `while fallocate -o $at -l ${bytes} ${path}; do at=$((at + ${bytes})); done`
  return `trap '' TERM; at=0; ${loop(50 * MIB)}; ${loop(MIB)}`
}

/** Runs the script, and returns the least room that the disk had until the task has failed. */
async function findLeastFree(name: string, script: string): Promise<number> {
  let least = readFree()
  using _timer = setInterval(() => {
    least = Math.min(least, readFree())
  }, 2)
  await deploy(name, script)
  await untilListed(name, 'Failed')
  return least
}

function untilListed(name: string, state: string, reason = USED_UP): Promise<void> {
  const list = (): Promise<string> => admin(`service ps --no-trunc pr_${name}`)
  return expect.poll(list, SLOW).toMatch(new RegExp(`${state}.*${reason}`))
}

test.each([
  ['its container', 'root', '/file'],
  ['a volume', 'volume', '/data/file'],
])('a token that writes to %s stops at its share', async (_, name, path) => {
  const before = await cluster.untilRunning(host, 'web', 1)
  const filler = leaveLittleRoom()

  await deploy(
    name,
    `trap exit TERM; while head -c 1048576 /dev/zero >>${path}; do sleep 0.1; done`,
  )

  await untilListed(name, 'Failed')
  await untilListed(name, 'Rejected')
  expect(readFree()).toBeGreaterThan(40 * MIB)
  expect((await tsswarm(host, ['doctor'])).stdout).toMatch(new RegExp(USED_UP))
  expect(await cluster.untilRunning(host, 'web', 1)).toEqual(before)
  rmSync(filler)
  await cluster.untilRunning(host, `pr_${name}`, 1)
  await admin(`service rm pr_${name}`)
  await expect.poll(async () => (await cluster.listContainers(host)).size, SLOW).toBe(1)
})

test.each([
  ['writes at full speed', 'fast', 'dd if=/dev/zero of=/file bs=64k'],
  ['allocates the disk in one call', 'once', `fallocate -l $((${FREE} - 1048576)) /file`],
])('a task that %s never fills it', async (_, name, script) => {
  // A quick writer crosses the shared part of a smaller disk before anybody can react.
  const resize = (size: string) =>
    execFileSync('mount', ['-o', `remount,size=${size}`, host.stateDirectory])
  resize('6g')

  const least = await findLeastFree(name, `${script}; exec sleep 1d`)

  await admin(`service rm pr_${name}`)
  await expect.poll(readFree, SLOW).toBeGreaterThan(5_120 * MIB)
  resize('2g')
  expect(least).toBeGreaterThan(40 * MIB)
})

test('a file that is deleted but open counts', async () => {
  leaveLittleRoom()
  const write = 'while head -c 1048576 /dev/zero >&3; do sleep 0.1; done'

  await deploy('deleted', `trap exit TERM; exec 3>/file; rm /file; ${write}`)

  await untilListed('deleted', 'Failed')
  await admin('service rm pr_deleted')
  await expect.poll(async () => (await cluster.listContainers(host)).size, SLOW).toBe(1)
})

test.each([
  ['goes on', 'stays', 'exec sleep 1d'],
  ['ends', 'ends', 'exit 1'],
])('a task that allocates the whole disk and %s keeps only its data', async (_, name, end) => {
  await deploy(
    name,
    `echo own >/${name}.note; echo first >/data/log; ${takeAll('/data/log')}; ${end}`,
  )

  await untilListed(name, 'Rejected', PAUSED)
  await expect.poll(readFree, SLOW).toBeGreaterThan(1_024 * MIB)
  const [log = ''] = findFiles(`pr_${name}/_data/log`)
  expect(execFileSync('head', ['-c', '6', log], { encoding: 'utf8' })).toBe('first\n')
  expect(findFiles(`${name}.note`)).toHaveLength(1)
  await admin(`service update -d --args sleep\t1d pr_${name}`)
  await cluster.untilRunning(host, `pr_${name}`, 1)
  await admin(`service rm pr_${name}`)
})

test('a writer that ignores its stop signal is killed before the disk is full', async () => {
  leaveLittleRoom()
  const write = 'while head -c 4194304 /dev/zero >>/data/file; do sleep 0.07; done'

  await deploy('deaf', `trap '' TERM; ${write}; exec sleep 1d`)

  await untilListed('deaf', 'Failed')
  expect(existsSync(join(host.stateDirectory, 'ballast'))).toBe(true)
  await admin('service rm pr_deaf')
  await expect.poll(async () => (await cluster.listContainers(host)).size, SLOW).toBe(1)
})

test('room that was allocated while the daemon was down comes back', async () => {
  await deploy(
    'late',
    `until [ -e /data/go ]; do sleep 0.1; done; ${takeAll('/data/log')}; exec sleep 1d`,
  )
  await cluster.untilRunning(host, 'pr_late', 1)
  await cluster.end(host, 'SIGKILL')
  writeFileSync(join(findFiles('pr_late/_data')[0] ?? '', 'go'), '')
  await expect.poll(readFree, SLOW).toBeLessThan(2 * MIB)

  await cluster.start(host)

  await expect.poll(readFree, SLOW).toBeGreaterThan(1_024 * MIB)
  await vi.waitFor(() => admin('service rm pr_late'), SLOW)
})

test('the files of a container that fills the disk at once are deleted', async () => {
  await deploy('all', `${takeAll('/file')}; exec sleep 1d`)

  await untilListed('all', 'Rejected', PAUSED)
  await expect.poll(readFree, SLOW).toBeGreaterThan(1_024 * MIB)
  await admin('service rm pr_all')
})

test('a token that has written the disk full gets no new share by a restart, and its service can be removed', async () => {
  leaveLittleRoom()
  await deploy('quick', 'dd if=/dev/zero of=/data/$RANDOM bs=1M; exec sleep 1d')
  await untilListed('quick', 'Rejected')
  await expect.poll(readFree, SLOW).toBeGreaterThan(40 * MIB)

  await cluster.end(host, 'SIGKILL')
  await cluster.start(host)

  await expect
    .poll(async () => (await tsswarm(host, ['doctor'])).stdout, SLOW)
    .toMatch(/token quick have used up.*\svolume\s+rm\s+pr_quick/s)
  await admin('service rm pr_quick')
  await vi.waitFor(() => admin('volume rm pr_quick'), SLOW)
  await vi.waitFor(() => admin('volume discard --yes pr_quick'), SLOW)
  await expect.poll(readFree, SLOW).toBeGreaterThan(200 * MIB)
})

test("a token's tasks share one cgroup with half of the processes, and a preview is killed first", async () => {
  const file = join(cluster.state.place.folder, 'compose.yml')
  const app = { image: IMAGE, command: 'sleep 1d', deploy: { replicas: 2 } }
  writeFileSync(file, JSON.stringify({ services: { app } }))
  const argv = ['stack', 'deploy', '--detach', '--expires', '1h', '-c', file, 'pr']
  expect(await tsswarm(host, argv, await createToken('previews'))).toMatchObject({ exitCode: 0 })
  const inspect = async ({ id }: { readonly id: string }) => {
    const [container = ''] = (
      await admin(`ps -q --filter label=com.docker.swarm.task.id=${id}`)
    ).split('\n')
    const pid = (await admin(`inspect --format {{.State.Pid}} ${container}`)).trim()
    const cgroups = readFileSync(`/proc/${pid}/cgroup`, 'utf8')
    const [, path = ''] = /:pids:(.*)/.exec(cgroups) ?? /^0::(.*)/.exec(cgroups) ?? []
    const score = Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'))
    return { parent: dirname(path), score, top: await admin(`top ${container}`) }
  }

  const tasks = [
    ...(await cluster.untilRunning(host, 'pr_app', 2)),
    ...(await cluster.untilRunning(host, 'web', 1)),
  ]
  const [first, second, other] = await Promise.all(tasks.map(inspect))

  expect(first).toMatchObject({ parent: second?.parent, score: 1_000 })
  expect(first?.top).toContain('sleep 1d')
  expect(other).toMatchObject({ parent: dirname(first?.parent ?? ''), score: 0 })
  const [limit = ''] = globSync(`/sys/fs/cgroup/{pids,.}${first?.parent}/pids.max`)
  const read = (path: string): number => Number(readFileSync(path, 'utf8'))
  expect(read(limit)).toBeLessThanOrEqual(read('/proc/sys/kernel/threads-max') / 2)
})
