/** Tests the specs that stop a Docker service and start it again. */
import { expect, test } from 'vitest'
import { at, type Json, setAt, textsAt } from '../../lib/json/json.ts'
import { findRecord, listRestarts, type Running, toStopped, withRecord } from './record.ts'
import { CONSTRAINTS, MOUNTS, REPLICAS } from './swarms.ts'

const MARK = { phase: 'stopped', swarmId: 'new', copying: ['data'] } as const

function running(Mode: Json, source: string, nodeIds: readonly string[]): Running {
  const bare = setAt({ Labels: { a: 'b' }, Mode }, CONSTRAINTS, ['node.role==worker'])
  const spec = source === '' ? bare : setAt(bare, MOUNTS, [{ Type: 'volume', Source: source }])
  const places = nodeIds.map((nodeId, index) => ({ slot: index + 1, nodeId }))
  return { spec, places, imageId: 'sha256:1' }
}

test.each([
  [{ Replicated: { Replicas: 2 } }, 0, ['node.role==worker']],
  [{ Global: {} }, undefined, ['node.role==worker', 'node.id==moved-to-tsswarm']],
])('a service of mode %j stops, and its record gives it back', (mode, replicas, constraints) => {
  const before = running(mode, 'data', ['a', 'b'])
  const stopped = withRecord(toStopped(before.spec), before, MARK)

  expect([at(stopped, ...REPLICAS), at(stopped, ...CONSTRAINTS)]).toEqual([replicas, constraints])
  expect(findRecord(stopped)).toEqual({ ...before, ...MARK })
  expect(findRecord(before.spec)).toBeUndefined()
})

test.each([
  ['no volume', '', ['b'], ['1:']],
  ['a volume', 'data', ['b'], ['1: node.id!=a node.id!=c']],
  ['a volume on each node', 'data', ['c', 'b'], ['2: node.id!=a']],
  [
    'a volume per slot',
    'd{{.Task.Slot}}',
    ['c', 'a'],
    ['1: node.id!=a node.id!=b', '2: node.id!=b'],
  ],
])('a service with %s starts where its data is', (_name, source, nodeIds, steps) => {
  const before = running({ Replicated: { Replicas: nodeIds.length } }, source, nodeIds)
  const describe = ({ spec }: { readonly spec: Json }): string =>
    [`${at(spec, ...REPLICAS)}:`, ...textsAt(spec, ...CONSTRAINTS).slice(1)].join(' ')

  expect(listRestarts(before, ['a', 'b', 'c']).map(describe)).toEqual(steps)
})
