/**
 * Tests when an old task is stopped early to make room for its successor. This must happen only if
 * the old task's node has room for the new task, but not for both tasks at once.
 */
import { expect, test } from 'vitest'
import type { Task } from '../../proto/gen/objects.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { node, type Part, storeWith, task } from '../../test/build.ts'
import { needsRoomOf } from './overlap.ts'

const GIB = 2 ** 30
const PORT: Part<Task> = {
  endpoint: { ports: [{ ...emptyPortConfig, publishMode: 'host', publishedPort: 80 }] },
}
const ONE_EACH: Part<Task> = { spec: { placement: { maxReplicas: 1 } } }
const ALONE: Part<Task> = {
  spec: { placement: { affinities: [{ service: 'service1', isAnti: true }] } },
}
const reserving = (memoryBytes: number): Part<Task> => ({
  spec: { resources: { reservations: { memoryBytes } } },
})

test.each<[boolean, string, Part<Task>, Part<Task>, Part<Task>]>([
  [true, 'the old one has its port', PORT, PORT, {}],
  [true, 'the old one has its memory', reserving(6 * GIB), reserving(8 * GIB), {}],
  [true, 'the old one is the last that the node may have', {}, ONE_EACH, {}],
  [true, 'the two are to be apart', {}, ALONE, {}],
  [false, 'there is room for both', reserving(GIB), reserving(GIB), {}],
  [false, 'the node is too small', reserving(6 * GIB), reserving(9 * GIB), {}],
  [false, 'another task has the rest', reserving(GIB), reserving(7 * GIB), reserving(2 * GIB)],
  [false, 'another task has the port', {}, PORT, PORT],
  [false, 'the constraints have changed', PORT, { ...PORT, ...constrained() }, {}],
])('needsRoomOf() is %s when %s', (isNeeded, _why, before, after, other) => {
  const running = { nodeId: 'n1', status: { state: 'running' } } as const
  const old = task({ id: 't1', ...before, ...running })
  const made = task({
    id: 't2',
    desiredState: 'ready',
    status: { state: 'pending', error: 'no suitable node' },
    ...after,
  })
  const neighbour = task({ id: 't3', serviceId: 'other', ...other, ...running })
  const view = storeWith({ nodes: [node({ id: 'n1' })], tasks: [old, made, neighbour] }).view()

  expect(needsRoomOf(view, old, made)).toBe(isNeeded)
})

test('needsRoomOf() is false for a new task that is assigned or was not tried yet', () => {
  const old = task({ id: 't1', ...PORT, nodeId: 'n1', status: { state: 'running' } })
  const untried = task({ id: 't2', ...PORT, status: { state: 'pending' } })
  const placed = task({ id: 't3', ...PORT, nodeId: 'n2', status: { state: 'assigned' } })
  const view = storeWith({ nodes: [node({ id: 'n1' })], tasks: [old, untried, placed] }).view()

  expect([untried, placed].map((made) => needsRoomOf(view, old, made))).toEqual([false, false])
})

function constrained(): Part<Task> {
  return { spec: { placement: { constraints: ['node.labels.zone == a'] } } }
}
