/** Tests which versions of QEMU get one FUSE request at a time. */
import { expect, test } from 'vitest'
import { findPace } from './loop-mount.ts'

test.each([
  [{ major: 7, minor: 2, micro: 19 }, 'serial'],
  [{ major: 10, minor: 2, micro: 1 }, 'serial'],
  [{ major: 11, minor: 0, micro: 0 }, 'parallel'],
  [{}, 'serial'],
])('the requests of QEMU %o are %s', async (qemu, pace) => {
  expect(await findPace({ call: async () => ({ qemu }) })).toBe(pace)
})
