/** Tests `stack logs`: line order, prefixes and service selection. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { LogEvent } from '../../api/backend.ts'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { mergeSorted } from './merge-sorted.ts'

const START_MS = 1_700_000_000_000

let swarm: CliSwarm

beforeEach(async () => {
  swarm = await CliSwarm.start()
  const label = ['--label', 'com.docker.stack.namespace=shop']
  for (const name of ['db', 'web'])
    await swarm.run('service', 'create', '--detach', ...label, '--name', `shop_${name}`, 'x')
  // Each service writes a line every two seconds, and the services take turns.
  swarm.backend.logs = async function* (request): AsyncGenerator<LogEvent> {
    const view = swarm.backend.store.view()
    const name = view.services.get(request.serviceId)?.spec?.annotations?.name ?? ''
    const [task] = view.tasks.by('service', request.serviceId)
    for (const seconds of name === 'shop_db' ? [0, 2, 4] : [1, 3, 5])
      yield {
        kind: 'line',
        nodeId: task?.nodeId ?? '',
        taskId: task?.id ?? '',
        line: {
          ...emptyLogLine,
          timestampMs: START_MS + seconds * 1_000,
          text: Buffer.from(`line ${seconds}\n`),
        },
      }
    if (name === 'shop_db') yield { kind: 'gap', message: 'node beta is down' }
  }
})

afterEach(() => swarm.close())

test('prints the lines of all services in the order of their times', async () => {
  const { code, out, err } = await swarm.run('stack', 'logs', 'shop')
  const lines = out.trim().split('\n')

  expect(code).toBe(0)
  expect(lines.map((line) => line.split('line ')[1])).toEqual(['0', '1', '2', '3', '4', '5'])
  expect(lines[0]).toMatch(/^shop_db\.1@(?:alpha|beta) +\| line 0$/)
  expect(lines[1]).toMatch(/^shop_web\.1@(?:alpha|beta) +\| line 1$/)
  expect(err).toMatch(/^shop_db: .*node beta is down\n$/)
})

test.each([
  [['--follow', '--tail', '3', 'shop', 'web'], 3],
  [['shop', 'shop_web', 'web', 'db'], 6],
  [['--json', 'shop'], 6],
])('%j prints %i lines', async (args, count) => {
  const { out } = await swarm.run('stack', 'logs', ...args)

  expect(out.trim().split('\n')).toHaveLength(count)
})

test('fails if the log of a service cannot be read', async () => {
  const { code, err } = await swarm.run('stack', 'logs', '--tail', 'x', 'shop')

  expect([code, err]).toEqual([1, expect.stringContaining('shop_web: ')])
})

test('names an unknown stack or service', async () => {
  expect((await swarm.run('stack', 'logs', 'none')).err).toBe('nothing found in stack: none\n')
  expect((await swarm.run('stack', 'logs', 'shop', 'x')).err).toBe(
    'no such service in stack shop: x\n',
  )
})

test('mergeSorted() keeps the order of items with the same key', async () => {
  const stream = async function* (...items: readonly string[]): AsyncGenerator<string> {
    yield* items
  }
  const merged: string[] = []
  const streams = [stream('a1', 'c1'), stream(), stream('a2', 'b2', 'd2')]
  for await (const item of mergeSorted(streams, ([key = '']) => key)) merged.push(item)

  expect(merged).toEqual(['a1', 'a2', 'b2', 'c1', 'd2'])
})
