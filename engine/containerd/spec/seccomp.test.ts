/**
 * Tests the default seccomp profile: which system calls are conditionally allowed, and which are
 * always denied. Also tests a service's custom profile.
 */
import { expect, test } from 'vitest'
import { parseSeccompProfile } from '../../../rules/seccomp-profile.ts'
import { listCapabilities } from './capabilities.ts'
import type { OciSyscall } from './oci.ts'
import { evaluateProfile, evaluateSeccomp, type SeccompFacts } from './seccomp.ts'

const defaults: SeccompFacts = {
  architecture: 'x64',
  kernelRelease: '6.18.44-generic',
  capabilities: listCapabilities({ add: [], drop: [], lastKnown: 40, held: [] }),
}

function rules(name: string, changes: Partial<SeccompFacts> = {}): readonly OciSyscall[] {
  return evaluateSeccomp({ ...defaults, ...changes }).syscalls.filter((rule) =>
    rule.names.includes(name),
  )
}

const withCapability = (name: string): Partial<SeccompFacts> => ({
  capabilities: [...defaults.capabilities, name],
})

test('the default profile answers unlisted calls with EPERM', () => {
  expect(evaluateSeccomp(defaults)).toMatchObject({
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: 1,
    architectures: ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86', 'SCMP_ARCH_X32'],
  })
})

test.each([
  'mount',
  'umount2',
  'unshare',
  'setns',
  'bpf',
  'perf_event_open',
  'kexec_load',
  'kexec_file_load',
  'init_module',
  'reboot',
  'keyctl',
  'add_key',
  'request_key',
  'userfaultfd',
  'io_uring_setup',
  'open_by_handle_at',
  'ioperm',
  'settimeofday',
  'swapon',
  'pivot_root',
  'process_madvise',
  'move_pages',
  'acct',
  'file_setattr',
])('%s is not allowed by default', (name) => {
  expect(rules(name)).toEqual([])
})

test.each([
  ['mount', 'CAP_SYS_ADMIN'],
  ['unshare', 'CAP_SYS_ADMIN'],
  ['bpf', 'CAP_BPF'],
  ['perf_event_open', 'CAP_PERFMON'],
  ['open_by_handle_at', 'CAP_DAC_READ_SEARCH'],
  ['init_module', 'CAP_SYS_MODULE'],
  ['reboot', 'CAP_SYS_BOOT'],
  ['acct', 'CAP_SYS_PACCT'],
  ['kcmp', 'CAP_SYS_PTRACE'],
  ['iopl', 'CAP_SYS_RAWIO'],
  ['settimeofday', 'CAP_SYS_TIME'],
  ['vhangup', 'CAP_SYS_TTY_CONFIG'],
  ['mbind', 'CAP_SYS_NICE'],
  ['syslog', 'CAP_SYSLOG'],
])('%s is allowed with %s', (name, capability) => {
  expect(rules(name)).toEqual([])
  expect(rules(name, withCapability(capability))).toMatchObject([{ action: 'SCMP_ACT_ALLOW' }])
})

test.each(['name_to_handle_at', 'statmount', 'listmount'])('%s needs no capability', (name) => {
  expect(rules(name, { capabilities: [] })).toMatchObject([{ action: 'SCMP_ACT_ALLOW' }])
})

test('clone needs CAP_SYS_ADMIN to create namespaces, and clone3 is refused with ENOSYS', () => {
  expect(rules('clone')).toMatchObject([
    { action: 'SCMP_ACT_ALLOW', args: [{ op: 'SCMP_CMP_MASKED_EQ', value: 2114060288 }] },
  ])
  expect(rules('clone3')).toMatchObject([{ action: 'SCMP_ACT_ERRNO', errnoRet: 38 }])
  for (const name of ['clone', 'clone3']) {
    expect(rules(name, withCapability('CAP_SYS_ADMIN'))).toMatchObject([
      { action: 'SCMP_ACT_ALLOW' },
    ])
  }
})

test('chroot needs its capability, which is a default one', () => {
  expect(rules('chroot')).toHaveLength(1)
  expect(rules('chroot', { capabilities: [] })).toEqual([])
})

test('ptrace needs a kernel of at least 4.8', () => {
  expect(rules('ptrace', { kernelRelease: '4.8.0' })).toHaveLength(1)
  expect(rules('ptrace', { kernelRelease: '4.7.9' })).toEqual([])
  expect(rules('ptrace', { kernelRelease: '3.10.0' })).toEqual([])
})

test('sockets of the families AF_ALG and AF_VSOCK are refused', () => {
  expect(rules('socket')).toMatchObject([
    { args: [{ index: 0, value: 38, op: 'SCMP_CMP_LT' }] },
    { args: [{ index: 0, value: 39, op: 'SCMP_CMP_EQ' }] },
    { args: [{ index: 0, value: 40, op: 'SCMP_CMP_GT' }] },
  ])
})

test('calls of other architectures are omitted', () => {
  expect(rules('arch_prctl')).toHaveLength(1)
  expect(rules('cacheflush')).toEqual([])
  expect(rules('cacheflush', { architecture: 'arm64' })).toHaveLength(1)
})

test('a rule contains no name twice', () => {
  for (const rule of evaluateSeccomp(defaults).syscalls) {
    expect(new Set(rule.names).size).toBe(rule.names.length)
  }
})

/**
 * Returns the system calls that this rule allows, or an empty list if its conditions are not met.
 */
function kept(rule: object, changes: Partial<SeccompFacts> = {}): readonly string[] {
  const syscalls = [{ names: ['x'], action: 'SCMP_ACT_ALLOW', ...rule }]
  const profile = parseSeccompProfile(JSON.stringify({ defaultAction: 'SCMP_ACT_LOG', syscalls }))
  const evaluated = evaluateProfile(profile, { ...defaults, ...changes })
  return evaluated.syscalls.flatMap(({ names }) => names)
}

test.each<[object, boolean, Partial<SeccompFacts>?]>([
  [{ includes: { caps: ['CAP_CHOWN', 'CAP_KILL'] } }, true],
  [{ includes: { caps: ['CAP_CHOWN', 'CAP_BPF'] } }, false],
  [{ includes: { arches: ['arm64', 'amd64'] } }, true],
  [{ includes: { arches: ['arm64'] } }, false],
  [{ includes: { arches: ['arm64'] } }, true, { architecture: 'arm64' }],
  [{ includes: { minKernel: '6.18' } }, true],
  [{ includes: { minKernel: '6.19' } }, false],
  [{ excludes: { caps: ['CAP_BPF', 'CAP_KILL'] } }, false],
  [{ excludes: { caps: ['CAP_BPF'] } }, true],
  [{ excludes: { arches: ['amd64'] } }, false],
  [{ excludes: { minKernel: '4.8' } }, false],
  [{ excludes: { minKernel: '7.0' } }, true],
])('the rule %j in a custom profile applies: %s', (rule, holds, changes) => {
  expect(kept(rule, changes)).toEqual(holds ? ['x'] : [])
})

test('a service’s own profile defines its actions and architectures', () => {
  const archMap = [
    { architecture: 'SCMP_ARCH_AARCH64', subArchitectures: ['SCMP_ARCH_ARM'] },
    { architecture: 'SCMP_ARCH_X86_64', subArchitectures: ['SCMP_ARCH_X86'] },
  ]
  const syscalls = [{ names: ['mkdir'], action: 'SCMP_ACT_ERRNO', errnoRet: 5 }]
  const text = JSON.stringify({ defaultAction: 'SCMP_ACT_ALLOW', archMap, syscalls })

  expect(evaluateProfile(parseSeccompProfile(text), defaults)).toEqual({
    defaultAction: 'SCMP_ACT_ALLOW',
    architectures: ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86'],
    syscalls: [{ names: ['mkdir'], action: 'SCMP_ACT_ERRNO', errnoRet: 5, args: [] }],
  })
})
