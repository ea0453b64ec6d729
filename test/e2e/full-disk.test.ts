/**
 * Tests starting a daemon when the disk that holds its state directory is full. The swarm has only
 * this one node, so it must recover without other managers.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type Host, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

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
