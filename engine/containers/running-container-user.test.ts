/**
 * Tests that user names are looked up in the current /etc/passwd and /etc/group of a running
 * container. These files can differ from the ones in the image.
 */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { findLiveUser } from './running-container-user.ts'

let root: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-live-user-'))
  mkdirSync(join(root, 'etc'))
})
afterEach(() => rmSync(root, { recursive: true }))

test('changes to passwd and group files take effect', async () => {
  writeFileSync(join(root, 'etc/passwd'), 'abc:x:911:911::/:/bin/sh\n')
  expect(await findLiveUser(root, 'abc')).toEqual({ uid: 911, gid: 911, additionalGids: [911] })

  writeFileSync(join(root, 'etc/passwd'), 'abc:x:1000:1001::/:/bin/sh\n')
  writeFileSync(join(root, 'etc/group'), 'video:x:44:abc\n')

  expect(await findLiveUser(root, 'abc')).toEqual({
    uid: 1000,
    gid: 1001,
    additionalGids: [1001, 44],
  })
})

test('a link is resolved within the container', async () => {
  writeFileSync(join(root, 'accounts'), 'abc:x:7:8::/:/bin/sh\n')
  symlinkSync('/accounts', join(root, 'etc/passwd'))
  symlinkSync('../../../../../../etc/group', join(root, 'etc/group'))

  expect(await findLiveUser(root, 'abc')).toMatchObject({ uid: 7, gid: 8 })
})

test('an unknown name is refused, an unknown ID is not', async () => {
  await expect(findLiveUser(root, 'abc')).rejects.toThrow('unable to find user abc')
  expect(await findLiveUser(root, '7:8')).toMatchObject({ uid: 7, gid: 8 })
})
