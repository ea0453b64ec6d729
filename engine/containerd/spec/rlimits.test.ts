/**
 * Tests the default rlimits of containers. On a host without CAP_SYS_RESOURCE, the defaults must
 * not exceed the host's own rlimits.
 */
import { expect, test } from 'vitest'
import { listRlimits, parseCeilings } from './rlimits.ts'

const limits = `Limit                     Soft Limit           Hard Limit           Units
Max cpu time              unlimited            unlimited            seconds
Max core file size        0                    4096                 bytes
Max processes             10                   20                   processes
Max open files            1024                 20000                files
Max nice priority         0                    0
`
const status = (capabilities: string): string => `Name:\tx\nCapEff:\t${capabilities}\nCapBnd:\t0\n`
const all = '000001ffffffffff'
const withoutResource = '000001fffeffffff'

const limitOf = (type: string, ceilings: ReturnType<typeof parseCeilings>): unknown =>
  listRlimits(ceilings).find((limit) => limit.type === `RLIMIT_${type}`)

test('a host that can raise limits uses the defaults', () => {
  const ceilings = parseCeilings({ status: status(all), limits, openFilesMax: '1073741816\n' })

  expect(limitOf('NOFILE', ceilings)).toMatchObject({ soft: 1_048_576, hard: 1_048_576 })
  expect(limitOf('NPROC', ceilings)).toMatchObject({ soft: Infinity, hard: Infinity })
  expect(limitOf('CORE', ceilings)).toMatchObject({ soft: 0, hard: Infinity })
  expect(listRlimits(ceilings)).toHaveLength(16)
})

test('the limit of open files does not exceed the kernel’s maximum', () => {
  const ceilings = parseCeilings({ status: status(all), limits, openFilesMax: '65536' })

  expect(limitOf('NOFILE', ceilings)).toMatchObject({ soft: 65_536, hard: 65_536 })
})

test('a host that cannot raise limits uses its current limits', () => {
  const ceilings = parseCeilings({
    status: status(withoutResource),
    limits,
    openFilesMax: '9999999',
  })

  expect(limitOf('NOFILE', ceilings)).toMatchObject({ soft: 20_000, hard: 20_000 })
  expect(limitOf('NPROC', ceilings)).toMatchObject({ soft: 20, hard: 20 })
  expect(limitOf('CORE', ceilings)).toMatchObject({ soft: 0, hard: 4_096 })
  expect(limitOf('CPU', ceilings)).toMatchObject({ soft: Infinity, hard: Infinity })
})

test('a service gets its limits, or an error that names the host’s maximum', () => {
  const ceilings = parseCeilings({ status: status(all), limits, openFilesMax: '65536' })
  const listWith = (hard: number) => listRlimits(ceilings, [{ name: 'nofile', soft: 9, hard }])

  expect(listWith(10)).toContainEqual({ type: 'RLIMIT_NOFILE', soft: 9, hard: 10 })
  expect(() => listWith(-1)).toThrow(
    'ulimit nofile=9:-1 exceeds the maximum that this host allows, 65536',
  )
})
