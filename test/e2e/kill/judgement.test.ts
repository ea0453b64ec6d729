/**
 * Tests the history checker: it must detect lost writes and stale reads, and accept valid
 * histories.
 */
import { expect, test } from 'vitest'
import { type Answer, History, type Request } from '../../sim/checkers/history.ts'
import { judgeHistory } from './judgement.ts'

const DONE: Answer = { kind: 'done' }
const CREATED: Step = [{ kind: 'create', label: 'c1' }, DONE]

type Step = readonly [Request, Answer]

/**
 * Returns a history in which one client sends these requests to one register, one after another.
 */
function historyOf(steps: readonly Step[]): History {
  const history = new History()
  for (const [request, answer] of steps) history.end(history.begin('config', 'r', request), answer)
  return history
}

function update(from: string, to: string): Request {
  return { kind: 'update', from, to }
}

function read(label: string): Step {
  return [{ kind: 'read' }, { kind: 'value', label }]
}

test('a valid history is counted without violations', () => {
  const history = historyOf([
    CREATED,
    [update('c1', 'c1.2'), DONE],
    [update('c1.2', 'c1.3'), { kind: 'unknown' }],
    [update('c1.2', 'c1.4'), { kind: 'changed' }],
    read('c1.3'),
    [update('c1.3', 'c1.5'), DONE],
    read('c1.5'),
  ])

  expect(judgeHistory(history)).toEqual({ updates: 2, reads: 2, lost: [], violations: [] })
})

test('an acknowledged write that is not in the chain to the last value is lost', () => {
  const history = historyOf([
    CREATED,
    [update('c1', 'c1.2'), DONE],
    [update('c1', 'c1.3'), DONE],
    read('c1.3'),
  ])

  expect(judgeHistory(history).lost).toEqual(['r c1.2'])
  expect(judgeHistory(history).violations).toHaveLength(1)
})

test('a stale read is a violation', () => {
  const history = historyOf([
    CREATED,
    [update('c1', 'c1.2'), DONE],
    read('c1'),
    [update('c1.2', 'c1.3'), DONE],
    read('c1.3'),
  ])

  const { lost, violations } = judgeHistory(history)

  expect(lost).toEqual([])
  expect(violations).toEqual([expect.stringContaining('config r is not linearizable')])
})
