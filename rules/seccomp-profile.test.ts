/**
 * Tests parsing of seccomp profiles in Docker's format. The error for an invalid profile must say
 * where the problem is.
 */
import { expect, test } from 'vitest'
import { parseSeccompProfile } from './seccomp-profile.ts'

const ALLOW = { names: ['read'], action: 'SCMP_ACT_ALLOW' }

function parse(part: object): ReturnType<typeof parseSeccompProfile> {
  return parseSeccompProfile(JSON.stringify({ defaultAction: 'SCMP_ACT_ERRNO', ...part }))
}

test('a profile in the format of Docker’s default profile is parsed', () => {
  const profile = parse({
    defaultErrnoRet: 1,
    archMap: [{ architecture: 'SCMP_ARCH_X86_64', subArchitectures: ['SCMP_ARCH_X86'] }],
    syscalls: [
      { ...ALLOW, args: null, comment: 'why', includes: {}, excludes: { minKernel: '4.8' } },
      {
        name: 'clone',
        action: 'SCMP_ACT_ERRNO',
        errnoRet: 38,
        args: [{ index: 0, value: 2114060288, op: 'SCMP_CMP_MASKED_EQ' }],
        includes: { caps: ['CAP_SYS_ADMIN'], arches: ['amd64'] },
      },
    ],
  })

  const none = { caps: [], arches: [], minKernel: undefined }
  expect(profile).toEqual({
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: 1,
    flags: [],
    architectures: [],
    archMap: [{ architecture: 'SCMP_ARCH_X86_64', subArchitectures: ['SCMP_ARCH_X86'] }],
    syscalls: [
      {
        names: ['read'],
        action: 'SCMP_ACT_ALLOW',
        errnoRet: undefined,
        args: [],
        includes: none,
        excludes: { ...none, minKernel: [4, 8] },
      },
      {
        names: ['clone'],
        action: 'SCMP_ACT_ERRNO',
        errnoRet: 38,
        args: [{ index: 0, value: 2114060288, valueTwo: 0, op: 'SCMP_CMP_MASKED_EQ' }],
        includes: { ...none, caps: ['CAP_SYS_ADMIN'], arches: ['amd64'] },
        excludes: none,
      },
    ],
  })
})

test.each<[object, string]>([
  [{ defaultAction: undefined }, 'Profile.defaultAction: must be given'],
  [{ defaultAction: 'ALLOW' }, 'defaultAction: "ALLOW" must be one of SCMP_ACT_ALLOW, '],
  [{ defaultAction: 'SCMP_ACT_NOTIFY' }, 'defaultAction: "SCMP_ACT_NOTIFY" must be one of'],
  [{ listenerPath: '/x' }, 'Profile.listenerPath: unknown field'],
  [{ architectures: ['a'], archMap: [{ architecture: 'a' }] }, 'archMap: use either'],
  [{ syscalls: {} }, 'syscalls: must be a list'],
  [{ syscalls: [ALLOW, { action: 'SCMP_ACT_ALLOW' }] }, 'syscalls[1].names: must name'],
  [{ syscalls: [{ ...ALLOW, name: 'write' }] }, 'syscalls[0].name: use either name or names'],
  [{ syscalls: [{ ...ALLOW, names: [1] }] }, 'syscalls[0].names[0]: must be a string'],
  [{ syscalls: [{ ...ALLOW, errnoRet: -1 }] }, 'errnoRet: must be a whole number'],
  [{ syscalls: [{ ...ALLOW, args: [{ index: 6 }] }] }, 'args[0].index: 6 is above 5'],
  [{ syscalls: [{ ...ALLOW, args: [{ value: 2 ** 60 }] }] }, 'args[0].value: must be a whole'],
  [{ syscalls: [{ ...ALLOW, args: [{ op: 'EQ' }] }] }, 'args[0].op: "EQ" must be one of'],
  [{ syscalls: [{ ...ALLOW, includes: { caps: ['sys_admin'] } }] }, 'caps[0]: "sys_admin"'],
  [{ syscalls: [{ ...ALLOW, excludes: { minKernel: '6' } }] }, 'minKernel: "6" is not a version'],
])('%j is refused', (part, message) => {
  expect(() => parse(part)).toThrow(message)
})

test('input that is not a JSON object is refused', () => {
  expect(() => parseSeccompProfile('{')).toThrow('Privileges.Seccomp.Profile: is not JSON: ')
  expect(() => parseSeccompProfile('[]')).toThrow('Privileges.Seccomp.Profile: must be an object')
})
