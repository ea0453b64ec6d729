/** Tests which volumes get no upload delay, and which get a warning. */
import { expect, test } from 'vitest'
import { emptyContainerSpec, emptyMount } from '../../proto/gen/specs.ts'
import { withDriver } from '../volume-options.ts'
import { listUploadWarnings, withoutUploadDelay } from './rclone-options.ts'

test.each([
  ['rclone', 'remote', 'store:', '0s', 0],
  ['rclone-s3', 'write-back-cache', 'true', '0s', 0],
  ['rclone', 'vfs_write_back', '5s', '5s', 1],
  ['rclone', '--VFS-write_back', '0.5s', undefined, 1],
  ['rclone', 'vfs-write-back', '0', undefined, 0],
  ['rclone', 'vfs-write-back', '0s', undefined, 0],
  ['other', 'vfs-write-back', '5s', undefined, 0],
  ['other', 'remote', 'store:', undefined, 0],
])('%s with %s=%s gets the delay %s and %i warnings', (driver, name, value, delay, count) => {
  const volumeOptions = withDriver(new Map([[name, value]]), driver)
  const mounts = [{ ...emptyMount, volumeOptions }]

  expect(withoutUploadDelay(volumeOptions).get('vfs_write_back')).toBe(delay)
  expect(listUploadWarnings({ ...emptyContainerSpec, mounts })).toHaveLength(count)
})
