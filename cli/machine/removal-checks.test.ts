/** Tests which machines may leave a swarm. */
import { expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { formatProblems } from './checks.ts'
import { judgeQuorum, judgeVolumes } from './removal-checks.ts'

/** `A` is a reachable manager, `a` an unreachable one, and `w` a worker. */
function nodeOf(word: string): Json {
  return {
    ID: word,
    Spec: { Role: word === 'w' ? 'worker' : 'manager' },
    ManagerStatus: { Reachability: /[A-Z]/.test(word) ? 'reachable' : 'unreachable' },
  }
}

test.each([
  ['w', 'A', /^$/],
  ['A', 'B', /^$/],
  ['A', 'B C d', /^$/],
  ['A c', 'B', /^$/],
  ['A', 'w', /^A: the swarm would have no manager/],
  ['A B', '', /^A, B: the swarm would have no manager/],
  ['A', 'B c', /only 1 of the other 2 managers.*\n.*repair or remove c$/],
  ['A B', 'C d w', /lose its quorum/],
])('%s leave, and %s stay: %s', (going, staying, expected) => {
  const leaving = going.split(' ').map(nodeOf)
  const nodes = [...leaving, ...staying.split(' ').filter(Boolean).map(nodeOf)]

  expect(formatProblems(judgeQuorum(leaving, nodes))).toMatch(expected)
})

const HERE = { NodeID: 'w', Node: 'w', TakenAt: 'noon' }
const THERE = { NodeID: 'x', Node: 'x', TakenAt: 'noon' }

test.each([
  [{ State: 'ready', Home: THERE, Standbys: [HERE] }, /^$/],
  [{ State: 'external-storage', Nodes: [HERE] }, /^$/],
  [{ State: 'per-node', Nodes: [THERE] }, /^$/],
  [{ State: 'home-removed', Standbys: [HERE, THERE] }, /^$/],
  [{ State: 'ready', Home: HERE, Standbys: [THERE] }, /^w: it is the home.*volume move db NODE/s],
  [{ State: 'home-down', Home: HERE }, /^w: it is the home.*volume status db/s],
  [
    { State: 'per-node', Nodes: [HERE, THERE] },
    /^w: it has its own volume db.*--accept-loss db[^:]*$/s,
  ],
  [
    { State: 'per-node', Nodes: [{ ...HERE, NodeState: 'ready' }] },
    /'tsswarm --node w volume rm db'/,
  ],
  [
    { State: 'per-node', Nodes: [{ ...HERE, NodeState: 'down' }] },
    /Fix: start the host .*--accept-loss db/,
  ],
  [{ State: 'home-down', Standbys: [HERE, { NodeID: 'x' }] }, /last standby.*volume promote db/s],
])('a node leaves the volume %j: %s', (volume, expected) => {
  const problems = judgeVolumes(
    [nodeOf('w')],
    [Object({ Name: 'db', Nodes: [], Standbys: [], ...volume })],
  )

  expect(formatProblems(problems)).toMatch(expected)
})
