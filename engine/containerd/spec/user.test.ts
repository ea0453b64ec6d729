/**
 * Tests how users and groups, given by name or number, are resolved to IDs using an image's files.
 */
import { expect, test } from 'vitest'
import { resolveUser } from './user.ts'

const files = {
  passwd: [
    '# comment',
    'root:x:0:0:root:/root:/bin/sh',
    'web:x:33:34:web:/var/www:/bin/false',
    '1000:x:7:8:a name of digits:/:/bin/sh',
    'broken:x:no:1::',
    'late:x:5000:5001::',
    '',
  ].join('\n'),
  group: [
    'root:x:0:',
    'wheel:x:10:root,web',
    'www:x:34:web',
    'audio:x:11:web',
    'odd:x:nan:web',
    '',
  ].join('\r\n'),
}

test.each([
  ['', { uid: 0, gid: 0, additionalGids: [0, 10] }],
  ['root', { uid: 0, gid: 0, additionalGids: [0, 10] }],
  ['0', { uid: 0, gid: 0, additionalGids: [0, 10] }],
  ['web', { uid: 33, gid: 34, additionalGids: [34, 10, 11] }],
  ['33', { uid: 33, gid: 34, additionalGids: [34, 10, 11] }],
  ['web:audio', { uid: 33, gid: 11, additionalGids: [11] }],
  ['web:77', { uid: 33, gid: 77, additionalGids: [77] }],
  ['4711', { uid: 4711, gid: 0, additionalGids: [0] }],
  ['4711:4712', { uid: 4711, gid: 4712, additionalGids: [4712] }],
  ['1000', { uid: 7, gid: 8, additionalGids: [8] }],
  ['late', { uid: 5000, gid: 5001, additionalGids: [5001] }],
])('resolveUser of "%s"', (user, expected) => {
  expect(resolveUser(user, files)).toEqual(expected)
})

test.each([
  ['nobody', 'unable to find user nobody: no matching entries in passwd file'],
  ['broken', 'unable to find user broken: no matching entries in passwd file'],
  ['web:none', 'unable to find group none: no matching entries in group file'],
  ['99999999999', 'unable to find user 99999999999: no matching entries in passwd file'],
  ['-1', 'unable to find user -1: no matching entries in passwd file'],
])('resolveUser refuses "%s"', (user, message) => {
  expect(() => resolveUser(user, files)).toThrow(message)
})

test('resolveUser supports images without user files', () => {
  expect(resolveUser('', { passwd: '', group: '' })).toEqual({
    uid: 0,
    gid: 0,
    additionalGids: [0],
  })
})

test('additional groups are added by name or ID', () => {
  expect(resolveUser('web:77', files, ['audio', '4711', 'audio'])).toMatchObject({
    additionalGids: [77, 11, 4711],
  })
  expect(() => resolveUser('web', files, ['none'])).toThrow('unable to find group none')
})
