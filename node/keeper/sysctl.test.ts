/**
 * Tests which kernel settings the keeper refuses to change. Successful changes are covered by an
 * end-to-end test of task networking.
 */
import { expect, test } from 'vitest'
import { writeSysctl } from './sysctl.ts'

test.each([
  ['/etc/passwd', /not a valid kernel setting/],
  ['net/../../../etc/passwd', /not a valid kernel setting/],
  ['net/ipv4/..', /not a valid kernel setting/],
  ['vm/swappiness', /not a valid kernel setting/],
  ['net/ipv4/no_such_setting', /the kernel has no setting net\/ipv4\/no_such_setting/],
])('setting "%s" is refused', (path, message) => {
  expect(() => writeSysctl(path, '1')).toThrow(message)
})
