/** Tests parsing of volume options, and that invalid ones are refused with Docker's messages. */
import { expect, test } from 'vitest'
import { findVolumeDevice } from './volume-options.ts'

const find = (options: Readonly<Record<string, string>>): unknown =>
  findVolumeDevice(new Map(Object.entries(options)))

test.each([
  [{}, undefined],
  [{ type: '', device: '' }, undefined],
  [
    { type: 'tmpfs', device: 'tmpfs' },
    { type: 'tmpfs', device: 'tmpfs', options: '' },
  ],
  [
    { type: 'nfs', device: ':/data', o: 'addr=10.0.0.1,rw' },
    { type: 'nfs', device: ':/data', options: 'addr=10.0.0.1,rw' },
  ],
])('options %j are %j', (options, device) => {
  expect(find(options)).toEqual(device)
})

test.each([
  [{ colour: 'red' }, 'invalid option: "colour"'],
  [{ device: '/a' }, 'missing required option: "type"'],
  [{ type: 'nfs' }, 'missing required option: "device"'],
  [{ o: 'bind', type: 'none' }, 'missing required option: "device"'],
  [{ type: 'none', device: '' }, 'missing device in volume options'],
  [{ size: '1g' }, 'quota size requested but no quota support'],
  [{ type: 'none', device: '/a\0b' }, 'contains a zero byte'],
])('options %j are refused', (options, message) => {
  expect(() => find(options)).toThrow(message)
})
