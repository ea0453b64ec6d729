/**
 * Tests the OCI spec that runc gets for a container. The tests cover Docker's defaults and a
 * service's settings. They also check that the container does not inherit containerd's rlimits,
 * umask or OOM score.
 */
import { expect, test } from 'vitest'
import {
  type ContainerSpec,
  emptyContainerSpec,
  emptyResourceRequirements,
  emptySelinuxContext,
  emptyTaskSpec,
  type ResourceRequirements,
} from '../../../proto/gen/specs.ts'
import { emptyStandaloneOptions } from '../../../proto/gen/standalone.ts'
import { emptyResources } from '../../../proto/gen/types.ts'
import type { ImageConfig } from '../../runtime/node-image.ts'
import { NO_EDITS } from './device-edits.ts'
import { encodeSpec, type OciSpec } from './oci.ts'
import { newSpec, type SpecInput } from './spec.ts'

const image: ImageConfig = {
  platform: { os: 'linux', architecture: 'amd64', variant: '' },
  env: ['PATH=/bin', 'LANG=C'],
  entrypoint: ['/entry'],
  command: ['serve'],
  directory: '/srv',
  user: '',
  volumes: [],
  ports: [],
  stopSignal: '',
  shell: [],
  healthcheck: undefined,
  diffIds: [],
}

function input(
  changes: Partial<SpecInput> & { readonly spec?: Partial<ContainerSpec> },
): SpecInput {
  return {
    task: emptyTaskSpec,
    image,
    host: {
      architecture: 'x64',
      kernelRelease: '6.1.0',
      capabilityLast: 40,
      capabilitiesHeld: ['CAP_CHOWN', 'CAP_SYS_ADMIN'],
      cgroupVersion: 1,
      cgroupFeatures: new Set([
        'memory',
        'swap',
        'swappiness',
        'pids',
        'cpuset',
        'cpuShares',
        'cpuQuota',
        'ioWeight',
      ]),
      hasSeccomp: true,
      rlimitCeilings: new Map(),
      apparmorProfile: undefined,
    },
    user: { uid: 0, gid: 0, additionalGids: [] },
    hostname: 'abc',
    cgroupsPath: '/tsswarm/h/t1',
    netnsPath: '/run/netns/x',
    mounts: [],
    rootPropagation: 'rprivate',
    initPath: undefined,
    deviceEdits: NO_EDITS,
    files: { hosts: '/s/hosts', hostname: '/s/hostname', resolvConf: '/s/resolv.conf' },
    ...changes,
    container: { ...emptyContainerSpec, image: 'web', ...changes.spec },
  }
}

const spec = (changes: Parameters<typeof input>[0] = {}): OciSpec => newSpec(input(changes))

test.each<[Partial<ContainerSpec>, readonly string[]]>([
  [{}, ['/entry', 'serve']],
  [{ args: ['x'] }, ['/entry', 'x']],
  [{ command: ['/other'] }, ['/other']],
  [{ command: ['/other'], args: ['y'] }, ['/other', 'y']],
])('the arguments of %j', (changes, expected) => {
  expect(spec({ spec: changes }).process.args).toEqual(expected)
})

test('a terminal is created, and TERM is set', () => {
  const { process } = spec({ spec: { tty: true } })

  expect(process.terminal).toBe(true)
  expect(process.env).toContain('TERM=xterm')
  expect(spec({ spec: { tty: true, env: ['TERM=vt100'] } }).process.env).toContain('TERM=vt100')
  expect(spec().process.terminal).toBe(false)
})

test('the host’s init program becomes process 1 and starts the command', () => {
  const { process, mounts } = spec({ initPath: '/usr/bin/tini-static' })

  expect(process.args).toEqual(['/sbin/docker-init', '--', '/entry', 'serve'])
  expect(mounts.at(-1)).toEqual({
    destination: '/sbin/docker-init',
    type: 'bind',
    source: '/usr/bin/tini-static',
    options: ['rbind', 'rprivate', 'ro'],
  })
})

test('newSpec refuses a container without a command', () => {
  const none = { ...image, entrypoint: [], command: [] }

  expect(() => spec({ image: none })).toThrow(
    'no command specified: image "web" has no default command',
  )
})

test('variables come from Docker’s defaults, the image and the service, and can be removed', () => {
  expect(spec({ spec: { env: ['LANG=de', 'A=b=c', 'HOSTNAME'] } }).process.env).toEqual([
    'PATH=/bin',
    'LANG=de',
    'A=b=c',
  ])
  expect(spec({ image: { ...image, env: [] } }).process.env).toEqual([
    'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
    'HOSTNAME=abc',
  ])
})

test('the container inherits nothing from containerd’s process', () => {
  const { process } = spec()

  expect(process).toMatchObject({ oomScoreAdj: 0, user: { umask: 0o022 }, noNewPrivileges: false })
  expect(process.rlimits).toHaveLength(16)
  expect(process.rlimits).toContainEqual({ type: 'RLIMIT_NOFILE', soft: 1048576, hard: 1048576 })
})

test('encodeSpec writes Infinity as RLIM_INFINITY and does not change strings', () => {
  const text = new TextDecoder().decode(encodeSpec(spec({ spec: { env: ['X="hard":null'] } })))

  expect(text).toContain('"type":"RLIMIT_CORE","soft":0,"hard":18446744073709551615')
  expect(text).toContain(String.raw`X=\"hard\":null`)
})

test('paths that show or control the host are masked, read-only or missing', () => {
  const { linux, mounts } = spec()

  for (const path of ['/proc/kcore', '/proc/timer_list', '/proc/keys', '/sys/firmware']) {
    expect(linux.maskedPaths).toContain(path)
  }
  for (const path of ['/proc/sys', '/proc/sysrq-trigger', '/proc/bus', '/proc/irq', '/proc/fs']) {
    expect(linux.readonlyPaths).toContain(path)
  }
  for (const path of ['/sys', '/sys/fs/cgroup']) {
    expect(mounts.find((mount) => mount.destination === path)?.options).toContain('ro')
  }
  expect(linux.resources.devices[0]).toEqual({ allow: false, access: 'rwm' })
  expect(linux.resources.devices.some((rule) => rule.type === 'b' && rule.access !== 'm')).toBe(
    false,
  )
  expect(linux.seccomp?.defaultAction).toBe('SCMP_ACT_ERRNO')
})

test('a task on the host’s network has no network namespace and no network sysctls', () => {
  expect(spec().linux.namespaces).toContainEqual({ type: 'network', path: '/run/netns/x' })
  const onHost = spec({ netnsPath: undefined }).linux

  expect(onHost.namespaces.map(({ type }) => type)).toEqual([
    'pid',
    'ipc',
    'uts',
    'mount',
    'cgroup',
  ])
  expect(onHost.sysctl).toEqual({})
})

test('a service’s privileges, limits, sysctls and OOM score are applied', () => {
  const made = spec({
    host: { ...input({}).host, apparmorProfile: 'tsswarm-default' },
    spec: {
      noNewPrivileges: true,
      seccompUnconfined: true,
      apparmorDisabled: true,
      oomScoreAdj: -5,
      sysctls: new Map([['net.ipv4.ping_group_range', '1 0']]),
      ulimits: [{ name: 'nofile', soft: 5, hard: -1 }],
    },
  })

  expect(made.process).toMatchObject({
    noNewPrivileges: true,
    oomScoreAdj: -5,
    apparmorProfile: 'unconfined',
    rlimits: expect.arrayContaining([{ type: 'RLIMIT_NOFILE', soft: 5, hard: Infinity }]),
  })
  expect(made.linux).not.toHaveProperty('seccomp')
  expect(made.linux.sysctl).toEqual({
    'net.ipv4.ip_unprivileged_port_start': '0',
    'net.ipv4.ping_group_range': '1 0',
  })
})

test('a service’s own seccomp profile replaces the default one, and requires seccomp', () => {
  const seccompProfile = '{"defaultAction":"SCMP_ACT_LOG"}'
  const host = { ...input({}).host, hasSeccomp: false }

  expect(spec({ spec: { seccompProfile } }).linux.seccomp?.defaultAction).toBe('SCMP_ACT_LOG')
  expect(() => spec({ host, spec: { seccompProfile } })).toThrow('does not support seccomp')
})

test('limits apply to the cgroup', () => {
  const resources = {
    ...emptyResourceRequirements,
    limits: { ...emptyResources, nanoCpus: 1_500_000_000, memoryBytes: 64 << 20 },
    reservations: { ...emptyResources, nanoCpus: 0, memoryBytes: 32 << 20 },
    pidsLimit: 7,
  }

  expect(spec({ task: { ...emptyTaskSpec, resources } }).linux.resources).toMatchObject({
    memory: { limit: 64 << 20, swap: 128 << 20, reservation: 32 << 20 },
    cpu: { quota: 150_000, period: 100_000 },
    pids: { limit: 7 },
  })
  expect(Object.keys(spec().linux.resources)).toEqual(['devices'])
})

/** Returns the OCI memory and swap settings for a container with a memory limit of 10 bytes. */
function memoryOf(
  part: Partial<ResourceRequirements>,
  host: Partial<SpecInput['host']> = {},
): object | undefined {
  const limits = { ...emptyResources, memoryBytes: 10 }
  const task = {
    ...emptyTaskSpec,
    resources: { ...emptyResourceRequirements, limits, ...part },
  }
  return spec({ task, host: { ...input({}).host, ...host } }).linux.resources.memory
}

test('the swap limit includes the memory limit', () => {
  expect(memoryOf({ swapBytes: 5 })).toEqual({ limit: 10, swap: 15 })
  expect(memoryOf({ swapBytes: 0, memorySwappiness: 0 })).toMatchObject({ swap: 10, swappiness: 0 })
  expect(memoryOf({ swapBytes: -1 })).toEqual({ limit: 10, swap: -1 })
})

test('swap settings that the host does not support are left out', () => {
  const cgroupFeatures = new Set(['memory'] as const)

  expect(memoryOf({ swapBytes: 0, memorySwappiness: 0 }, { cgroupFeatures })).toEqual({ limit: 10 })
})

test('a very small CPU limit gets a longer period, because the quota must be at least 1 ms', () => {
  const limits = { ...emptyResources, nanoCpus: 1_000_000 }
  const resources = { ...emptyResourceRequirements, limits }

  expect(spec({ task: { ...emptyTaskSpec, resources } }).linux.resources.cpu).toEqual({
    quota: 1_000,
    period: 1_000_000,
  })
})

test('a CPU limit whose quota is less than a microsecond is no limit, as in Docker', () => {
  const limits = { ...emptyResources, nanoCpus: 9_999 }
  const resources = { ...emptyResourceRequirements, limits }

  expect(spec({ task: { ...emptyTaskSpec, resources } }).linux.resources.cpu).toBeUndefined()
})

test('a service’s mount replaces a default one', () => {
  const own = { destination: '/etc/hosts', type: 'bind', source: '/x', options: ['rbind'] }
  const { mounts } = spec({ mounts: [own], spec: { readOnly: true } })

  expect(mounts.filter((mount) => mount.destination === '/etc/hosts')).toEqual([own])
  expect(mounts.find((mount) => mount.destination === '/etc/hostname')?.options).toContain('ro')
})

test('a privileged container gets all privileges', () => {
  const host = { ...input({}).host, apparmorProfile: 'tsswarm-default' }
  const seccompProfile = '{"defaultAction":"SCMP_ACT_LOG"}'

  const made = spec({ host, spec: { privileged: true } })

  const all = ['CAP_CHOWN', 'CAP_SYS_ADMIN']
  expect(made.process.capabilities).toMatchObject({ bounding: all, effective: all })
  expect(made.process.apparmorProfile).toBe('unconfined')
  expect(made.linux).toMatchObject({ maskedPaths: [], readonlyPaths: [] })
  expect(made.linux.resources.devices).toEqual([{ allow: true, access: 'rwm' }])
  expect(made.linux).not.toHaveProperty('seccomp')
  expect(made.mounts.filter(({ options }) => options.includes('ro'))).toEqual([])
  // As in Docker, a seccomp profile that the service sets also applies to privileged containers.
  const filtered = spec({ host, spec: { privileged: true, seccompProfile } })
  expect(filtered.linux.seccomp?.defaultAction).toBe('SCMP_ACT_LOG')
})

test('a CDI device’s container edits are applied', () => {
  const rule = { allow: true, type: 'c', major: 10, minor: 229, access: 'rw' } as const
  const node = { path: '/dev/fuse', type: 'c', major: 10, minor: 229 } as const
  const mount = { destination: '/etc/hosts', type: 'bind', source: '/x', options: ['rbind'] }
  const hooks = { poststop: [{ path: '/bin/x', args: [], env: [] }] }
  const deviceEdits = {
    rules: [rule],
    env: ['LANG=dev'],
    mounts: [mount],
    hooks,
    groups: [44, 9],
    devices: [{ ...node, fileMode: 0o666, uid: 0, gid: 0 }],
  }

  const made = spec({
    deviceEdits,
    user: { uid: 1, gid: 1, additionalGids: [9] },
    spec: { env: ['LANG=de'] },
  })

  expect(made.linux.devices).toEqual(deviceEdits.devices)
  expect(made.linux.resources.devices.at(0)).toEqual({ allow: false, access: 'rwm' })
  expect(made.linux.resources.devices.at(-1)).toEqual(rule)
  expect(made.process.env).toContain('LANG=dev')
  expect(made.process.user.additionalGids).toEqual([9, 44])
  expect(made.mounts.filter(({ destination }) => destination === '/etc/hosts')).toEqual([mount])
  expect(made.hooks).toEqual(hooks)
})

test('a container can use the host’s PID and IPC namespaces, or another size of /dev/shm', () => {
  const shared = spec({ spec: { pidHost: true, ipcHost: true } })
  const shm = (made: OciSpec): OciSpec['mounts'] =>
    made.mounts.filter(({ destination }) => destination === '/dev/shm')

  expect(shared.linux.namespaces.map(({ type }) => type)).toEqual([
    ...['uts', 'mount', 'cgroup', 'network'],
  ])
  expect(shm(shared)).toMatchObject([{ type: 'bind', source: '/dev/shm' }])
  expect(shm(spec({ spec: { shmSizeBytes: 9 } }))[0]?.options.at(-1)).toBe('size=9')
})

test('a standalone container can have no /dev/shm, but keeps its own IPC namespace', () => {
  const { mounts, linux } = spec({ standalone: { ...emptyStandaloneOptions, ipcNone: true } })

  expect(mounts.map(({ destination }) => destination)).not.toContain('/dev/shm')
  expect(linux.namespaces).toContainEqual({ type: 'ipc' })
})

test('a standalone container chooses its cgroup namespace, protected paths and annotations', () => {
  const made = spec({
    standalone: {
      ...emptyStandaloneOptions,
      cgroupnsHost: true,
      annotations: new Map([['a', 'b']]),
      maskedPaths: { paths: [] },
      readonlyPaths: { paths: ['/proc/sys'] },
    },
  })

  expect(made.linux.namespaces).not.toContainEqual({ type: 'cgroup' })
  expect(made.linux).toMatchObject({ maskedPaths: [], readonlyPaths: ['/proc/sys'] })
  expect(made.annotations).toEqual({ a: 'b' })
})

test('a container is pinned to its CPUs', () => {
  const resources = { ...emptyResourceRequirements, cpusetCpus: '0,2' }

  expect(spec({ task: { ...emptyTaskSpec, resources } }).linux.resources.cpu).toEqual({
    cpus: '0,2',
  })
})

test('an SELinux label has no effect', () => {
  const selinux = { ...emptySelinuxContext, type: 'svirt_t' }

  expect(spec({ spec: { selinux } })).toEqual(spec())
})

test('no bind mount has an option that clears the flags of its source', () => {
  const options = ['rbind', 'rw', 'exec', 'nosuid']
  const deviceEdits = {
    ...NO_EDITS,
    mounts: [{ destination: '/lib/gpu', type: 'bind', source: '/x', options }],
  }

  const { mounts } = spec({ spec: { ipcHost: true }, deviceEdits })

  const used = mounts.filter(({ type }) => type === 'bind').flatMap((mount) => mount.options)
  expect(new Set(used)).toEqual(new Set(['rbind', 'rprivate', 'nosuid']))
})

test('a read-only tmpfs becomes read-only after the mounts in it, also in a privileged container', () => {
  const tmpfs = { type: 'tmpfs', source: 'tmpfs', options: ['ro', 'mode=555'] }
  const given = ['/a', '/a/b', '/a/bc'].map((destination) => ({ ...tmpfs, destination }))

  const { linux, mounts } = spec({ spec: { privileged: true }, mounts: given })

  expect(linux.readonlyPaths).toEqual(['/a'])
  expect(mounts.slice(-3).map(({ options }) => options.includes('ro'))).toEqual([false, true, true])
})

test.each<[1 | 2, string, boolean]>([
  [1, '/data', true],
  [1, '/sys/fs/cgroup', false],
  [1, '/sys', false],
  [2, '/data', false],
])(
  'with cgroup v%i and a mount at %s, the cgroups are a read-only path: %s',
  (cgroupVersion, destination, isListed) => {
    const own = { destination, type: 'bind', source: '/x', options: ['rbind'] }

    const { linux, mounts } = spec({ host: { ...input({}).host, cgroupVersion }, mounts: [own] })

    expect(linux.readonlyPaths.includes('/sys/fs/cgroup')).toBe(isListed)
    for (const { type, options } of mounts) if (type === 'cgroup') expect(options).toContain('ro')
  },
)

test.each([
  'org.systemd.property.ExecStopPost',
  'org.criu.config',
  'run.oci.hooks.stdout',
  'io.containerd.runc.v2.group',
  'io.kubernetes.cri.sandbox-id',
  'bundle',
  'bundle=/x',
])('the annotation %s is refused', (name) => {
  const standalone = { ...emptyStandaloneOptions, annotations: new Map([[name, 'x']]) }

  expect(() => spec({ standalone })).toThrow(`annotation "${name}" is reserved`)
})
