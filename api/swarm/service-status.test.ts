/**
 * Tests the `ServiceStatus` field of a service's JSON. Clients use it to show how many tasks are
 * running.
 */
import { expect, test } from 'vitest'
import { node, service, storeWith, task } from '../../test/build.ts'
import { serviceStatusToJson } from './service-status.ts'

const done = { serviceId: 'job', jobIteration: 2, status: { state: 'complete' } } as const

test('a job’s slot that completed twice counts once, and another iteration does not count', () => {
  const mode = {
    kind: 'replicatedJob',
    replicatedJob: { maxConcurrent: 1, totalCompletions: 3 },
  } as const
  const job = {
    ...service({ id: 'job', spec: { mode } }),
    jobStatus: { iteration: 2, lastExecutionMs: 1 },
  }
  const tasks = [
    task({ id: 't1', slot: 1, ...done }),
    task({ id: 't2', slot: 1, ...done, createdClusterMs: 9 }),
    task({ id: 't3', slot: 2, ...done }),
    task({ id: 't4', slot: 3, ...done, jobIteration: 1 }),
  ]

  expect(serviceStatusToJson(storeWith({ services: [job], tasks }).view(), job)).toEqual({
    RunningTasks: 0,
    DesiredTasks: 1,
    CompletedTasks: 2,
  })
})

test('a global job counts completed tasks per node', () => {
  const job = {
    ...service({ id: 'job', spec: { mode: { kind: 'globalJob', globalJob: {} } } }),
    jobStatus: { iteration: 2, lastExecutionMs: 1 },
  }
  const tasks = ['n1', 'n2'].map((nodeId) => task({ id: nodeId, slot: 0, nodeId, ...done }))

  const status = serviceStatusToJson(storeWith({ services: [job], tasks }).view(), job)

  expect(status['CompletedTasks']).toBe(2)
})

test('a task that was replaced because its node is down does not count as running', () => {
  const web = service({ id: 'web' })
  const running = { serviceId: 'web', status: { state: 'running' } } as const
  const tasks = [
    task({ id: 'kept', nodeId: 'n1', ...running, lostClusterMs: 5 }),
    task({ id: 'ended', nodeId: 'n1', ...running, desiredState: 'shutdown' }),
    task({ id: 'new', nodeId: 'n2', ...running }),
  ]
  const nodes = [node({ id: 'n1', status: { state: 'down' } }), node({ id: 'n2' })]

  const status = serviceStatusToJson(storeWith({ nodes, services: [web], tasks }).view(), web)

  expect(status).toMatchObject({ RunningTasks: 1, DesiredTasks: 1 })
})

test('a global service desires one task on each node, also while the task waits for a restart', () => {
  const agent = service({ id: 'agent', spec: { mode: { kind: 'global', global: {} } } })
  const own = { serviceId: 'agent', slot: 0 } as const
  const waiting = { ...own, desiredState: 'ready', status: { state: 'ready' } } as const
  const tasks = [
    task({ id: 'old', nodeId: 'n1', ...own, status: { state: 'running' } }),
    task({ id: 'successor', nodeId: 'n1', ...waiting }),
    task({ id: 'restart', nodeId: 'n2', ...waiting }),
  ]

  const status = serviceStatusToJson(storeWith({ services: [agent], tasks }).view(), agent)

  expect(status).toMatchObject({ RunningTasks: 1, DesiredTasks: 2 })
})
