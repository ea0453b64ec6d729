/** Tests the priority of the node's own processes. Plain files stand in for the kernel's. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { MIB } from '../../../lib/amount.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { Cgroups } from './cgroup.ts'
import { Priority } from './priority.ts'

const base = mkdtempSync(join(tmpdir(), 'tsswarm-priority-'))
afterAll(() => rmSync(base, { recursive: true }))

type Files = Readonly<Record<string, string>>

function newHost(files: Files, memberships: string, device = 'none') {
  const root = mkdtempSync(join(base, 'root-'))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  const cgroups =
    'cgroup.controllers' in files
      ? new Cgroups({ root, driver: 'systemd', parent: 'tsswarm.slice:tsswarm-h' })
      : new Cgroups({ root, driver: 'cgroupfs', parent: '/tsswarm/h' })
  const readMemberships = (): string => memberships
  const paths = { device: join(root, device), exemptionPath: join(root, 'exempt') }
  const priority = new Priority({ cgroups, readMemberships, ...paths })
  return { root, cgroups, priority, read: (path: string) => readText(join(root, path)) }
}

const CEILING = 'memory/tsswarm/h/memory.limit_in_bytes'
const v1 = (hostMib: number): Files => ({
  'cpu/cpu.rt_runtime_us': '950000',
  'memory/cgroup.procs': '',
  'memory/memory.limit_in_bytes': String(hostMib * MIB),
})
const v2: Files = {
  'cgroup.controllers': 'cpu io memory',
  'tsswarmd.slice/cpu.weight': '1000\n',
  'tsswarmd.slice/io.weight': 'default 10000\n',
  'tsswarmd.slice/io.bfq.weight': 'default 1000\n',
  'tsswarmd.slice/memory.min': '335544320\n',
}
const IN_SLICE = '0::/tsswarmd.slice/tsswarm.service\n'

test('without systemd, the daemon and its running helpers get a cgroup with more shares', () => {
  const files = { ...v1(900), 'pids/tsswarm/keeper-h/cgroup.procs': '8\n0\n' }
  const [first, upgraded] = [newHost(v1(900), '1:cpu:/\n'), newHost(files, '1:cpu,cpuacct:/\n')]

  for (const { priority } of [first, upgraded]) priority.claim(7, ['tsswarm/keeper-h'])

  const own = ['cpu.shares', 'cpu.rt_runtime_us', 'cgroup.procs']
  expect(own.map((file) => first.read(`cpu/tsswarmd/${file}`))).toEqual(['10240', '950000', '7'])
  expect(upgraded.read('cpu/tsswarmd/cgroup.procs')).toBe('8')
})

test("a daemon stays in its supervisor's cgroup", () => {
  const { priority, read } = newHost(v1(900), '2:cpuset:/\n1:cpu:/limited\n')

  priority.claim(7, [])

  expect(read('cpu/tsswarmd/cgroup.procs')).toBe('')
  expect(priority.listWarnings()).toEqual([expect.stringContaining('all processor time can')])
})

test.each([
  [900, 600],
  [3_000, 2_232],
])('with cgroup v1, the containers of a host with %i MiB get %i MiB', (hostMib, mib) => {
  const { priority, cgroups, read } = newHost(v1(hostMib), '')

  priority.claim(7, [])

  expect(Number(read(CEILING))).toBe(mib * MIB)
  expect(cgroups.findLimits().memoryBytes).toBe(hostMib * MIB)
})

test.each([
  [200, String(600 * MIB), false],
  [300, '', true],
])(
  'containers with 200 and %i MiB get the limit "%s", also after a reboot',
  (mib, limit, isTold) => {
    const stat = 'memory/tsswarm/h/memory.stat'
    const used = `total_cache ${800 * MIB}\ntotal_rss ${200 * MIB}\ntotal_shmem ${mib * MIB}\n`
    const { root, priority, read } = newHost({ ...v1(900), [stat]: used }, '')

    priority.claim(7, [])
    rmSync(join(root, stat))
    priority.claim(7, [])

    expect(read(CEILING)).toBe(limit)
    expect(priority.listWarnings().some((each) => each.includes('exempt and reboot'))).toBe(isTold)
  },
)

test("an operator's lower limit stays, and the node offers no more", () => {
  const { priority, cgroups, read } = newHost({ ...v1(900), [CEILING]: String(MIB) }, '')

  priority.claim(7, [])

  expect([Number(read(CEILING)), cgroups.findLimits().memoryBytes]).toEqual([MIB, MIB])
})

test.each(['tsswarm-keeper', 'tsswarm'])('processes that outlive an upgrade move to %s', (unit) => {
  const before = 'system.slice/tsswarm-keeper.service/cgroup.procs'
  const after = `tsswarmd.slice/${unit}.service/cgroup.procs`
  const { priority, read } = newHost({ ...v2, [before]: '9\n', [after]: '' }, IN_SLICE)

  priority.claim(7, [])

  expect(read(after)).toBe('9')
})

test.each<[string, Files, string, readonly string[]]>([
  ['the slice', v2, IN_SLICE, []],
  ['another slice', v2, '0::/user.slice/x\n', ['processor time or memory', 'disk bandwidth']],
  ['no controller', { 'cgroup.controllers': '' }, IN_SLICE, ['or memory', 'disk bandwidth']],
  ['heavier containers', { ...v2, 'tsswarm.slice/cpu.weight': '1000' }, IN_SLICE, ['time can']],
  ['no protection', { ...v2, 'tsswarmd.slice/memory.min': '0' }, IN_SLICE, ['all memory can']],
])('the warnings with %s', (_, files, memberships, parts) => {
  const disk = { 'sda/queue/scheduler': '[bfq]' }

  expect(newHost({ ...files, ...disk }, memberships, 'sda').priority.listWarnings()).toEqual(
    parts.map((part) => expect.stringContaining(part)),
  )
})

test.each([
  ['[none] bfq', '8:16 enable=1 ctrl=auto\n8:0 enable=0', 1],
  ['none [bfq]', '', 0],
  ['[none] bfq', '8:0 enable=1 ctrl=auto', 0],
])(
  'a logical volume on a disk with "%s" and the costs "%s" has %i warnings',
  (queue, qos, count) => {
    const disk = { 'sda/dev': '8:0\n', 'sda/queue/scheduler': queue, 'sda/sda1/partition': '1' }
    const { root, priority } = newHost({ ...v2, ...disk, 'io.cost.qos': qos }, IN_SLICE, 'dm-0')
    mkdirSync(join(root, 'dm-0/slaves'), { recursive: true })
    symlinkSync(join(root, 'sda/sda1'), join(root, 'dm-0/slaves/sda1'))

    expect(priority.listWarnings()).toEqual(
      Array(count).fill(expect.stringMatching(/bfq in .*\/sda\/queue\/scheduler,/)),
    )
  },
)

test('a background program joins the containers, and also runs if it cannot', () => {
  const [open, closed] = [newHost(v2, ''), newHost({ ...v2, 'tsswarm.slice': '' }, '')]

  const [pid, other] = [open, closed].map(({ priority }) => {
    const [program = '', ...args] = [...priority.formatBackground(), 'sh', '-c', 'echo $$']
    return execFileSync(program, args, { encoding: 'utf8' })
  })

  expect(open.read('tsswarm.slice/background/cgroup.procs')).toBe(pid)
  expect(open.read('tsswarm.slice/background/cpu.weight')).toBe('10\n')
  expect(other).toMatch(/^\d+\n$/)
})
