/**
 * Tests how a volume's options are converted to a mount: the mount options, the DNS lookup of the
 * server for network file systems, and the mount timeout.
 */
import { expect, test } from 'vitest'
import { mountCommand, mountTimeoutMs, planDeviceMount } from './device-mount.ts'

test.each([
  ['tmpfs', 'tmpfs', 'size=1m', 'tmpfs /t tmpfs size=1m,rprivate'],
  ['', '/srv', 'bind', '/srv /t none bind,rprivate'],
  ['ext4', '/dev/sdb', '', '/dev/sdb /t ext4 rprivate'],
  ['ext4', '#a\\b\tc\nd', '', '\\043a\\134b\\011c\\012d /t ext4 rprivate'],
  ['nfs', ':/x', 'rw,addr=nas,soft', ':/x /t nfs rw,addr=10.9.9.9,soft,rprivate'],
  ['nfs', ':/x', 'addr=10.0.0.1', ':/x /t nfs addr=10.0.0.1,rprivate'],
  ['nfs', ':/x', 'clientaddr=nas', ':/x /t nfs clientaddr=nas,rprivate'],
  ['nfs4', ':/x', 'addr=fe80::1', ':/x /t nfs4 addr=fe80::1,rprivate'],
  ['cifs', '//nas/a b', 'user=x', '//10.9.9.9/a\\040b /t cifs user=x,rprivate'],
  ['cifs', '//nas/x', 'addr=nas', '//nas/x /t cifs addr=10.9.9.9,rprivate'],
])('fstab line for "%s" on %j with "%s"', async (type, device, options, expected) => {
  const resolve = async (name: string): Promise<string> => (name === 'nas' ? '10.9.9.9' : 'nobody')

  const line = await planDeviceMount({ type, device, options }, '/t', resolve)

  expect(line).toBe(`${expected} 0 0\n`)
})

test('the mount command omits the options, which may contain passwords', () => {
  expect(mountCommand('/v/fstab', '/v/_data').join(' ')).toBe(
    'env LIBMOUNT_FORCE_MOUNT2=always mount --internal-only --fstab /v/fstab --target /v/_data',
  )
})

test.each([
  ['nfs', 10_000],
  ['nfs4', 10_000],
  ['cifs', 10_000],
  ['ext4', 60_000],
])('mounting the type "%s" may take %i ms', (type, expected) => {
  expect(mountTimeoutMs({ type, device: 'x', options: '' })).toBe(expected)
})
