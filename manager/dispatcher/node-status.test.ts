/** Tests how the leader decides which nodes are alive. */
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { emptyMirrorLink, emptySwarmVolume, emptyVolumeMirror } from '../../proto/gen/volumes.ts'
import { applyTo, cluster, node, storeWith } from '../../test/build.ts'
import type { Store } from '../store/store.ts'
import { NodeStatus } from './node-status.ts'

const ELECTED_MS = 10_000
const TICK_MS = 500
const NONE: ReadonlySet<string> = new Set()
const IDS = {
  clusters: NONE,
  nodes: NONE,
  services: NONE,
  tasks: NONE,
  secrets: NONE,
  configs: NONE,
  networks: NONE,
  stacks: NONE,
  volumes: NONE,
}

/** Simulates a leader with a store. The cluster time always equals the leader's monotonic clock. */
class Leader {
  readonly store: Store
  readonly status = new NodeStatus({ term: 4, electedMs: ELECTED_MS, log: silentLog })

  /** Whether the leader's last answer to a heartbeat said that the node is ready. */
  isReady = false
  #nowMs = ELECTED_MS

  constructor(nodes: readonly Node[], volumes: readonly SwarmVolume[] = []) {
    this.store = storeWith({ timeMs: 0, clusters: [cluster()], nodes, volumes })
  }

  /** Advances the simulated time to `nowMs`. */
  wait(nowMs: number): void {
    while (this.#nowMs < nowMs) {
      this.#nowMs = Math.min(nowMs, this.#nowMs + TICK_MS)
      this.status.tick(this.#nowMs)
    }
  }

  /** Simulates suspending the leader's process until `nowMs`. */
  standStill(nowMs: number): void {
    this.#nowMs = nowMs
    this.status.tick(nowMs)
  }

  /**
   * Runs the reconciler at `nowMs` with the given changed nodes. Returns the cluster time at which
   * the reconciler must run next.
   */
  round(nowMs: number, changed: readonly string[] = [], clusterMs = nowMs): number | undefined {
    this.wait(nowMs)
    const outcome = this.status.reconcile({
      view: this.store.view(),
      changed: { all: nowMs === ELECTED_MS, ids: { ...IDS, nodes: new Set(changed) } },
      now: clusterMs,
      wallMs: nowMs,
      random: newSeededRandom(1),
    })
    if (outcome.changes.length > 0) applyTo(this.store, outcome.changes, nowMs)
    return outcome.nextMs
  }

  beat(nowMs: number, instance: string, holder = 1, sessionEnded = false): string | undefined {
    this.wait(nowMs)
    const heartbeats = [{ nodeId: 'n1', instance, sessionEnded }]
    const reply = this.status.relay(this.store.view(), { holder, heartbeats, settledIndex: 0 })
    expect(reply.term).toBe(4)
    this.isReady = !reply.notReadyNodeIds.includes('n1')
    return reply.refusals[0]?.reason
  }

  /**
   * Sends the leader a report from the manager with Raft id `holder`. The report says that the
   * agents connected to that manager have applied network changes up to `settledIndex`. Returns the
   * lowest index that any manager has reported.
   */
  settle(nowMs: number, holder: number, settledIndex: number): number {
    this.wait(nowMs)
    const request = { holder, heartbeats: [], settledIndex }
    return this.status.relay(this.store.view(), request).settledIndex
  }

  findRefusal(nodeId: string, instance: string): string | undefined {
    return this.status.findRefusal(this.store.view(), { nodeId, instance })
  }

  put(part: Node, nowMs: number): void {
    applyTo(this.store, [{ kind: 'update', table: 'nodes', object: part }], nowMs)
  }

  state(): string {
    const status = this.store.view().nodes.get('n1')?.status
    return status?.message === '' ? status.state : `${status?.state}: ${status?.message}`
  }
}

test('a new leader gives every node one extra heartbeat period after the election', () => {
  const leader = new Leader([node({ id: 'n1' })])

  const nextMs = leader.round(ELECTED_MS)
  leader.round(ELECTED_MS + 11_999)
  const before = leader.state()
  leader.round(ELECTED_MS + 12_000)

  expect(nextMs).toBe(ELECTED_MS + 12_000)
  expect([before, leader.state()]).toEqual(['ready', 'down: heartbeat failure'])
})

test('all nodes are checked at intervals, even if the next one is due very soon', () => {
  const leader = new Leader([node({ id: 'n1' })])
  const firstMs = leader.round(ELECTED_MS) ?? 0
  const clusterMs = 1_000_000_000

  // The next check for missed heartbeats is only 1e-11 ms away. Adding so little to a large
  // timestamp has no effect in floating point. The leader must still schedule the check in the
  // future, or it would loop forever.
  const nextMs = leader.round(firstMs - 1e-11, [], clusterMs)

  expect(nextMs).toBe(clusterMs + 250)
})

test('a node is down after five missed periods, and remains so until it registers', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  leader.beat(30_000, 'i1')

  leader.round(39_999)
  const before = leader.state()
  leader.round(40_000)
  leader.beat(41_000, 'i1')
  leader.round(42_000)
  const after = leader.state()
  leader.put(node({ id: 'n1' }), 50_000)
  leader.round(50_000, ['n1'])
  leader.round(59_999)

  expect([before, after, leader.state()]).toEqual(['ready', 'down: heartbeat failure', 'ready'])
})

test.each([
  ['no node returns', undefined, 17_000, 1_001],
  ['one node returns', 16_950, 26_950, 1_000],
])('the grace period ends at its exact time if %s', (_what, returnMs, endMs, down) => {
  const ids = Array.from({ length: 1_001 }, (_, at) => `n${at}`)
  const leader = new Leader(ids.map((id) => node({ id })))
  const downAt = (nowMs: number): number => {
    leader.round(ELECTED_MS + nowMs)
    return ids.filter((id) => leader.store.view().nodes.get(id)?.status?.state === 'down').length
  }

  const before = [0, 12_000, 16_900].map(downAt)
  if (returnMs !== undefined)
    for (const afterMs of [0, 50]) leader.beat(ELECTED_MS + returnMs + afterMs, 'i1')

  expect([...before, downAt(endMs - 1), downAt(endMs)]).toEqual([0, 0, 0, 0, down])
})

/**
 * Lets 1,001 nodes miss their timeout together, 12 s after the election. In each second, the first
 * `countHeard` nodes send a heartbeat. Returns when nodes are first marked down, and how many.
 */
function findFirstDown(countHeard: (second: number) => number): { second: number; down: number } {
  const ids = Array.from({ length: 1_001 }, (_, at) => `n${at}`)
  const leader = new Leader(ids.map((id) => node({ id })))
  for (let second = 0; ; second++) {
    leader.wait(ELECTED_MS + second * 1_000)
    const heartbeats = ids
      .slice(0, Math.max(0, countHeard(second)))
      .map((nodeId) => ({ nodeId, instance: 'i1', sessionEnded: false }))
    leader.status.relay(leader.store.view(), { holder: 1, heartbeats, settledIndex: 0 })
    leader.round(ELECTED_MS + second * 1_000)
    const nodes = [...leader.store.view().nodes.list()]
    const down = nodes.filter(({ status }) => status?.state === 'down').length
    if (down > 0) return { second, down }
  }
}

test.each<[string, (second: number) => number, number, number]>([
  ['the others never stopped', () => 200, 16, 801],
  ['20 return in each second', (second) => Math.min(1_000, (second - 12) * 20), 72, 1],
  ['one returns in each second', (second) => second - 12, 112, 901],
])('nodes that become silent together get more time: %s', (_what, countHeard, second, down) => {
  expect(findFirstDown(countHeard)).toEqual({ second, down })
})

test('a node that is down learns that it is not ready, until its registration is seen', () => {
  const leader = new Leader([node({ id: 'n1' })])
  const answers: boolean[] = []
  const beat = (nowMs: number): void => {
    leader.beat(nowMs, 'i1')
    answers.push(leader.isReady)
  }
  beat(ELECTED_MS)
  leader.round(ELECTED_MS)
  beat(ELECTED_MS + 1)
  leader.round(ELECTED_MS + 20_000)
  beat(ELECTED_MS + 20_001)
  leader.put(node({ id: 'n1' }), 31_000)
  beat(31_000)
  leader.round(31_001, ['n1'])
  beat(31_002)

  expect(answers).toEqual([false, true, false, false, true])
  expect(leader.store.view().nodes.get('n1')?.status?.state).toBe('ready')
})

test('the time since which a node is down is stored', () => {
  const leader = new Leader([node({ id: 'n1', stateSinceMs: 3 })])
  leader.round(ELECTED_MS)

  leader.round(30_000)

  expect(leader.store.view().nodes.get('n1')?.stateSinceMs).toBe(30_000)
})

test('the reconciler’s own changes cause no further ones', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  leader.round(60_000)
  const { index } = leader.store.view()

  leader.round(60_000, ['n1'])

  expect(leader.store.view().index).toBe(index)
})

test('a node that announced its return is down when it is overdue', () => {
  const leader = new Leader([
    node({ id: 'n1', status: { state: 'disconnected' }, returnUntilMs: 70_000 }),
  ])

  const nextMs = leader.round(ELECTED_MS)
  leader.round(69_999)
  const before = leader.state()
  leader.round(70_000)

  expect(nextMs).toBe(70_000)
  expect([before, leader.state()]).toEqual(['disconnected', 'down: did not return in time'])
})

test('heartbeats of nodes that are not members are refused', () => {
  const leader = new Leader([])

  expect(leader.beat(20_000, 'i1')).toBe('node n1 is not part of the swarm')
})

test('the holder of a session is the manager that relayed it last', () => {
  const leader = new Leader([node({ id: 'n1' })])

  const before = leader.status.findHolder('n1')
  leader.beat(20_000, 'i1', 2)
  leader.beat(21_000, 'i1', 3)

  expect([before, leader.status.findHolder('n1')]).toEqual([undefined, 3])
})

test('the last heartbeat of a session that ended keeps the node up, and changes no holder', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  leader.beat(20_000, 'i1', 3)
  leader.beat(22_000, 'i1', 2, true)

  leader.round(31_500)
  const before = leader.state()
  leader.round(32_500)

  expect(leader.status.findHolder('n1')).toBe(3)
  expect([before, leader.state()]).toEqual(['ready', 'down: heartbeat failure'])
})

test('a restart is not a clone, also when late heartbeats of the old process follow', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.beat(20_000, 'old')

  const refusals = [
    leader.beat(21_000, 'new'),
    leader.beat(21_500, 'old'),
    leader.beat(22_900, 'old'),
    // The old agent process sends this heartbeat more than one period after the new process
    // appeared. One late heartbeat does not prove that both processes are alive.
    leader.beat(23_500, 'old'),
    ...[24_000, 30_000, 45_000].map((nowMs) => leader.beat(nowMs, 'new')),
  ]

  expect(refusals.every((refusal) => refusal === undefined)).toBe(true)
  expect(leader.findRefusal('n1', 'new')).toBeUndefined()
})

test('the newer of two alternating instances is refused, and the status names both', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  leader.beat(20_000, 'first')

  const early = [22_000, 24_000].map((nowMs) => [
    leader.beat(nowMs, 'clone'),
    leader.beat(nowMs + 500, 'first'),
  ])
  leader.beat(26_500, 'first')
  const late = leader.beat(26_600, 'clone')
  leader.round(26_700, ['n1'])

  expect(early.flat().every((refusal) => refusal === undefined)).toBe(true)
  expect(late).toContain('instance first, this is clone')
  expect(leader.findRefusal('n1', 'clone')).toBe(late)
  expect(leader.findRefusal('n1', 'first')).toBeUndefined()
  expect(leader.state()).toBe('ready: cloned identity: instance clone is refused, first is in use')
})

test('the accepted instance must register again once, because the stored data is the clone’s', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  const answers: (string | undefined)[] = []
  for (let nowMs = 20_000; nowMs < 30_000; nowMs += 2_000) {
    answers.push(leader.beat(nowMs, 'first'))
    leader.beat(nowMs + 100, 'clone')
  }

  const refusals = answers.filter((answer) => answer !== undefined)
  expect(refusals).toEqual(['another host, clone, registered as this node: register again'])
})

test('a refused instance is accepted when the other one has died, and the status is cleared', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  for (const nowMs of [20_000, 23_000, 26_000]) {
    leader.beat(nowMs, 'first')
    leader.beat(nowMs + 100, 'clone')
  }
  const refused = leader.beat(29_000, 'clone')

  const accepted = leader.beat(36_200, 'clone')
  leader.round(36_300, ['n1'])

  expect(refused).toContain('cloned identity')
  expect(accepted).toBeUndefined()
  expect(leader.state()).toBe('ready')
})

test('a refused instance can register when the other one has died, and its heartbeats then count', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  for (const nowMs of [20_000, 23_000, 26_000]) {
    leader.beat(nowMs, 'clone')
    leader.beat(nowMs + 100, 'first')
  }

  // The agent processes `clone` and `first` use the same node ID, and the leader has refused
  // `first`. A refused process sends no heartbeats and only retries its registration. A retry must
  // succeed once `clone` has gone silent.
  leader.wait(35_900)
  const early = leader.findRefusal('n1', 'first')
  leader.round(36_300)
  const state = leader.state()
  leader.wait(36_400)
  const late = leader.findRefusal('n1', 'first')
  leader.put(node({ id: 'n1' }), 36_500)
  leader.round(36_500, ['n1'])
  const heard = leader.beat(38_000, 'first')

  expect(early).toContain('instance clone, this is first')
  expect(state).toContain('down: heartbeat failure')
  expect(late).toBeUndefined()
  expect(heard).toBeUndefined()
  expect(leader.state()).toBe('ready')
})

test('a stalled leader does not count the stall against node heartbeats', () => {
  const leader = new Leader([node({ id: 'n1' })])
  leader.round(ELECTED_MS)
  leader.beat(13_000, 'a')

  leader.standStill(60_000)
  leader.round(60_000)
  const after = leader.state()
  leader.round(69_500)

  expect([after, leader.state()]).toEqual(['ready', 'down: heartbeat failure'])
})

test('the network progress of all nodes is that of the slowest manager', () => {
  const leader = new Leader([node({ id: 'n1' })])

  const early = leader.settle(ELECTED_MS + 500, 1, 7)
  leader.settle(ELECTED_MS + 1_000, 2, 5)
  const behind = leader.settle(ELECTED_MS + 1_100, 1, 8)
  leader.settle(ELECTED_MS + 1_200, 2, 8)
  const all = leader.settle(ELECTED_MS + 1_300, 1, 9)
  // Manager 2 has been silent for a long time, so the leader ignores the log index that it last
  // reported.
  const alone = leader.settle(ELECTED_MS + 30_000, 1, 12)

  expect([early, behind, all, alone]).toEqual([0, 5, 8, 12])
})

test('a node that its mirror misses is down sooner, but not while its heartbeats arrive', () => {
  const mirror = { ...emptyVolumeMirror, link: { ...emptyMirrorLink, isHomeSilent: true } }
  const leader = new Leader(
    [node({ id: 'n1' })],
    [{ ...emptySwarmVolume, id: 'v1', name: 'data', nodeId: 'n1', mirror }],
  )
  const stateAt = (nowMs: number): string | undefined => {
    leader.round(nowMs)
    return leader.store.view().nodes.get('n1')?.status?.state
  }
  leader.round(ELECTED_MS)
  leader.beat(16_000, 'a')

  expect([stateAt(20_500), stateAt(21_000)]).toEqual(['ready', 'down'])
})
