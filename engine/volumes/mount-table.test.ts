/**
 * Tests how the kernel's mount table is parsed, and how the mount that contains a path is found.
 */
import { expect, test } from 'vitest'
import { findMountOf, parseMountTable } from './mount-table.ts'

const TABLE = parseMountTable(
  [
    '22 1 0:20 / / rw,relatime shared:1 - ext4 /dev/vda rw',
    '95 22 0:48 /sub /srv/a\\040b\\134c rw - tmpfs tmpfs rw,size=1024k',
    '96 22 0:49 / /mnt rw shared:7 master:1 - tmpfs shared:9 rw',
    '97 96 0:50 / /mnt rw master:7 propagate_from:1 - tmpfs tmpfs rw',
    '',
  ].join('\n'),
)

test('parseMountTable reads mount points, with spaces in octal, and their propagation', () => {
  expect(TABLE).toEqual([
    { point: '/', sharing: 'shared' },
    { point: '/srv/a b\\c', sharing: 'private' },
    { point: '/mnt', sharing: 'shared' },
    { point: '/mnt', sharing: 'slave' },
  ])
})

test.each([
  ['/', 0],
  ['/srv/a b', 0],
  ['/srv/a b\\c', 1],
  ['/srv/a b\\c/d', 1],
  ['/mnt/d', 3],
  ['/mnt2', 0],
])('findMountOf %s is line %i', (path, line) => {
  expect(findMountOf(path, TABLE)).toBe(TABLE[line])
})
