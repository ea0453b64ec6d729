/** Tests `stack logs`: line order, prefixes and service selection. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { LogEvent } from '../../api/backend.ts'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { CliSwarm } from '../../test/cli-world.ts'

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
    const tasks = request.taskIds.flatMap((id) => view.tasks.get(id) ?? [])
    for (const seconds of [0, 1, 2, 3, 4, 5]) {
      const name = seconds % 2 === 0 ? 'shop_db' : 'shop_web'
      const task = tasks.find(({ serviceAnnotations }) => serviceAnnotations?.name === name)
      if (task === undefined) continue
      const text = Buffer.from(`line ${seconds}\n`)
      const line = { ...emptyLogLine, timestampMs: START_MS + seconds * 1_000, text }
      yield { kind: 'line', nodeId: task.nodeId, taskId: task.id, line }
    }
    if (tasks.length === 2) yield { kind: 'gap', message: 'node beta is down' }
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
  expect(err).toBe('warning: some logs are missing: node beta is down\n')
})

test.each([
  [['--follow', '--tail', '3', 'shop', 'web'], 3],
  [['shop', 'shop_web', 'web', 'db'], 6],
  [['--json', 'shop'], 6],
])('%j prints %i lines', async (args, count) => {
  const { out } = await swarm.run('stack', 'logs', ...args)

  expect(out.trim().split('\n')).toHaveLength(count)
})

test('fails if the log of a service cannot be read, and prints the others', async () => {
  const flags = ['--label', 'com.docker.stack.namespace=shop', '--log-driver', 'none']
  await swarm.run('service', 'create', '--detach', ...flags, '--name', 'shop_quiet', 'x')

  const { code, out, err } = await swarm.run('stack', 'logs', 'shop')

  expect([code, out, err]).toEqual([
    1,
    expect.stringContaining('line 5'),
    expect.stringContaining('shop_quiet stores nothing'),
  ])
})

test('refuses an invalid --tail', async () => {
  const { code, err } = await swarm.run('stack', 'logs', '--tail', 'x', 'shop')

  expect([code, err]).toEqual([1, expect.stringContaining('tail value')])
})

test('names an unknown stack or service', async () => {
  expect((await swarm.run('stack', 'logs', 'none')).err).toBe('nothing found in stack: none\n')
  expect((await swarm.run('stack', 'logs', '--grep', 'x', 'none')).err).toContain('no such stack')
  expect((await swarm.run('stack', 'logs', 'shop', 'x')).err).toBe(
    'no such service in stack shop: x\n',
  )
})

test('a search that has missed a node fails, and one that has not succeeds', async () => {
  expect((await swarm.run('stack', 'logs', '--grep', 'line', 'shop')).code).toBe(1)
  expect((await swarm.run('stack', 'logs', '--grep', 'line', 'shop', 'web')).code).toBe(0)
})
