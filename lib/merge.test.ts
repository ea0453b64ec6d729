/**
 * Tests that a three-way merge keeps the changes of both sides, and reports the path of a conflict.
 */
import { expect, test } from 'vitest'
import { merge } from './merge.ts'

const keyOf = (member: string): ((item: unknown) => string) | undefined =>
  member === 'env' ? (item) => String(item).split('=')[0] ?? '' : undefined
const base = {
  labels: new Map([['a', '1']]),
  env: ['A=1', 'B=1'],
  args: ['x'],
  mode: { kind: 'replicated', replicas: 1 },
  limit: undefined,
}

test('keeps the changes of both sides, down to single labels and variables', () => {
  const mine = { ...base, labels: new Map([['b', '2']]), env: ['A=2', 'B=1'] }
  const theirs = {
    ...base,
    labels: new Map([...base.labels, ['c', '3']]),
    env: ['A=1', 'C=1'],
    mode: { kind: 'replicated', replicas: 4 },
  }

  expect(merge({ base, mine, theirs }, keyOf)).toEqual({
    value: {
      ...theirs,
      labels: new Map([
        ['c', '3'],
        ['b', '2'],
      ]),
      env: ['A=2', 'C=1'],
    },
  })
})

test.each([
  ['args', { args: ['y'] }, { args: ['z'] }],
  [
    'mode.replicas',
    { mode: { kind: 'replicated', replicas: 2 } },
    { mode: { kind: 'replicated', replicas: 3 } },
  ],
  ['mode', { mode: { kind: 'replicated', replicas: 2 } }, { mode: { kind: 'global' } }],
  ['env.A', { env: ['A=2', 'B=1'] }, { env: ['A=3', 'B=1'] }],
  ['labels.a', { labels: new Map([['a', '2']]) }, { labels: new Map() }],
])('reports a conflict if both sides changed %s', (path, mine, theirs) => {
  const sides = { base, mine: { ...base, ...mine }, theirs: { ...base, ...theirs } }

  expect(merge<object>(sides, keyOf)).toEqual({ conflict: path })
})

test('combines additions of both sides to an empty object', () => {
  const mine = { placement: { limit: 2, constraints: [] } }
  const theirs = { placement: { limit: 0, constraints: ['a'] } }

  expect(merge<object>({ base: { placement: undefined }, mine, theirs }, keyOf)).toEqual({
    value: { placement: { limit: 2, constraints: ['a'] } },
  })
})
