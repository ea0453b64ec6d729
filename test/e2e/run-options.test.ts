/**
 * Tests options of `docker run` that need a real kernel: port ranges, the owner of a tmpfs, and
 * shared namespaces. `standalone.test.ts` tests the life of standalone containers.
 */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const run = promisify(execFile)
let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(58, { hosts: 1, managers: 1 })
  host = cluster.host(1)
})

afterAll(() => cluster?.close())

async function docker(command: string, ...args: readonly string[]): Promise<string> {
  const words = ['-H', `unix://${host.socket}`, ...command.split(' '), ...args]
  return (await run('docker', words)).stdout.trim()
}

test('a container gets the first free port of a range at each start', async () => {
  // The node itself listens on port 2377.
  const serve = `-p 2377-2379:80 ${IMAGE} httpd -f -p 80 -h /etc`
  const portOf = async (name: string) => /:(\d+)$/.exec(await docker(`port ${name} 80`))?.[1]
  await docker(`run -d --name one ${serve}`)
  await mustTsswarm(host, ...`run -d --name two --hostname two ${serve}`.split(' '))

  expect([await portOf('one'), await portOf('two')]).toEqual(['2378', '2379'])
  const curl = ['curl', '-s', '-m', '5', `http://${host.address}:2379/hostname`]
  expect((await run('nsenter', [`--net=/run/netns/${host.netns}`, ...curl])).stdout).toBe('two\n')
  await expect(docker(`run -d --name three ${serve}`)).rejects.toThrow('all ports are allocated')
  await docker('rm -f one')
  await docker('start three')
  expect(await portOf('three')).toBe('2378')
  await docker('rm -f two three')
})

test('a tmpfs belongs to the given user and group', async () => {
  const mounts = '--tmpfs /x/:uid=1000,gid=50,mode=700 --tmpfs /y'

  expect(await docker(`run --rm ${mounts} ${IMAGE} stat -c %u:%g:%a /x /y`)).toBe(
    '1000:50:700\n0:0:1777',
  )
})

test('a container shares the processes and the memory of another', async () => {
  const id = await docker(`run -d --name db --ipc shareable --shm-size 1m ${IMAGE} sleep 1000`)
  const look = 'readlink /proc/self/ns/ipc; cat /proc/1/comm; ls /dev/shm'
  const shared = '--pid container:db --ipc container:db'
  await docker(`create --name tool ${shared} ${IMAGE} sh -c`, `touch /dev/shm/$$; ${look}`)

  const seen = await docker('start -a tool')
  expect(seen).toMatch(/^ipc:\S+\nsleep\n\d+$/)
  expect(await docker('exec db sh -c', look)).toBe(seen)
  expect(await docker('exec db grep /dev/shm /proc/mounts')).toContain('size=1024k')

  await docker('stop -t 0 db')
  expect(readFileSync('/proc/mounts', 'utf8')).not.toContain(id)
  await expect(docker('start tool')).rejects.toThrow('pid namespace of a non running container')
  await docker('start db')
  const again = await docker('start -a tool')
  expect(again).toMatch(/^ipc:\S+\nsleep\n\d+$/)
  expect(await docker('exec db sh -c', look)).toBe(again)
  await docker('rm -f tool db')
})
