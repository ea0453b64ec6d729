/** Tests which kept logs a node selects for a request, and for whom. */
import { expect, test } from 'vitest'
import { scopeBackend } from '../../api/access/scoped-backend.ts'
import { COPY_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { emptyKeptSelector, type KeptSelector } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { TestBackend } from '../../test/backend.ts'
import { KeptWorld } from '../../test/kept-logs.ts'
import { listKeptSources } from './kept-sources.ts'

const { signal } = new AbortController()
const ALL = { follow: false, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0, signal }

async function select(
  { logs }: KeptWorld,
  selector: Partial<KeptSelector>,
  options: {
    readonly tail?: number
    readonly grep?: string
    readonly tasks?: readonly Task[]
  } = {},
) {
  const node = {
    nodeId: 'n1',
    keptLogs: logs,
    listTasks: () => options.tasks ?? [],
    read: logs.read.bind(logs),
  }
  const sources = await listKeptSources(
    node,
    { ...emptyKeptSelector, ...selector },
    { ...ALL, ...options },
  )
  return sources.map(({ owner, tail }) => (tail < 0 ? owner.taskId : [owner.taskId, tail]))
}

test('selects by stack, name and ID, and leaves out known tasks and those of another swarm', async () => {
  const world = new KeptWorld()
  const [web, db] = [await world.keep('shop_web', ['x\n']), await world.keep('shop_db', ['x\n'])]
  await world.keep('blog_web', ['x\n'])
  await world.keep('shop_web', ['x\n'], { nodeId: 'earlier' })

  expect(await select(world, { stack: 'shop' })).toEqual([web, db])
  expect(await select(world, { names: ['shop_web'] })).toEqual([web])
  expect(await select(world, { names: [db] })).toEqual([db])
  expect(await select(world, { names: ['task'] })).toEqual([])
  expect(await select(world, { stack: 'shop', exceptTaskIds: [web] })).toEqual([db])
})

test('a scope is checked against the labels that the task had, not against its name', async () => {
  const world = new KeptWorld()
  const as = (...labels: [string, string][]) => ({
    serviceAnnotations: { name: 'web', labels: new Map(labels) },
  })
  const shop = await world.keep('web', ['x\n'], as([STACK_LABEL, 'shop'], ['team', 'a']))
  const blog = await world.keep('web', ['x\n'], as([STACK_LABEL, 'blog']))
  const ended = world.run('web', ['x\n'], { ...as([STACK_LABEL, 'shop']), desiredState: 'remove' })
  const tasks = [ended, world.run('web', ['x\n'], { desiredState: 'running' })]
  const names = ['web']

  expect(await select(world, { names }, { tasks })).toEqual([ended.id, shop, blog])
  expect(await select(world, { names, scopeStacks: ['blog'] }, { tasks })).toEqual([blog])
  expect(await select(world, { names, scopeLabels: new Map([['team', 'a']]) }, { tasks })).toEqual([
    shop,
  ])
  expect(await select(world, { names: [shop], scopeStacks: ['blog'] })).toEqual([])
})

test('the log of a task that had copied data needs the right to that data', async () => {
  const world = new KeptWorld()
  const labels = new Map([
    [STACK_LABEL, 'pr-1'],
    [COPY_LABEL, 'shop,blog'],
  ])
  const id = await world.keep('web', ['x\n'], { serviceAnnotations: { name: 'web', labels } })
  const selectWith = (...dataFrom: string[]) => select(world, { scopeStacks: ['pr-*'], dataFrom })

  expect([await selectWith(), await selectWith('shop')]).toEqual([[], []])
  expect([await selectWith('shop', 'b*'), await select(world, {})]).toEqual([[id], [id]])
})

test('a request carries the scope of its caller, and needs the right to read services', async () => {
  const backend = new TestBackend({})
  const search = { grep: '', serviceIds: [], kept: emptyKeptSelector }
  const ask = async (...allowed: string[]) => {
    const caller = { ...ADMIN, isAdmin: false, stacks: ['blog'], allowed: new Set(allowed) }
    const scoped = scopeBackend(backend, caller, () => () => undefined)
    for await (const _ of scoped.logs({ ...ALL, taskIds: [], serviceId: '', search })) break
    return backend.logsRequest?.search?.kept
  }

  expect(await ask('service:logs', 'service:read')).toMatchObject({ scopeStacks: ['blog'] })
  expect(await ask('service:logs')).toBeUndefined()
})

test('tail counts the removed tasks of a service together, and only matching lines', async () => {
  const world = new KeptWorld()
  const ids: string[] = []
  for (const text of ['a\nb\n', 'a\nb\n', 'b\nb\n']) ids.push(await world.keep('shop_web', [text]))
  const db = await world.keep('shop_db', ['b\n'])

  expect(await select(world, { stack: 'shop' }, { tail: 3 })).toEqual([
    [db, 3],
    [ids[2], 3],
    [ids[1], 1],
  ])
  expect(await select(world, { stack: 'shop' }, { tail: 1, grep: 'a' })).toEqual([[ids[1], 1]])
  expect(await select(world, { stack: 'shop' }, { tail: 0 })).toEqual([])
})
