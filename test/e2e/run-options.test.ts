/**
 * Tests options of `docker run` that need a real kernel: port ranges, the owner of a tmpfs,
 * namespaces, user-specified network addresses, and disk limits. `standalone.test.ts` tests the
 * life cycle of standalone containers.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { Cgroups } from '../../engine/containers/host/cgroup.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

const WAIT_MS = 30_000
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
  // The daemon already uses port 2377, so the containers must get 2378 and 2379.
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

test('a detached command has a terminal, and an unknown user is refused at once', async () => {
  await docker(`run -d --name shell ${IMAGE} sleep 1000`)

  // The output is larger than any buffer, so the command ends only if something reads it.
  await docker('exec -dit shell sh -c', 'seq 50000; tty > /seen')

  await expect
    .poll(() => docker('exec shell cat /seen'), { timeout: WAIT_MS })
    .toMatch(/^\/dev\/pts/)
  await expect(docker('exec -u nosuch shell id')).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('unable to find user nosuch'),
  })
  await docker('rm -f shell')
})

test('logs end before the first start, and an update removes the limit for processes', async () => {
  await docker(`create --name few --pids-limit 32 ${IMAGE} sleep 1000`)
  expect(await docker('logs -f few')).toBe('')

  await docker('start few')
  await docker('update --pids-limit -1 few')

  const look = 'cd /sys/fs/cgroup; cat pids.max || cat pids/pids.max'
  expect(await docker('exec few sh -c', look)).toBe('max')
  await docker('rm -f few')
})

test('a mounted image is read-only, has working programs, and outlives its name', async () => {
  await docker(`run --name maker ${IMAGE} sh -c`, 'echo red > /colour')
  await docker('commit maker tools')
  const mounts =
    '--mount type=image,src=tools,dst=/t --mount type=image,src=tools,dst=/x/c,image-subpath=colour'
  const words = `run --name user --tmpfs /x ${mounts} ${IMAGE} sh -c`.split(' ')
  await mustTsswarm(host, ...words, '/t/bin/busybox cat /x/c; touch /t/a 2>&1; true')
  const seen = 'red\ntouch: /t/a: Read-only file system'

  await expect(docker('rmi tools')).rejects.toThrow('is using its referenced image')
  await docker('rmi -f tools')
  expect(await docker('start -a user')).toBe(seen)
  expect(readFileSync('/proc/mounts', 'utf8')).not.toContain(
    `subpaths/${await docker('inspect -f {{.Id}} user')}`,
  )
  await docker('rm maker user')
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

test("a container joins the network of one that uses the host's", async () => {
  await docker(`run -d --name outer --network host ${IMAGE} sleep 1000`)

  expect(
    await docker(`run --rm --network container:outer ${IMAGE} readlink /proc/self/ns/net`),
  ).toBe(await docker('exec outer readlink /proc/self/ns/net'))
  await docker('rm -f outer')
})

test('a container publishes a hundred ports', async () => {
  await docker(`run -d --name many -p 19000-19099:19000-19099 ${IMAGE} sleep 1000`)

  expect(await docker('port many 19099')).toContain('0.0.0.0:19099')
  await docker('rm -f many')
})

test('a local network takes a long name with signs, and its containers find each other', async () => {
  const name = `_a+b:c@${'n'.repeat(150)}`
  await docker(`network create ${name}`)
  await docker(`run -d --name near --network ${name} ${IMAGE} sleep 1000`)

  expect(await docker(`run --rm --network ${name} ${IMAGE} ping -c 1 near`)).toContain(
    '1 packets received',
  )
  await docker('rm -f near')
  await docker(`network rm ${name}`)
})

test('a container can do without /dev/shm, protected paths and a cgroup namespace', async () => {
  const flags = '--ipc none --cgroupns host --security-opt systempaths=unconfined'
  const look = 'readlink /proc/self/ns/cgroup; grep -E " /(dev/shm|proc/)" /proc/mounts; true'

  expect(await docker(`run --rm ${flags} ${IMAGE} sh -c`, look)).toBe(
    readlinkSync('/proc/self/ns/cgroup'),
  )
})

test('a container has limits for a single disk, and passes annotations to runc', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'disk-'))
  writeFileSync(join(folder, 'disk'), Buffer.alloc(2 ** 20))
  const disk = (await run('losetup', ['--find', '--show', join(folder, 'disk')])).stdout.trim()
  onTestFinished(async () => {
    await run('losetup', ['--detach', disk])
    rmSync(folder, { recursive: true })
  })
  const limits = Object.entries({
    'read-bps': '1m',
    'write-bps': '2m',
    'read-iops': 30,
    'write-iops': 40,
  }).map(([name, rate]) => `--device-${name}=${disk}:${rate}`)
  // cgroup v2 shows the limits in `io.max`, and cgroup v1 in the `blkio` folder.
  const look = 'cd /sys/fs/cgroup; cat io.max || cat blkio/*_bps_device blkio/*_iops_device'

  await mustTsswarm(
    host,
    'run',
    '-d',
    '--name=slow',
    '--annotation=a=b',
    ...limits,
    IMAGE,
    'sleep',
    '1000',
  )
  await docker('update --cpu-shares 512 slow')

  expect(await docker('exec slow sh -c', look)).toMatch(/^\d+:\d+ .*1048576.*2097152.*30.*40$/s)
  const { runtimeRoot } = openHostPaths(host.stateDirectory)
  const id = await docker('inspect -f {{.Id}} slow')
  const { stdout } = await run('runc', ['--root', join(runtimeRoot, 'tsswarm'), 'state', id])
  expect(JSON.parse(stdout)).toMatchObject({ annotations: { a: 'b' } })
  const weighted = docker(`run --rm --blkio-weight-device ${disk}:100 ${IMAGE} true`)
  // A kernel without any support for weights discards the weight with a warning.
  const cgroups = new Cgroups({ root: '/sys/fs/cgroup', driver: 'cgroupfs', parent: '/' })
  if (cgroups.listFeatures().has('ioWeight'))
    await expect(weighted).rejects.toThrow('needs the bfq I/O scheduler')
  else await weighted
  await docker('rm -f slow')
})

test('chosen addresses work on each kind of network, also after a new daemon repairs the links', async () => {
  const mac = '02:00:00:00:00:0a'
  const prefix = host.address.replace(/\d+$/, '')
  await docker('network create app')
  await docker(
    `network create -d macvlan --subnet ${prefix}0/24 --ip-range ${prefix}64/27 -o parent=eth0 lan`,
  )
  const on = (network: string, last: number): string =>
    `--network ${network}${network === 'bridge' ? '' : ` --link-local-ip 169.254.77.${last}`}`
  const serve = `--mac-address ${mac} --hostname web ${IMAGE} httpd -f -p 80 -h /etc`
  const asks: string[] = []
  const pids: string[] = []
  const startPair = async (network: string): Promise<void> => {
    await docker(`run -d --name ${network}-server ${on(network, 1)} ${serve}`)
    await docker(`run -d --name ${network}-client ${on(network, 2)} ${IMAGE} sleep 1000`)
    const format = '{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'
    const [pid = '', address] = (await docker(`inspect ${network}-server -f`, format)).split(' ')
    const get = `exec ${network}-client timeout 20 wget -qO-`
    pids.push(pid)
    asks.push(
      `${get} http://${address}/hostname`,
      `exec ${network}-server cat /sys/class/net/eth0/address`,
    )
    if (network === 'bridge') return
    // The client container needs a route for the link-local range 169.254.0.0/16. Otherwise, its
    // request to the server's link-local address would go to the default gateway.
    await docker(`exec ${network}-client grep 0000FEA9 /proc/net/route`)
    asks.push(`${get} http://169.254.77.1/hostname`)
    // Creating a second container with the running server's MAC address must succeed. Compose does
    // this when it replaces a container.
    await docker(`rm ${await docker(`create --network ${network} ${serve}`)}`)
  }
  await Promise.all(['bridge', 'app', 'lan'].map(startPair))
  const askAll = () => Promise.all(asks.map((ask) => docker(ask).catch(String)))
  const answers = asks.map((ask) => (ask.includes('wget') ? 'web' : mac))
  await expect.poll(askAll, { timeout: WAIT_MS }).toEqual(answers)

  await cluster.end(host, 'SIGKILL')
  await cluster.start(host)
  expect(await docker('exec app-client timeout 20 wget -qO- http://169.254.77.1/hostname')).toBe(
    'web',
  )
  for (const pid of pids) await run('nsenter', ['-t', pid, '-n', 'ip', 'link', 'delete', 'eth0'])

  await expect.poll(askAll, { timeout: WAIT_MS, interval: 1_000 }).toEqual(answers)
})
