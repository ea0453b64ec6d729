/** Tests which machines a rolling reboot takes, and when their drains are over. */
import { expect, test } from 'vitest'
import { DAY_MS } from '../../lib/clock.ts'
import type { Json } from '../../lib/json/json.ts'
import { isSettling, judgeDrain } from './drain.ts'
import { type Mark, planMarks, withMark } from './marks.ts'

const NOW_MS = 10 * DAY_MS
const DONE = { bootId: '' }
const OLD = { startedMs: DAY_MS, bootId: 'old', availability: 'active' }

test.each<
  [string, readonly (Partial<Mark> | undefined)[], boolean, readonly (string | undefined)[]]
>([
  ['a new run', [undefined, undefined], true, ['now', 'now']],
  ['nothing required', [undefined], false, [undefined]],
  ['an interrupted run', [DONE, { bootId: 'before' }, undefined], true, ['', 'before', 'now']],
  ['an interrupted end', [undefined, DONE], true, [undefined, '']],
  ['an abandoned run', [OLD, { ...OLD, ...DONE }], true, ['now', 'now']],
  ['an abandoned run, and nothing required', [OLD], false, ['abandoned']],
])('%s reboots the right boots', (_, marks, isWanted, bootIds) => {
  const usual = { startedMs: NOW_MS - 1_000, bootId: '', availability: '' }
  const nodes = marks.map((mark) => ({ Spec: withMark({}, mark && { ...usual, ...mark }) }))

  const planned = planMarks(
    nodes.map((node) => ({ node, bootId: 'now', isWanted })),
    NOW_MS,
  ).marks

  expect(nodes.map((node) => planned.get(node)?.bootId)).toEqual(bootIds)
  for (const [at, node] of nodes.entries())
    expect(planned.get(node)?.availability ?? '').toBe(marks[at]?.availability ?? '')
})

function newTask(NodeID: string, State: string, DesiredState = 'running', Err = ''): Json {
  return { ID: `on-${NodeID}`, ServiceID: 's', NodeID, DesiredState, Status: { State, Err } }
}

test.each([
  [[newTask('a', 'shutdown', 'shutdown'), newTask('b', 'starting')], [], false],
  [[newTask('a', 'running'), newTask('b', 'preparing')], ['on-a'], true],
  [[newTask('a', 'running', 'shutdown')], ['on-a'], true],
  [
    [newTask('a', 'running'), newTask('', 'pending', 'running', 'no room')],
    ['on-a, whose replacement waits: no room'],
    false,
  ],
])('a drain knows what is left, and whether it moves (%#)', (tasks, left, isMoving) => {
  expect(judgeDrain({ tasks, services: [], volumes: [] }, 'a')).toEqual({ left, isMoving })
})

test.each([
  ['a', 'catching-up', true],
  ['a', 'in-sync', false],
  ['b', 'behind', false],
])('a mirror on %s that is %s holds the next turn up: %s', (NodeID, State, isWaiting) => {
  const volumes = JSON.parse(JSON.stringify([{ Standbys: [{ NodeID, Mirror: { State } }] }]))

  expect(isSettling({ tasks: [], services: [], volumes }, 'a')).toBe(isWaiting)
})
