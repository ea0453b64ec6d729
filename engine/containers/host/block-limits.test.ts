/**
 * Tests per-device I/O limits for block devices. The devices and their sysfs entries are simulated.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test, vi } from 'vitest'
import { emptyBlockLimits } from '../../../proto/gen/standalone.ts'
import { readBlockLimits } from './block-limits.ts'

vi.mock('./device-nodes.ts', () => ({
  findNode: async (path: string) => {
    const minor = ['/test/fair', '/test/part', '/test/plain'].indexOf(path)
    if (minor >= 0) return { type: 'b', major: 8, minor }
    return path === '/dev/null' ? { type: 'c', major: 1, minor: 3 } : undefined
  },
}))

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-disks-'))
for (const name of ['8:0', '8:1', '8:2'])
  mkdirSync(join(folder, name, 'queue'), { recursive: true })
writeFileSync(join(folder, '8:0/queue/scheduler'), 'none [bfq]\n')
writeFileSync(join(folder, '8:1/partition'), '1\n')
writeFileSync(join(folder, '8:2/queue/scheduler'), '[none] bfq\n')

afterAll(() => rmSync(folder, { recursive: true }))

test('each limit gets the number of its device, and a limit of zero is left out', async () => {
  const plain = (value: number) => [{ path: '/test/plain', value }]
  const limits = {
    weights: [{ path: '/test/fair', value: 100 }, ...plain(0)],
    readBytes: plain(1),
    writeBytes: plain(2),
    readOperations: plain(3),
    writeOperations: [...plain(4), { path: '/test/fair', value: 0 }],
  }

  expect(await readBlockLimits(limits, folder)).toEqual({
    weightDevice: [{ major: 8, minor: 0, weight: 100 }],
    throttleReadBpsDevice: [{ major: 8, minor: 2, rate: 1 }],
    throttleWriteBpsDevice: [{ major: 8, minor: 2, rate: 2 }],
    throttleReadIOPSDevice: [{ major: 8, minor: 2, rate: 3 }],
    throttleWriteIOPSDevice: [{ major: 8, minor: 2, rate: 4 }],
  })
})

test.each([
  ['readBytes', '/test/none', 'no block device'],
  ['readBytes', '/dev/null', 'no block device'],
  ['writeBytes', '/test/part', 'it is a partition'],
  ['weights', '/test/plain', 'needs the bfq I/O scheduler'],
])('the limit %s is refused for %s', async (key, path, message) => {
  const limits = { ...emptyBlockLimits, [key]: [{ path, value: 100 }] }

  await expect(readBlockLimits(limits, folder)).rejects.toThrow(message)
})
