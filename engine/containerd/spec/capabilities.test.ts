/**
 * Tests which Linux capabilities a container has by default, and how a service adds and drops
 * capabilities. The rules are Docker's.
 */
import { expect, test } from 'vitest'
import {
  type CapabilityChoice,
  listCapabilities,
  listHeldCapabilities,
  newCapabilitySets,
} from './capabilities.ts'

const held = listHeldCapabilities('CapEff:\t0\nCapBnd:\t000001ffffffffff\nCapAmb:\t0\n')

const list = (choice: Partial<CapabilityChoice>): readonly string[] =>
  listCapabilities({ add: [], drop: [], lastKnown: 40, held, ...choice })

test('listCapabilities returns Docker’s fourteen by default', () => {
  expect(list({}).map((name) => name.slice(4))).toEqual([
    ...['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'SETPCAP'],
    ...['NET_BIND_SERVICE', 'NET_RAW', 'SYS_CHROOT', 'MKNOD', 'AUDIT_WRITE', 'SETFCAP'],
  ])
})

test.each<[Partial<CapabilityChoice>, number, readonly string[], readonly string[]]>([
  [{ add: ['net_admin'] }, 15, ['CAP_NET_ADMIN'], []],
  [{ add: ['CAP_NET_ADMIN'], drop: ['MKNOD'] }, 14, ['CAP_NET_ADMIN'], ['CAP_MKNOD']],
  [{ drop: ['ALL'] }, 0, [], ['CAP_CHOWN']],
  [{ drop: ['all'], add: ['CHOWN'] }, 1, ['CAP_CHOWN'], ['CAP_KILL']],
  [{ add: ['ALL'] }, 41, ['CAP_SYS_ADMIN', 'CAP_BPF'], []],
  [{ add: ['ALL'], drop: ['SYS_ADMIN'] }, 40, ['CAP_BPF'], ['CAP_SYS_ADMIN']],
  [{ add: ['ALL'], lastKnown: 37 }, 38, ['CAP_AUDIT_READ'], ['CAP_BPF']],
])('listCapabilities of %j', (choice, count, some, none) => {
  const names = list(choice)

  expect(names).toHaveLength(count)
  expect(names).toEqual(expect.arrayContaining([...some]))
  for (const name of none) expect(names).not.toContain(name)
})

test('ALL does not exceed the host’s own capabilities', () => {
  const names = list({ add: ['ALL'], held: listHeldCapabilities('CapBnd:\t000001fffeffffff') })

  expect(names).toHaveLength(40)
  expect(names).not.toContain('CAP_SYS_RESOURCE')
})

test('listCapabilities refuses an unknown name', () => {
  expect(() => list({ add: ['NET_ADMINISTRATOR'] })).toThrow(
    'unknown capability "NET_ADMINISTRATOR"',
  )
})

test('a user other than root starts without effective capabilities', () => {
  const names = ['CAP_CHOWN']

  expect(newCapabilitySets(names, 0)).toMatchObject({ bounding: names, effective: names })
  expect(newCapabilitySets(names, 1000)).toEqual({
    bounding: names,
    effective: [],
    permitted: [],
    inheritable: [],
    ambient: [],
  })
})
