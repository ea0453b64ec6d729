/** Tests what the leader stores about a node that goes away or is cloned, and what users are told. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import {
  emptyCaller,
  emptyNodeLeave,
  emptyNodeRegister,
  type NodeLeave,
} from '../../proto/gen/control.ts'
import {
  emptyNodeCopy,
  emptyNodeDescription,
  emptyVolumeSupport,
  encodeNode,
  type Node,
  type NodeCopy,
  type NodeDescription,
} from '../../proto/gen/objects.ts'
import { decodeStoreEntry } from '../../proto/gen/store.ts'
import { applyTo, cluster, node, storeWith } from '../../test/build.ts'
import { ControlLoops } from '../control-loops.ts'
import { handleWrite } from '../handlers.ts'
import { Leadership } from '../leadership.ts'
import { findNodeProblems } from '../problems/nodes.ts'
import { ENTRY_BYTES_MAX } from '../store/entry.ts'
import type { Handle } from '../store/handler.ts'
import type { Store } from '../store/store.ts'
import { handleNodeLeave, handleNodeRegister } from './handlers.ts'
import { NodeStatus } from './node-status.ts'
import { handleCloneReport } from './reported-clones.ts'

const WALL_MS = 1_700_000_000_000
const RESTART = { announceReturn: true, returnMs: 60_000, hello: { bootId: 'b', bootMs: 50 } }

class Swarm {
  readonly #store: Store
  #now = 0
  status = this.#newStatus()

  constructor() {
    const nodes = [node({ id: 'n1', description: { hostname: 'h1' } })]
    this.#store = storeWith({ timeMs: 0, clusters: [cluster()], nodes })
  }

  get node(): Node {
    return defined(this.#store.view().nodes.get('n1'), 'the node exists')
  }

  get problems(): readonly string[] {
    return findNodeProblems({ ...this.#moment(), suspects: [] }).map(
      ({ title, cause, fix }) => `${title}|${cause}|${fix}`,
    )
  }

  elect(): void {
    this.status = this.#newStatus()
  }

  stall(ms: number): void {
    this.#now += ms
  }

  run(ms: number): void {
    for (const endMs = this.#now + ms; this.#now < endMs;) {
      this.#now += 250
      this.status.tick(this.#now)
      const loops = new ControlLoops([
        { name: 'node-status', reconcile: (round) => this.status.reconcile(round) },
      ])
      applyTo(this.#store, loops.runNext(this.#moment())?.outcome.changes ?? [], this.#now)
    }
  }

  beat(): void {
    const heartbeats = [{ nodeId: 'n1', instance: 'i', sessionEnded: false }]
    this.status.relay(this.#store.view(), { holder: 1, heartbeats, settledIndex: 0 })
  }

  handle<T>(handle: Handle<T>, request: T): number {
    const caller = { nodeId: 'n1', role: 'worker' } as const
    const { changes } = handle(this.#store.view(), request, {
      ...this.#moment(),
      caller,
      managers: [],
    })
    applyTo(this.#store, changes, this.#now)
    return changes.length
  }

  register(part: Partial<NodeDescription> = {}, bootId = 'b', bootMs = 99): void {
    const description = { ...emptyNodeDescription, hostname: 'h1', ...part }
    this.handle(handleNodeRegister, {
      ...emptyNodeRegister,
      nodeId: 'n1',
      description,
      bootId,
      bootMs,
    })
    this.status.noteContact('n1')
  }

  leave(part: Partial<NodeLeave>): void {
    this.handle(handleNodeLeave, { ...emptyNodeLeave, nodeId: 'n1', ...part })
  }

  #moment() {
    return {
      view: this.#store.view(),
      now: this.#now,
      wallMs: WALL_MS + this.#now,
      random: newSeededRandom(1),
    }
  }

  #newStatus(): NodeStatus {
    return new NodeStatus({ term: 1, electedMs: this.#now, log: silentLog })
  }
}

const STEPS = {
  heartbeat: (swarm) => swarm.beat(),
  registration: (swarm) => swarm.register(),
  election: (swarm) => swarm.elect(),
  stall: (swarm) => swarm.stall(30_000),
  tick: (swarm) => swarm.run(250),
  restart: (swarm) => swarm.leave(RESTART),
  handover: (swarm) => swarm.register({ isShuttingDown: true }),
  shutdown: (swarm) => swarm.leave({ isShutdown: true }),
  leave: (swarm) => swarm.leave({}),
} satisfies Record<string, (swarm: Swarm) => void>

test.each<[(keyof typeof STEPS)[], number, boolean]>([
  [[], 2_000, false],
  [['heartbeat'], 5_250, false],
  [['registration'], 5_250, false],
  [['heartbeat', 'election'], 7_000, false],
  [['heartbeat', 'tick', 'stall'], 5_250, false],
  [['stall', 'heartbeat'], 35_250, false],
  [['restart', 'election'], 65_000, true],
  [['restart', 'registration'], 5_250, false],
  [['restart', 'shutdown'], 65_000, true],
  [['handover', 'election'], 7_000, true],
  [['shutdown', 'election'], 5_000, true],
  [['shutdown', 'tick', 'leave'], 5_000, false],
])('after %j at 5 s, the last contact is at %i ms, and planned is %s', (steps, ms, isPlanned) => {
  const swarm = new Swarm()
  swarm.run(5_000)
  for (const step of steps) STEPS[step](swarm)
  swarm.run(70_000)
  const lastContact = { clusterMs: ms, wallMs: WALL_MS + ms }
  expect(swarm.node).toMatchObject({ lastContact, isAbsencePlanned: isPlanned })

  swarm.register()
  expect([swarm.node.lastContact, swarm.node.isAbsencePlanned]).toEqual([undefined, false])
})

test('a report counts as contact, because a task that it reports as ended has written until then', () => {
  const clusters = [cluster({ rootCa: {} })]
  const store = storeWith({ timeMs: 0, clusters, nodes: [node({ id: 'n1' })] })
  const leader = new Leadership({
    store,
    term: 1,
    electedMs: 0,
    members: () => [],
    random: newSeededRandom(1),
    log: silentLog,
    handle: handleWrite,
    loops: () => [],
  })
  const caller = { ...emptyCaller, nodeId: 'n1' }
  const statusReport = { nodeId: 'n1', instance: '', updates: [], volumeReports: [] }
  const request = { caller, body: { kind: 'statusReport', statusReport } } as const

  for (let monotonicMs = 0; monotonicMs < 70_000; monotonicMs += 250) {
    leader.tick(monotonicMs, true)
    if (monotonicMs === 5_000) leader.writer.submit({ from: 'shell', id: 1 }, request)
    const effects = leader.run({ monotonicMs, wallMs: WALL_MS + monotonicMs, isOver: () => false })
    for (const effect of effects.filter((each) => each.kind === 'propose')) {
      store.apply(store.view().index + 1, decodeStoreEntry(effect.data))
      leader.writer.committed(store.view().index)
    }
  }

  expect(store.view().nodes.get('n1')?.lastContact?.clusterMs).toBe(5_250)
})

test('a shutdown is reported as that, without advice to remove the node', () => {
  const swarm = new Swarm()
  swarm.leave({ isShutdown: true })

  expect(swarm.problems).toEqual([
    'node h1 was shut down or is rebooting||if it does not come back by itself, switch it on',
  ])
})

test('a node that is already down cannot announce a return', () => {
  const swarm = new Swarm()
  swarm.run(20_000)

  expect(() => swarm.leave(RESTART)).toThrow('already down')
})

test.each([
  ['b', 51],
  ['rebooted', 1],
])('only a later session ends an announced absence: %s at %i', (bootId, bootMs) => {
  const swarm = new Swarm()
  swarm.leave(RESTART)
  swarm.leave({ ...RESTART, returnMs: 1, hello: { bootId: 'b', bootMs: 1 } })

  expect(() => swarm.register({}, 'b', 50)).toThrow('has ended this session')
  expect(swarm.node.returnUntilMs).toBe(60_000)
  swarm.register({}, bootId, bootMs)
  expect(swarm.node.status?.state).toBe('ready')
})

test('a node returns with as many copies as fit', () => {
  const live: NodeCopy = { ...emptyNodeCopy, kind: 'live', name: 'db' }
  const kept = Array.from({ length: 5_000 }, () => ({ ...emptyNodeCopy, name: 'x'.repeat(255) }))
  const copies = [{ ...live, name: '../db' }, ...kept, live]
  const volumes = [
    {
      name: 'db',
      hasOptions: false,
      hasPlugin: false,
      hasUnclaimedFiles: false,
      database: 'PostgreSQL',
    },
  ]
  const volumeSupport = { ...emptyVolumeSupport, listsCopies: true, copies, volumes }
  const swarm = new Swarm()
  swarm.register({ volumeSupport, isShuttingDown: true })

  expect(swarm.node.description).toMatchObject({
    isShuttingDown: true,
    volumeSupport: { isPartial: true, volumes },
  })
  expect(swarm.node.description?.volumeSupport?.copies[0]).toEqual(live)
  expect(encodeNode(swarm.node).length).toBeLessThan(ENTRY_BYTES_MAX / 3)
})

test('a clone is a problem while it reports, and does not keep its node up', () => {
  const swarm = new Swarm()
  const writes = Array.from({ length: 7 }, () => {
    swarm.run(10_000)
    return swarm.handle(handleCloneReport, { hostname: 'co\npy', addr: '10.0.0.9' })
  })
  swarm.elect()
  swarm.run(59_000)

  expect(writes).toEqual([1, 0, 0, 1, 0, 0, 1])
  expect(swarm.problems).toEqual([
    expect.stringContaining('is down'),
    expect.stringContaining('node h1 has a clone|a copy of its disk runs on co?py (10.0.0.9)'),
  ])
  swarm.run(1_000)
  expect(swarm.problems).toHaveLength(1)
})

test('at most eight clones of a node are stored', () => {
  const swarm = new Swarm()
  for (let at = 0; at < 20; at++)
    swarm.handle(handleCloneReport, { hostname: '', addr: `10.0.0.${at}` })

  expect(swarm.node.clones).toHaveLength(8)
})
