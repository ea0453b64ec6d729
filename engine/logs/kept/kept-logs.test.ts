/** Tests which logs of removed tasks a node keeps, and which it gives up first. */
import { existsSync, mkdirSync, readdirSync, statfsSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DAY_MS } from '../../../lib/clock.ts'
import { DISK_BYTES, KeptWorld } from '../../../test/kept-logs.ts'
import { addExpendableFiles } from '../../runtime/expendable-files.ts'
import { requireRoom } from '../../volumes/commands.ts'

const LARGE = `${'x'.repeat(60_000)}\n`

async function listNames({ logs }: KeptWorld): Promise<readonly string[]> {
  return (await logs.list()).map(({ serviceName }) => serviceName).sort()
}

async function read({ logs }: KeptWorld, taskId: string): Promise<string> {
  const all = { follow: false, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0 }
  const { signal } = new AbortController()
  let read = ''
  for await (const { text } of logs.read(taskId, { ...all, signal })) read += Buffer.from(text)
  return read
}

function sumFiles({ directory }: KeptWorld): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return names.reduce((sum, name) => sum + statSync(join(directory, name)).size, 0)
}

test('a log survives a restart with its labels, without the driver’s files, and for a week', async () => {
  const world = new KeptWorld()
  const task = world.run('shop_web', ['one\n', 'two\n'])
  writeFileSync(join(world.logDirectory, task.id, 'driver.json'), 'PASSWORD')
  await world.logs.keep(task)
  await world.logs.keep(task)
  world.nowMs += 7 * DAY_MS

  await world.restart().trim()

  expect(await read(world, task.id)).toBe('one\ntwo\n')
  expect(await world.logs.findLabels(task.id)).toEqual(task.serviceAnnotations?.labels)
  expect(readdirSync(join(world.directory, task.id))).not.toContain('driver.json')
  world.nowMs += 1
  await world.logs.trim()
  expect([readdirSync(world.directory), world.logs.bytes]).toEqual([[], 0])
})

test('nothing is kept of a silent task, an unreadable log or an unknown container, or with the limit 0', async () => {
  const world = new KeptWorld()
  await world.keep('silent', [])
  await world.keep('none', ['x\n'], { logDriver: { name: 'none', options: new Map() } })
  await world.keep('shipped', ['x\n'], {
    logDriver: { name: 'syslog', options: new Map([['cache-disabled', 'true']]) },
  })
  await world.keep('unknown', ['x\n'], { serviceId: '' })
  await world.keep('web', ['x\n'])
  expect(await listNames(world)).toEqual(['web'])

  await world.restart({ bytesMax: 0 }).trim()
  await world.keep('web', ['x\n'])

  expect(readdirSync(world.directory)).toEqual([])
})

test('a flood stays within the limit, and loses its own oldest files first', async () => {
  const world = new KeptWorld({ bytesMax: 400_000 })
  await world.keep('blog_web', ['old\n'])
  await world.keep('shop_db', ['old\n'])
  let last = ''
  for (let round = 0; round < 5; round++) {
    last = await world.keep('shop_flood', [...Array(9).fill(LARGE), 'last words\n'])
    expect(sumFiles(world)).toBeLessThanOrEqual(400_000)
  }

  expect(await listNames(world)).toEqual(['blog_web', 'shop_db', 'shop_flood'])
  expect(await read(world, last)).toMatch(/x\nlast words\n$/)
})

test('a stack cannot push out another one by using many services', async () => {
  const world = new KeptWorld({ bytesMax: 400_000 })
  const other = await world.keep('blog_web', [LARGE, LARGE])
  for (let at = 0; at < 20; at++) await world.keep(`shop_s${at}`, [LARGE])

  expect(await read(world, other)).toHaveLength(2 * LARGE.length)
})

test('a crash loop loses its own oldest logs once there are too many', async () => {
  const world = new KeptWorld({ logsMax: 4 })
  await world.keep('db', [LARGE])
  const ids: string[] = []
  for (let at = 0; at < 10; at++) ids.push(await world.keep('loop', ['crash\n']))

  expect(await listNames(world)).toEqual(['db', 'loop', 'loop', 'loop'])
  expect(ids.filter((id) => world.logs.has(id))).toEqual(ids.slice(-3))
})

test('logs go while the disk has less than 15 % free, and a warning says so', async () => {
  const world = new KeptWorld({ sparedBytes: 0 })
  await world.keep('small', ['x\n'])
  await world.keep('large', [LARGE])
  world.freeBytes = 0.15 * DISK_BYTES + 20_000
  await world.logs.trim()
  expect(await listNames(world)).toEqual(['small'])

  world.freeBytes = 0.14 * DISK_BYTES
  await world.keep('late', ['x\n'])
  expect([await listNames(world), world.logs.warnings.length]).toEqual([[], 1])

  world.freeBytes = DISK_BYTES
  await world.logs.trim()
  expect(world.logs.warnings).toEqual([])
})

test('small logs stay on a large disk until it has less than 1 GiB free', async () => {
  const world = new KeptWorld()
  world.freeBytes = 0.08 * DISK_BYTES
  await world.keep('small', ['x\n'])
  expect([await listNames(world), world.logs.warnings]).toEqual([['small'], []])

  world.freeBytes = 2 ** 29
  await world.logs.trim()
  expect([await listNames(world), world.logs.warnings.length]).toEqual([[], 1])
})

test('logs give their space to a request only if that makes it fit', async () => {
  const world = new KeptWorld()
  await world.keep('small', ['x\n'])
  await world.keep('large', [LARGE])

  await world.logs.trim(DISK_BYTES + 1)
  expect(await listNames(world)).toEqual(['large', 'small'])
  await world.logs.trim(DISK_BYTES - 20_000)
  expect(await listNames(world)).toEqual(['small'])
})

test('a volume asks for the space of the logs before it is refused', async () => {
  const { folder } = new KeptWorld()
  const { blocks, bsize } = statfsSync(folder)
  const asked: number[] = []
  using _ = addExpendableFiles(folder, { bytes: 1, trim: async (bytes) => void asked.push(bytes) })

  await expect(requireRoom(folder, blocks * bsize, 'data')).rejects.toThrow('volume data needs')

  expect(asked[0]).toBeGreaterThan(blocks * bsize)
})

test('a folder without a valid owner is deleted, and clear() deletes all', async () => {
  const world = new KeptWorld()
  await world.keep('web', ['x\n'])
  mkdirSync(join(world.directory, 'broken'))
  writeFileSync(join(world.directory, 'broken', 'owner.json'), '{"ta')

  await world.restart().list()
  expect(readdirSync(world.directory)).toHaveLength(1)

  await world.logs.clear()
  expect([await listNames(world), existsSync(world.directory)]).toEqual([[], false])
})
