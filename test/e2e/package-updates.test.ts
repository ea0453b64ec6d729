/**
 * Replaces containerd, HAProxy and QEMU under a running swarm, as a package manager does. The hosts
 * find these programs in a folder of this test. The update installs the same versions again, or
 * those in the folder that `TSSWARM_TEST_UPDATES` names.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, readlinkSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { findProcesses, kill } from '../../deploy/quickstart/processes.ts'
import { defined } from '../../lib/assert.ts'
import { readText } from '../../lib/io/read-text.ts'
import { findContainerdPid } from '../../node/keeper/containerd.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { untilCopied } from './database.ts'

const PROGRAMS = ['containerd-shim-runc-v2', 'containerd', 'haproxy', 'qemu-storage-daemon']
const WRITE = 'while echo row >>/data/rows && sync /data/rows; do sleep 0.1; done & exec serve'
const SLOW = { timeout: 90_000, interval: 500 }
const folder = mkdtempSync('/var/tmp/tsswarm-programs-')
let cluster: Cluster

const run = (line: string, ...rest: readonly string[]): Promise<string> =>
  mustTsswarm(cluster.host(1), ...line.split(' '), ...rest)
const readDoctor = async (): Promise<string> => (await tsswarm(cluster.host(1), ['doctor'])).stdout
const countRows = async (): Promise<number> => Number(await run('exec web.1 grep -c . /data/rows'))
const readProgram = (pid: number): string => readlinkSync(`/proc/${pid}/exe`)
const listContainerds = (): readonly number[] =>
  cluster.hosts.map(({ stateDirectory }) => findContainerdPid(openHostPaths(stateDirectory)))

function install(from = ''): void {
  const script = 'for p; do cp "$(command -v $p)" $p.new; done; for p; do mv $p.new $p; done'
  const env = { PATH: `${from || '/usr/bin'}:${process.env['PATH']}` }
  execFileSync('sh', ['-ec', script, 'sh', ...PROGRAMS], { cwd: folder, env })
}

function installContainerd(script: string): void {
  writeFileSync(join(folder, 'new'), `#!/bin/sh\n${script}`, { mode: 0o755 })
  renameSync(join(folder, 'new'), join(folder, 'containerd'))
}

function listProcesses(name: string, hosts = cluster.hosts): readonly number[] {
  const paths = hosts.map(({ stateDirectory }) => openHostPaths(stateDirectory))
  return findProcesses(paths.map(({ runDirectory }) => runDirectory)).filter(
    (pid) => readText(`/proc/${pid}/comm`) === `${name}\n`,
  )
}

function fetchPage(host = 'web.test'): Promise<string> {
  const options = { host: cluster.host(2).address, headers: { host }, agent: false }
  return new Promise((resolve) => {
    get(options, (response) => resolve(text(response))).on('error', (e) => resolve(String(e)))
  })
}

beforeAll(async () => {
  install()
  const environment = { PATH: `${folder}:${process.env['PATH']}` }
  cluster = await openCluster(97, { hosts: 2, managers: 1, environment })
  await run('volume update data --mirrors 1 --size 256m')
  const flags = '--route web.test:80,http=allow --mount src=data,dst=/data --stop-grace-period 1s'
  const health = '--health-cmd true --health-interval 200ms --health-retries 1'
  await run(`service create --name web ${flags} ${health} ${IMAGE} sh -c`, WRITE)
  await untilCopied(cluster, 'data')
  await vi.waitFor(async () => expect(await fetchPage()).toMatch(/^hello/), SLOW)
})

afterAll(() => {
  cluster?.close()
  rmSync(folder, { recursive: true })
})

test('a containerd that cannot start replaces no running one, and doctor names it', async () => {
  const before = listContainerds()

  installContainerd('echo no libc >&2; exit 1')

  await expect.poll(readDoctor, SLOW).toMatch(/installed containerd cannot start.*no libc/s)
  expect(await readDoctor()).not.toContain('outdated containerd')
  expect(await run(`run --rm ${IMAGE} echo started`)).toContain('started')
  expect(listContainerds()).toEqual(before)
})

test('doctor names a containerd that crashes, and asks for no reboot', async () => {
  const head = readFileSync('/usr/bin/containerd').subarray(0, 300_000)
  writeFileSync(join(folder, 'new'), head, { mode: 0o755 })

  renameSync(join(folder, 'new'), join(folder, 'containerd'))

  await expect
    .poll(readDoctor, SLOW)
    .toMatch(/PROBLEM .*installed containerd cannot start(?!.*no libc)/)
  expect(await readDoctor()).not.toContain('machine reboot')
})

test('an older containerd replaces no running one, and doctor asks for a reboot', async () => {
  const before = listContainerds()

  installContainerd('echo containerd github.com/containerd/containerd v1.4.13')

  await expect.poll(readDoctor, SLOW).toMatch(/outdated containerd runs.*machine reboot/s)
  expect(listContainerds()).toEqual(before)
})

test('after an update, containers start at once, and running ones and their routes go on', async () => {
  const before = await cluster.untilRunning(cluster.host(1), 'web', 1)
  const command = run(
    'exec web.1 sh -c',
    'touch /tmp/a; until [ -e /tmp/b ]; do sleep 0.1; done; echo end',
  )
  await expect.poll(() => run('exec web.1 ls /tmp')).toContain('a')

  install(process.env['TSSWARM_TEST_UPDATES'])
  const flags = '--mode global --route new.test:80,http=allow --restart-condition none --detach'
  await run(`service create --name new ${flags} ${IMAGE}`)

  const untilMs = performance.now() + SLOW.timeout
  while (!(await fetchPage('new.test')).startsWith('hello') && performance.now() < untilMs)
    expect(await fetchPage()).toMatch(/^hello/)
  await cluster.untilRunning(cluster.host(1), 'new', 2)
  expect(await cluster.listTasks(cluster.host(1), 'new')).toHaveLength(2)
  expect(listContainerds().map(readProgram)).toEqual(Array(2).fill(join(folder, 'containerd')))
  await expect
    .poll(() => new Set(listProcesses('haproxy').map(readProgram)), SLOW)
    .toEqual(new Set([join(folder, 'haproxy')]))
  await run('exec web.1 touch /tmp/b')
  expect(await command).toContain('end')
  expect(await cluster.listTasks(cluster.host(1), 'web')).toEqual(before)
})

test('a mirrored volume catches up and moves with old and new QEMU, and doctor names the old one', async () => {
  await expect.poll(readDoctor, SLOW).toContain('an outdated QEMU runs')
  await expect
    .poll(readDoctor, SLOW)
    .not.toMatch(/containerd cannot|outdated (?:containerd|HAProxy)/)

  const before = await cluster.listTasks(cluster.host(1), 'web')
  const mirror = await untilCopied(cluster, 'data')
  const hosts = cluster.hosts.filter(({ name }) => name === mirror)
  const [server] = listProcesses('qemu-storage-da', hosts)

  // The new link has a new server and a new back, while the old front keeps the mount.
  kill(defined(server, 'the mirror has a server'))
  const listPrograms = (): readonly string[] =>
    listProcesses('qemu-storage-da').map(readProgram).sort()
  const program = join(folder, 'qemu-storage-daemon')
  await expect.poll(listPrograms, SLOW).toEqual([program, program, `${program} (deleted)`])
  await untilCopied(cluster, 'data')
  expect(await cluster.listTasks(cluster.host(1), 'web')).toEqual(before)
  const rows = await countRows()
  await expect.poll(countRows).toBeGreaterThan(rows)
  await run(`volume move data ${mirror}`)

  await cluster.untilRunning(cluster.host(1), 'web', 1)
  expect(await countRows()).toBeGreaterThan(rows)
  await untilCopied(cluster, 'data')
})
