/** Tests parsing of CPU lists in the kernel's format. */
import { expect, test } from 'vitest'
import { findCpuList } from './cpu-list.ts'

test.each<[string, readonly number[] | undefined]>([
  ['0', [0]],
  ['0-2,8,2', [0, 1, 2, 8]],
  ['3-1', undefined],
  ['0-9999', undefined],
  ['0,', undefined],
  ['', undefined],
  ['a', undefined],
])('findCpuList of "%s"', (text, cpus) => {
  expect(findCpuList(text)).toEqual(cpus && new Set(cpus))
})
