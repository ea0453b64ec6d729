/**
 * Tests starting a daemon when the disk that holds its state directory is full, and that a token
 * cannot fill it. The swarm has only this one node, so it must recover without other managers.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { MIB } from '../../lib/amount.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const SLOW = { timeout: 90_000, interval: 500 }

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(56, {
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

/**
 * Shrinks the state directory's file system and fills it up. Returns a function that frees space
 * again.
 */
function fillDisk(): () => void {
  const { stateDirectory } = host
  const resize = (size: string): void =>
    void execFileSync('mount', ['-o', `remount,size=${size}`, stateDirectory])
  const { blocks, bfree, bsize } = statfsSync(stateDirectory)
  resize(String((blocks - bfree + 256) * bsize))
  const args = ['if=/dev/zero', `of=${join(stateDirectory, 'filling')}`, 'bs=4K']
  expect(spawnSync('dd', args, { encoding: 'utf8' }).stderr).toContain('No space left on device')
  return () => resize('2g')
}

async function untilFullDiskIsReported(): Promise<void> {
  await vi.waitFor(
    async () => {
      const { stdout, stderr } = await tsswarm(host, ['doctor'])
      expect(stdout + stderr).toMatch(/disk.* full/)
    },
    { timeout: 60_000, interval: 500 },
  )
}

test('a daemon that starts on a full disk reports it, keeps its containers, and recovers', async () => {
  const [task] = await cluster.untilRunning(host, 'web', 1)
  await cluster.end(host, 'SIGKILL')
  const free = fillDisk()

  await cluster.start(host)
  await untilFullDiskIsReported()
  free()

  await cluster.insist(host, 'POST', '/configs/create', { Name: 'first', Data: 'eA==' })
  await cluster.scale(host, 'web', 2)
  const tasks = await cluster.untilRunning(host, 'web', 2)
  expect(tasks[0]).toEqual(task)
})

test('a host that boots with a full disk runs its tasks when there is space again', async () => {
  const before = await cluster.untilRunning(host, 'web', 2)
  // The state directory is a tmpfs, and the simulated power cut unmounts it. That would discard the
  // files, so keep the tmpfs alive with a second mount, and mount it back afterward.
  const kept = join(cluster.state.place.folder, 'disk')
  execFileSync('mount', ['--mkdir', '--bind', '--make-private', host.stateDirectory, kept])
  cluster.cutPower(host)
  execFileSync('mount', ['--bind', kept, host.stateDirectory])
  execFileSync('umount', [kept])
  const free = fillDisk()

  await cluster.start(host)
  await untilFullDiskIsReported()
  free()

  await vi.waitFor(
    async () => {
      const tasks = await cluster.untilRunning(host, 'web', 2)
      const containers = await cluster.listContainers(host)
      expect(tasks.map(({ id }) => id).toSorted()).toEqual([...containers.keys()].toSorted())
      expect(tasks).not.toContainEqual(before[0])
    },
    { timeout: 60_000, interval: 500 },
  )
  const log = readFileSync(join(cluster.state.place.folder, 'h1.log'), 'utf8')
  expect(log).not.toContain('overlayfs does not work')
})

test.each([
  ['its container', '/file', ''],
  ['a volume', '/data/file', '--mount source=pr_data,target=/data'],
])('a token with a scope that writes to %s stops at its share', async (_, path, mount) => {
  const words = (line: string): string[] => line.split(/ +/)
  const admin = (line: string): Promise<string> => mustTsswarm(host, ...words(line))
  const before = await cluster.untilRunning(host, 'web', 2)
  const [TSSWARM_TOKEN = ''] =
    /TSWTKN\S+/.exec(await admin('token create previews --role deploy --stack pr')) ?? []
  const filler = join(host.stateDirectory, 'filler')
  const readFree = (): number => statfsSync(host.stateDirectory).bavail * 4_096
  // The last 205 MiB of this disk are shared, and the ballast comes with the first task.
  const leftMib = existsSync(join(host.stateDirectory, 'ballast')) ? 230 : 230 + 51
  execFileSync('fallocate', ['--length', String(readFree() - leftMib * MIB), filler])
  const script = `trap exit TERM; while head -c 1048576 /dev/zero >>${path}; do sleep 0.1; done`
  const create = `service create -d --name pr_app --label ${STACK_LABEL}=pr ${mount} ${IMAGE} sh -c`

  const created = await tsswarm(host, [...words(create), script], { TSSWARM_TOKEN })

  expect(created).toMatchObject({ exitCode: 0 })
  const reason = 'the tasks of the token previews have used up their share'
  await vi.waitFor(async () => {
    const tasks = await admin('service ps --no-trunc pr_app')
    expect(tasks).toMatch(new RegExp(`Failed.*${reason}`))
    expect(tasks).toMatch(new RegExp(`Rejected.*${reason}`))
  }, SLOW)
  expect(readFree()).toBeGreaterThan(40 * MIB)
  expect((await tsswarm(host, ['doctor'])).stdout).toContain(reason)
  expect(await cluster.untilRunning(host, 'web', 2)).toEqual(before)
  rmSync(filler)
  await cluster.untilRunning(host, 'pr_app', 1)
  await admin('service rm pr_app')
  await admin('token rm previews')
})

test('a token that fills the disk at once gets no new share by a restart, and its service can be removed', async () => {
  const admin = (line: string): Promise<string> => mustTsswarm(host, ...line.split(' '))
  const [TSSWARM_TOKEN = ''] =
    /TSWTKN\S+/.exec(await admin('token create quick --role deploy --stack pr')) ?? []
  const readFree = (): number => statfsSync(host.stateDirectory).bavail * 4_096
  const take = 'fallocate -l $(($(stat -f -c %a /data) * 4096 - 1048576)) /data/$$-$RANDOM'
  const create = `service create -d --name pr_quick --label ${STACK_LABEL}=pr --mount source=pr_quick,target=/data ${IMAGE} sh -c`
  const expectRejected = (count: number): Promise<void> =>
    vi.waitFor(async () => {
      const tasks = await admin('service ps --no-trunc pr_quick')
      expect(
        tasks.split(/Rejected.*the token quick have used up/).length - 1,
        tasks,
      ).toBeGreaterThan(count)
      expect(readFree()).toBeGreaterThan(40 * MIB)
    }, SLOW)

  await tsswarm(host, [...create.split(' '), `${take}; exec sleep 1d`], { TSSWARM_TOKEN })
  await expectRejected(0)
  await cluster.end(host, 'SIGKILL')
  await cluster.start(host)

  await vi.waitFor(async () => {
    expect((await tsswarm(host, ['doctor'])).stdout).toMatch(
      /token quick have used up.*\svolume\s+rm\s+pr_quick/s,
    )
  }, SLOW)
  await expectRejected(1)
  await admin('service rm pr_quick')
  await vi.waitFor(() => admin('volume rm pr_quick'), SLOW)
  await vi.waitFor(() => admin('volume discard --yes pr_quick'), SLOW)
  await expect.poll(readFree, SLOW).toBeGreaterThan(1_024 * MIB)
})

test('the files of a container that fills the disk at once are deleted', async () => {
  const admin = (line: string): Promise<string> => mustTsswarm(host, ...line.split(' '))
  const [TSSWARM_TOKEN = ''] =
    /TSWTKN\S+/.exec(await admin('token create root --role deploy --stack pr')) ?? []
  const take = 'fallocate -l $(($(stat -f -c %a /) * 4096 - 1048576)) /file; exec sleep 1d'
  const create = `service create -d --name pr_root --label ${STACK_LABEL}=pr ${IMAGE} sh -c`

  await tsswarm(host, [...create.split(' '), take], { TSSWARM_TOKEN })

  await vi.waitFor(async () => {
    expect(await admin('service ps --no-trunc pr_root')).toMatch(/Rejected.*remove service pr_root/)
    expect(statfsSync(host.stateDirectory).bavail * 4_096).toBeGreaterThan(1_024 * MIB)
  }, SLOW)
  await admin('service rm pr_root')
})

test('production settings say that a disk has no room for a copy, and the task runs without one', async () => {
  const run = async (words: string): Promise<string> => {
    const { exitCode, stdout, stderr } = await tsswarm(host, words.split(' '))
    expect(exitCode, stderr).toBe(0)
    return stdout + stderr
  }
  await run(`service create --name db --mount source=data,target=/data ${IMAGE}`)
  const before = await cluster.untilRunning(host, 'db', 1)

  expect(await run('swarm update --production --yes')).toMatch(/volume data gets no second copy/)

  expect(await run('volume status --format {{.State}} data')).toBe('ready\n')
  expect(await cluster.untilRunning(host, 'db', 1)).toEqual(before)
})
