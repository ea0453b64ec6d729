/**
 * Tests volumes with a real daemon and every installed version of the docker CLI. Each CLI uses a
 * different API version, and the meaning of `volume prune` depends on that version.
 */
import { execFile } from 'node:child_process'
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const CLIENTS = [
  ...new Set(
    (process.env['PATH'] ?? '')
      .split(delimiter)
      .map((folder) => join(folder, 'docker'))
      .filter((path) => existsSync(path))
      .map((path) => realpathSync(path)),
  ),
]
const DATA = '{{.Service.Name}}-{{.Task.Slot}}'
const WRITE = 'echo $HOSTNAME >> /data/log; trap "exit 0" TERM; while :; do sleep 1000 & wait; done'
let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(16, { hosts: 1, managers: 1 })
  host = cluster.host(1)
})

afterAll(() => cluster.close())

test('there is a docker CLI', () => {
  expect(CLIENTS).not.toEqual([])
})

test('a task is rejected if its bind has no source', async () => {
  const mount = 'type=bind,src=/no/such/folder,dst=/data'
  await mustTsswarm(
    host,
    'service',
    'create',
    '--detach',
    '--name',
    'lost',
    '--mount',
    mount,
    IMAGE,
  )

  const task = await waitFor('a task to be rejected', WAIT_MS, async () =>
    (await cluster.listTasks(host, 'lost')).find(({ state }) => state === 'rejected'),
  )

  expect(task.error).toContain(
    'invalid mount config for type "bind": bind source path does not exist: /no/such/folder',
  )
  await mustTsswarm(host, 'service', 'rm', 'lost')
})

test('a volume is removed from its home only when no service mounts it', async () => {
  const run = (command: string): Promise<string> => mustTsswarm(host, ...command.split(' '))
  await run(`service create -d --name idle --replicas 0 --mount src=kept,dst=/data ${IMAGE}`)
  await run(`volume adopt --yes kept ${host.name} --empty`)
  await expect.poll(() => run('volume ls -q')).toContain('kept')

  await expect(run('volume rm kept')).rejects.toThrow('a service mounts volume kept')
  expect(await run('volume prune --all --force')).not.toContain('kept')

  await run('service rm idle')
  await run('volume prune --all --force')
  writeFileSync(join((await run('volume inspect -f {{.Mountpoint}} kept')).trim(), 'note'), 'mine')
  expect(await run(`volume look kept ${host.name}`)).toMatch(/^note +4B/m)
  expect(await run(`volume look kept ${host.name} note -o -`)).toContain('mine')
})

test('a removed volume keeps its files until they are discarded', async () => {
  const run = (command: string): Promise<string> => mustTsswarm(host, ...command.split(' '))
  const remove = async (): Promise<string> => {
    const { exitCode, stderr } = await tsswarm(host, ['volume', 'rm', 'kept'])
    expect([exitCode, stderr]).toEqual([0, expect.stringContaining('kept aside for 7 days')])
    expect(await run('volume ls -q')).not.toContain('kept')
    return /volume discard kept --copy \d+/.exec(stderr)?.[0] ?? stderr
  }

  await remove()
  await run(`volume adopt --yes kept ${host.name}`)
  expect(await run(`volume look kept ${host.name} note -o -`)).toContain('mine')
  await run(`${await remove()} --yes`)

  await expect.poll(() => run('volume status -q')).not.toContain('kept')
})

describe.each(CLIENTS)('%s', (client) => {
  async function docker(command: string, ...args: readonly string[]): Promise<string> {
    const { stdout } = await promisify(execFile)(
      client,
      ['-H', `unix://${host.socket}`, ...command.split(' '), ...args],
      { env: { DOCKER_CONFIG: cluster.state.place.folder } },
    )
    return stdout.trim()
  }

  async function serve(hostname: string): Promise<void> {
    // Without options, an anonymous volume would be kept.
    const passing = 'type=volume,dst=/tmp,volume-opt=type=tmpfs,volume-opt=device=tmpfs'
    const mounts = [`type=volume,src=${DATA},dst=/data,volume-label=of=web`, passing]
    await docker(
      `service create -q --detach --no-resolve-image --name web --hostname ${hostname}`,
      ...mounts.flatMap((mount) => ['--mount', mount]),
      ...[IMAGE, 'sh', '-c', WRITE],
    )
    await cluster.untilRunning(host, 'web', 1)
  }

  async function unserve(): Promise<void> {
    await docker('service rm web')
    await waitFor('the containers to go, and their anonymous volumes', WAIT_MS, async () => {
      const used = await docker('volume ls -q -f dangling=false')
      const unnamed = await docker('volume ls -q -f label=com.docker.volume.anonymous')
      return (used === '' && unnamed.split('\n').length === 1) || undefined
    })
  }

  test('creates volumes for a service, which outlive it, and prunes unused ones', async () => {
    const options = ['type=tmpfs', 'device=tmpfs', 'o=size=1m'].flatMap((option) => ['-o', option])
    expect(await docker('volume create --label of=web', ...options, 'memory')).toBe('memory')
    expect(await docker('volume create own')).toBe('own')
    const anonymous = await docker('volume create')

    await serve('first')
    const inUse = await docker('volume ls -q -f dangling=false')
    const refusal = docker('volume rm web-1')
    await expect(refusal).rejects.toThrow('remove web-1: volume is in use - [')
    await unserve()
    await serve('second')
    const log = join(await docker('volume inspect -f {{.Mountpoint}} web-1'), 'log')
    const labelled = await docker('volume ls -q -f label=of=web')
    const listed = await mustTsswarm(host, 'volume', 'ls', '--quiet')
    await unserve()

    expect(inUse.split('\n')).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/), 'web-1'])
    expect(readFileSync(log, 'utf8')).toBe('first\nsecond\n')
    expect(labelled.split('\n')).toEqual(['memory', 'web-1'])
    expect(listed.split('\n')).toEqual(
      expect.arrayContaining([anonymous, 'memory', 'own', 'web-1']),
    )
    const version = await docker('version -f {{.Client.APIVersion}}')
    const pruned = await docker('volume prune -f')
    // Before API version 1.42, `prune` also removed named volumes. One with a home stays.
    const gone = version < '1.42' ? [anonymous, 'own'] : [anonymous]
    expect(pruned.split('\n').slice(1, -2).sort()).toEqual(gone.sort())
    await docker('volume rm -f memory own web-1')
    expect(await docker('volume ls -q')).toBe('')
    await expect(docker('volume inspect web-1')).rejects.toThrow(/no such volume/i)
  })
})
