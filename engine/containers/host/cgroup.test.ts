/**
 * Tests cgroup handling with both cgroup versions and both cgroup drivers. Folders of text files
 * stand in for the cgroup file system.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { Cgroups } from './cgroup.ts'

const base = mkdtempSync(join(tmpdir(), 'tsswarm-cgroup-'))
afterAll(() => rmSync(base, { recursive: true }))

type Driver = 'cgroupfs' | 'systemd'

function newCgroups(driver: Driver, files: Readonly<Record<string, string>>): Cgroups {
  const root = mkdtempSync(join(base, 'root-'))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  const parent = driver === 'systemd' ? 'tsswarm.slice:tsswarm-h' : '/tsswarm/h'
  return new Cgroups({ root, driver, parent })
}

const unified = { 'cgroup.controllers': 'cpu memory pids\n' }
const scope = 'tsswarm.slice/tsswarm-h-t1.scope'

test('the cgroup version is detected from the mounted file system', () => {
  expect(newCgroups('cgroupfs', unified).version).toBe(2)
  expect(newCgroups('cgroupfs', { 'memory/tasks': '' }).version).toBe(1)
})

test('the cgroup path has the driver’s format', () => {
  expect(newCgroups('cgroupfs', unified).specPath('t1')).toBe('/tsswarm/h/t1')
  expect(newCgroups('systemd', unified).specPath('t1')).toBe('tsswarm.slice:tsswarm-h:t1')
})

test.each<[Driver, RegExp, string]>([
  ['cgroupfs', /^\/tsswarm\/h\/(share_\w+)\/t1$/, 'tsswarm/h/$1/t1'],
  ['systemd', /^(tsswarm-share_\w+\.slice):tsswarm-h:t1$/, 'tsswarm.slice/$1/tsswarm-h-t1.scope'],
])('with %s, a container of a scope is found in the cgroup of its share', (driver, form, path) => {
  const [own = '', other] = ['shop-ci', 'shop-pr'].map((share) =>
    newCgroups(driver, unified).specPath('t1', share),
  )
  const files = { ...unified, [`${own.replace(form, path)}/cgroup.procs`]: '7\n' }

  expect(own).toMatch(form)
  expect(other).not.toBe(own)
  expect(newCgroups(driver, files).listPids('t1')).toEqual([7])
})

test.each<[Driver, Readonly<Record<string, string>>, number | undefined]>([
  ['cgroupfs', { 'memory/tsswarm/h/t1/memory.oom_control': 'under_oom 0\noom_kill 1\n' }, 1],
  ['cgroupfs', { 'memory/tsswarm/h/t1/memory.oom_control': 'under_oom 1\noom_kill 0\n' }, 0],
  ['cgroupfs', { ...unified, 'tsswarm/h/t1/memory.events': 'oom 1\noom_kill 2\n' }, 2],
  ['cgroupfs', { ...unified, 'tsswarm/h/t1/memory.events': 'oom 1\noom_kill 0\n' }, 0],
  ['systemd', { ...unified, [`${scope}/memory.events`]: 'oom_kill 1\n' }, 1],
  ['cgroupfs', { 'memory/tasks': '' }, undefined],
])('findOomKills with %s and %j', (driver, files, expected) => {
  expect(newCgroups(driver, files).findOomKills('t1')).toBe(expected)
})

test.each<[Readonly<Record<string, string>>, string]>([
  [
    { 'memory/memory.memsw.limit_in_bytes': '1', 'memory/memory.swappiness': '' },
    'swap swappiness',
  ],
  [{ 'memory/memory.oom_control': '', 'cpu/cpu.shares': '' }, 'oomKillDisable cpuShares'],
  [{ ...unified, 'system.slice/memory.swap.max': 'max' }, 'memory pids cpuShares cpuQuota swap'],
  [{ 'cgroup.controllers': 'cpuset io\n' }, 'cpuset ioWeight ioLimits'],
])('listFeatures with %j', (files, expected) => {
  expect([...newCgroups('cgroupfs', files).listFeatures()].join(' ')).toBe(expected)
})

test.each<[Readonly<Record<string, string>>, string | undefined]>([
  [{ 'cpuset/cpuset.effective_cpus': '0-3\n' }, '0-3'],
  [{ ...unified, 'cpuset.cpus.effective': '0,2\n' }, '0,2'],
  [unified, undefined],
])('findCpus with %j', (files, expected) => {
  expect(newCgroups('cgroupfs', files).findCpus()).toBe(expected)
})

const none = Number.POSITIVE_INFINITY

test.each<[Driver, Readonly<Record<string, string>>, number, number]>([
  ['cgroupfs', unified, none, none],
  ['cgroupfs', { ...unified, 'memory.max': '4096\n', 'cpu.max': 'max 100000\n' }, none, 4_096],
  ['cgroupfs', { ...unified, 'tsswarm/cpu.max': '150000 100000\n' }, 1.5e9, none],
  ['cgroupfs', { ...unified, 'tsswarm/memory.max': '9', 'tsswarm/h/memory.max': '8' }, none, 8],
  ['systemd', { ...unified, 'tsswarm.slice/memory.max': '4096\n' }, none, 4_096],
  ['cgroupfs', { 'memory/tsswarm/memory.limit_in_bytes': '4096' }, none, 4_096],
  ['cgroupfs', { 'cpu/cpu.cfs_quota_us': '-1', 'cpu/cpu.cfs_period_us': '100000' }, none, none],
  [
    'cgroupfs',
    { 'cpu/tsswarm/cpu.cfs_quota_us': '50000', 'cpu/tsswarm/cpu.cfs_period_us': '100000' },
    5e8,
    none,
  ],
])('findLimits with %s and %j', (driver, files, nanoCpus, memoryBytes) => {
  expect(newCgroups(driver, files).findLimits()).toEqual({ nanoCpus, memoryBytes })
})

test('killAll does nothing without processes', async () => {
  const cgroups = newCgroups('cgroupfs', { ...unified, 'tsswarm/h/t1/cgroup.procs': '' })

  await cgroups.killAll('t1')
  await cgroups.killAll('none')
})

test.each<[Driver, Readonly<Record<string, string>>, string]>([
  ['systemd', unified, scope],
  ['cgroupfs', {}, 'pids/tsswarm/h/t1'],
])('listPids with %s includes child cgroups', (driver, files, folder) => {
  const cgroups = newCgroups(driver, {
    ...files,
    [`${folder}/cgroup.procs`]: '',
    [`${folder}/init.scope/cgroup.procs`]: '11\n0\n',
    [`${folder}/system.slice/web.service/cgroup.procs`]: '12\n13\n',
  })

  expect(cgroups.listPids('t1').toSorted()).toEqual([11, 12, 13])
})
