/**
 * Tests what `tsswarm doctor` reports about services in small swarms, and about a swarm without a
 * leader.
 */
import { expect, test } from 'vitest'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { node, type Part, service, storeWith, task } from '../../test/build.ts'
import { newQuorumFinding } from './findings.ts'
import { checkServices } from './service-findings.ts'

const web = (part: Part<Service> = {}): Service =>
  service({
    id: 'web',
    spec: {
      annotations: { name: 'web' },
      mode: { kind: 'replicated', replicated: { replicas: 2 } },
    },
    ...part,
  } as Part<Service>)

const of = (id: string, status: Part<Task>['status'], desiredState = 'running'): Task =>
  task({ id, serviceId: 'web', status, desiredState } as Part<Task>)

const RUNNING = [of('t1', { state: 'running' }), of('t2', { state: 'running' })]

function judge(tasks: readonly Task[], made: Service = web(), state = 'ready'): readonly string[] {
  const nodes = [node({ id: 'h1', description: { hostname: 'h1' }, status: { state } } as object)]
  return checkServices(storeWith({ nodes, services: [made], tasks }).view()).map(
    ({ result, message }) => `${result} ${message}`,
  )
}

test('a service with all its tasks is fine', () => {
  expect(judge(RUNNING)).toEqual(['ok all services have their tasks'])
})

test('missing tasks are a problem with their last error', () => {
  const failed = { state: 'failed', error: 'task: non-zero exit (1)' } as const

  expect(judge([of('t1', failed, 'shutdown'), of('t2', { state: 'running' })])).toEqual([
    'problem "web" has 1 of 2 tasks running: task: non-zero exit (1)',
  ])
})

test('a task of a global service that waits for its restart is missing', () => {
  const global = web({ spec: { mode: { kind: 'global', global: {} } } })
  const tasks = [
    { ...of('t1', { state: 'running' }), nodeId: 'h1' },
    { ...of('t2', { state: 'failed', error: 'exit 1' }, 'shutdown'), nodeId: 'h2' },
    { ...of('t3', { state: 'ready' }, 'ready'), nodeId: 'h2' },
  ]

  expect(judge(tasks, global)).toEqual([expect.stringMatching(/^problem .* 1 of 2 .*: exit 1$/)])
})

test('a registry that cannot be reached is a problem while tasks still wait for their image', () => {
  const error = 'registry reg.example:5000 cannot be reached: connection refused'

  expect(judge([of('t1', { state: 'preparing', error }), of('t2', { state: 'running' })])).toEqual([
    `problem "web" has 1 of 2 tasks running: ${error}`,
  ])
})

test('starting tasks, and tasks that wait for a down node, are only a warning', () => {
  const error = 'no suitable node (1 node not available for new tasks)'

  expect(judge([of('t1', { state: 'preparing' })])).toEqual([
    'warning "web" has 0 of 2 tasks running',
  ])
  expect(judge([of('t1', { state: 'pending', error })], web(), 'down')).toEqual([
    `warning "web" has 0 of 2 tasks running: ${error}: h1 is down`,
  ])
})

test('tasks of a lost node do not count', () => {
  const error = 'no suitable node (1 node not available for new tasks)'
  const lost = { ...of('t1', { state: 'running' }), lostClusterMs: 5 }
  const tasks = [lost, of('t2', { state: 'running' }), of('t3', { state: 'pending', error })]

  expect(judge(tasks, web(), 'down')).toEqual([
    `warning "web" has 1 of 2 tasks running: ${error}: h1 is down`,
  ])
})

test('a paused update is a problem', () => {
  const updateStatus = { state: 'paused', message: 'too many failures' } as const

  expect(judge(RUNNING, web({ updateStatus }))).toEqual([
    'problem the update of "web" is paused: too many failures',
  ])
})

test('without a leader the finding counts the managers and explains how to recover', () => {
  const lost = newQuorumFinding({ total: 3, missing: ['h2', 'h3'] })

  expect(lost.message).toBe(
    '1 of 3 managers reachable, no leader: h2, h3 do not answer, and a quorum needs 2',
  )
  expect(lost.advice).toContain('start the daemon of h2 or h3')
  expect(lost.advice).toContain('--force-new-cluster')
  expect(newQuorumFinding({ total: 3, missing: [] }).advice).toContain('again')
})

test.each([
  ['pending', 0, false],
  ['rejected', 0, false],
  ['failed', 0, false],
  ['failed', 5, true],
] as const)(
  'for a %s task that started at %i, the logs are advised: %s',
  (state, startedMs, isAdvised) => {
    const tasks = [of('t1', { state, error: 'no luck', container: { startedMs } })]

    const [finding] = checkServices(storeWith({ services: [web()], tasks }).view())

    expect(finding?.advice).toContain('service ps')
    expect(finding?.advice.includes('service logs')).toBe(isAdvised)
  },
)
