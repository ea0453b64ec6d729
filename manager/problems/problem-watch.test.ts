/** Tests when a manager searches for problems, what a search costs, and what each caller sees. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyLoginSpec, emptyRegistryLogin } from '../../proto/gen/logins.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { applyTo, node, service, storeWith, task } from '../../test/build.ts'
import { HEALTHY_HOST } from '../../test/problems.ts'
import { ADMIN, type ApiCaller, getLocalCaller } from '../model/access/access.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'
import { newFacts } from './facts.ts'
import { ProblemWatch } from './problem-watch.ts'
import { findProblems } from './sources.ts'

const at = (ms: number) => ({ monotonicMs: ms, wallMs: ms })

function inStack(id: string, stack: string, spec = {}): { service: Service; task: Task } {
  const annotations = { name: id, labels: new Map([[STACK_LABEL, stack]]) }
  const mode = { kind: 'replicated', replicated: { replicas: 1 } } as const
  return {
    service: service({ id, spec: { annotations, mode } }),
    task: task({
      id,
      serviceId: id,
      serviceAnnotations: annotations,
      nodeId: 'h1',
      spec,
      status: { state: 'running' },
    }),
  }
}

function pending({ task: old }: { task: Task }, error: string): Task {
  return { ...old, nodeId: '', status: task({ status: { state: 'pending', error } }).status }
}

test('a search reads only the tasks of services that have changed or have a problem', () => {
  const all = Array.from({ length: 50 }, (_, number) => inStack(`s${number}`, ''))
  const store = storeWith({
    services: all.map((each) => each.service),
    tasks: all.map((each) => each.task),
  })
  const watch = new ProblemWatch()
  const search = (ms: number): readonly string[] => {
    const { tasks, ...rest } = store.view()
    const read = new Set<string>()
    const spy: View['tasks'] = {
      size: tasks.size,
      get: (id) => tasks.get(id),
      list: () => [...tasks.list()].filter(({ id }) => read.add(id)),
      by: (index, key) => [...tasks.by(index, key)].filter(({ id }) => read.add(id)),
    }
    watch.search({ ...rest, tasks: spy }, at(ms))
    return [...read]
  }
  const object = pending(inStack('s7', ''), 'no suitable node')
  const changes: readonly Change[] = [{ kind: 'update', table: 'tasks', object }]

  expect([search(0).length, search(1)]).toEqual([50, []])
  applyTo(store, changes, 1_000)
  watch.applied(changes)
  expect([search(2), search(20_000)]).toEqual([['s7'], ['s7']])
  expect(watch.listed.map(({ key }) => key)).toEqual(['tasks s7'])
  watch.applied(undefined)
  expect(search(20_001)).toHaveLength(50)
})

test('a manager searches less often if nothing changes, or if a search is expensive', () => {
  const watch = new ProblemWatch()
  const findPauseMs = (): number | undefined => [1_000, 5_000, 60_000].find((ms) => watch.isDue(ms))
  watch.noteHealth('h1', HEALTHY_HOST, at(0))
  watch.search(storeWith({}).view(), at(0))
  watch.noteHealth('h1', { ...HEALTHY_HOST, wallMs: 5 }, at(0))
  expect(findPauseMs()).toBe(5_000)
  watch.noteCost(50)
  expect(findPauseMs()).toBe(60_000)
  watch.applied([])
  expect(findPauseMs()).toBe(5_000)
  watch.noteCost(1)
  expect(findPauseMs()).toBe(1_000)
})

test('searches take at most a twentieth of the time, however expensive they are', () => {
  const watch = new ProblemWatch()
  watch.search(storeWith({}).view(), at(0))
  watch.applied([])
  watch.noteCost(1_000)
  expect([19_999, 20_000].map((ms) => watch.isDue(ms))).toEqual([false, true])
})

test('a limited caller sees only its own problems, in words that name nothing else', () => {
  const resources = { reservations: { memoryBytes: 800 } }
  const [shop, blog] = [
    inStack('shop', 'shop', { resources }),
    inStack('blog', 'blog', { resources }),
  ]
  const other = inStack('blog2', 'blog')
  const description = { hostname: 'h1', resources: { memoryBytes: 1_000 } }
  const view = storeWith({
    nodes: [
      node({ id: 'h1', description }),
      node({ id: 'h2', description: { warnings: ['old'], resources: { memoryBytes: 1 } } }),
    ],
    services: [shop.service, blog.service, other.service],
    tasks: [
      pending(shop, 'no suitable node (insufficient resources on 1 node)'),
      blog.task,
      pending(other, 'no suitable node'),
    ],
  }).view()
  const watch = new ProblemWatch()
  for (const ms of [0, 20_000]) watch.search(view, at(ms))
  const limited = (allowed: readonly string[]): ApiCaller => ({
    ...ADMIN,
    isAdmin: false,
    allowed: new Set(allowed),
    stacks: ['shop'],
  })
  const read = (caller: ApiCaller): readonly string[] =>
    watch.listFor(caller).map(({ subject }) => subject.id)

  expect(read(ADMIN)).toEqual(['blog2', 'shop', 'h2'])
  expect(JSON.stringify(watch.listed[1])).toContain('blog')
  expect(read(limited(['service:read', 'node:read']))).toEqual(['shop', 'h2'])
  expect(JSON.stringify(watch.listFor(limited(['service:read', 'node:read'])))).not.toContain(
    'blog',
  )
  expect(read(limited(['service:read']))).toEqual(['shop'])
  expect(read(limited([]))).toEqual([])
})

test('only a caller who may list the logins learns why one cannot be renewed', () => {
  const spec = { ...emptyLoginSpec, registry: 'example.com', helper: 'cloud' }
  const login = { ...emptyRegistryLogin, id: 'one', spec, error: '/root/key is missing' }
  const watch = new ProblemWatch()
  watch.search(storeWith({ logins: [login] }).view(), at(0))
  const count = (role: string): number => watch.listFor(getLocalCaller(role)).length

  expect(['deploy', 'view'].map(count)).toEqual([1, 0])
})

test('a node cannot put its own commands into a fix', () => {
  const watch = new ProblemWatch()
  const barrier = { family: 'inet', chain: 'in', links: 'ts-*', port: 1, traffic: 'names' } as const
  const barriers = ['fw', 'fw; reboot', '$(id)'].map((table) => ({ ...barrier, table }))
  const nameServers = [{ addresses: ['1.1.1.1 && id'], isOfHost: true, hasAnswered: true }]

  watch.noteHealth('h1', { ...HEALTHY_HOST, barriers, nameServers }, at(0))

  expect(watch.getReports(0).hosts.get('h1')).toMatchObject({
    barriers: [{ table: 'fw' }],
    nameServers: [],
  })
})

test('a search after an outage does not compare each node with all others', () => {
  const search = (count: number): { readonly reads: number; readonly causes: number } => {
    const lost = inStack('s', '')
    const { nodes, ...rest } = storeWith({
      nodes: Array.from({ length: count }, (_, at) =>
        node({ id: `h${at}`, status: { state: 'down' } }),
      ),
      services: [lost.service],
      tasks: [pending(lost, 'no suitable node')],
    }).view()
    let reads = 0
    const spy: View['nodes'] = {
      size: nodes.size,
      get: (id) => nodes.get(id),
      list: () => [...nodes.list()].filter(() => ++reads),
      by: (index, key) => nodes.by(index, key),
    }
    const found = findProblems(newFacts({ ...rest, nodes: spy }, 0))
    return { reads, causes: found.find(({ key }) => key === 'tasks s')?.follows?.length ?? 0 }
  }
  const [small, large] = [search(100), search(1_000)]

  expect(large.reads).toBe(10 * small.reads)
  expect(small.causes).toBeGreaterThan(0)
  expect(large.causes).toBe(small.causes)
})
