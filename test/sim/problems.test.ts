/**
 * Simulates the reports of five nodes to three managers, with random phases and delays. Each fault must
 * be the only entry on every manager within 30 s, and must end. Hiccups must never be listed.
 */
import { expect, test } from 'vitest'
import { newSeededRandom, type Random } from '../../lib/random.ts'
import { ProblemWatch } from '../../manager/problems/problem-watch.ts'
import {
  emptyHostHealth,
  emptyLostPath,
  type HostHealth,
} from '../../proto/gen/container-streams.ts'
import { HEALTH_REPORT_MS } from '../../rules/node-reports.ts'
import { node, storeWith } from '../build.ts'

const STEP_MS = 500
const SEEDS = 6
const IDS = ['h1', 'h2', 'h3', 'h4', 'h5']
const MANAGERS = IDS.slice(0, 3)
const addrOf = (id: string): string => `10.0.0.${id.slice(1)}`

type Fault = {
  /** What the node sees, once it has noticed the fault. */
  readonly health: (id: string) => Partial<HostHealth>
  readonly noticeMs: number
  readonly aheadMs?: number
  /** These nodes send nothing, and the leader marks them as down after this time. */
  readonly dead?: readonly string[]
  readonly downMs?: number
}

const lost =
  (victim: string, more = {}) =>
  (id: string) => ({
    lostPaths: IDS.filter((other) => other !== id && [id, other].includes(victim)).map((other) => ({
      ...emptyLostPath,
      addr: addrOf(other),
      ...more,
    })),
  })
const BARRIER = { family: 'inet', table: 'fw', chain: 'in', links: 'ts-*', port: 4_789 }
const HUNG: Fault = {
  noticeMs: 12_000,
  health: (id) => (id === 'h4' ? { silentRuntime: { pid: 7, socket: '' } } : {}),
}
const BLOCKED: Fault = { noticeMs: 3_500, health: lost('h4') }
const CUT_OFF: Fault = {
  noticeMs: 10_000,
  health: (id) => ({
    raft: { hasLeader: id !== 'h3', faults: [], unreachedIds: id === 'h3' ? [] : ['h3'] },
  }),
}
const FAULTS: readonly (readonly [string, string, Fault])[] = [
  ['blocked overlay packets', 'overlay', BLOCKED],
  [
    'a rule that drops them',
    'overlay',
    {
      noticeMs: 3_500,
      health: (id) => ({
        ...lost('h4')(id),
        barriers: id === 'h4' ? [{ ...BARRIER, traffic: 'tunnel' }] : [],
      }),
    },
  ],
  ['a small MTU', 'mtu', { noticeMs: 11_000, health: lost('h2', { largest: 1_250, mtu: 1_450 }) }],
  ['a blocked Raft port', 'raft', CUT_OFF],
  ['a hung containerd', 'runtime h4', HUNG],
  ['a wrong clock on a manager', 'clock', { noticeMs: 0, health: () => ({}), aheadMs: 60_000 }],
  [
    'a worker without power',
    'node h5',
    { noticeMs: 3_500, health: lost('h5'), dead: ['h5'], downMs: 25_000 },
  ],
  [
    'a manager without power',
    'node h3',
    {
      noticeMs: 3_500,
      health: (id) => ({
        ...lost('h3')(id),
        raft: { hasLeader: true, faults: [], unreachedIds: ['h3'] },
      }),
      dead: ['h3'],
      downMs: 25_000,
    },
  ],
  [
    'two managers without power',
    'quorum',
    {
      noticeMs: 3_500,
      health: (id) => ({
        lostPaths: [...lost('h2')(id).lostPaths, ...lost('h3')(id).lostPaths],
        raft: { hasLeader: false, faults: [], unreachedIds: ['h2', 'h3'] },
      }),
      dead: ['h2', 'h3'],
    },
  ],
]

function viewWith(down: readonly string[]) {
  const nodes = IDS.map((id) =>
    node({
      id,
      description: { hostname: id, version: 4 },
      status: { state: down.includes(id) ? 'down' : 'ready', addr: addrOf(id) },
      ...(MANAGERS.includes(id) && {
        spec: { role: 'manager' },
        member: { nodeId: id, raftAddr: `${addrOf(id)}:7946` },
      }),
    }),
  )
  return storeWith({ nodes }).view()
}

class Swarm {
  nowMs = 0
  /** The time at which each manager first listed each key. */
  readonly firsts = new Map(MANAGERS.map((id) => [id, new Map<string, number>()]))
  readonly watches = new Map(MANAGERS.map((id) => [id, new ProblemWatch(id)]))
  readonly #random: Random
  readonly #delayMsMax: number
  readonly #senders = IDS.map((id) => ({ id, news: '', sentMs: 0, arrivesMs: 0 }))
  #flying: { id: string; health: HostHealth; arrivesMs: number }[] = []
  #view = viewWith([])

  constructor(random: Random, delayMsMax: number) {
    this.#random = random
    this.#delayMsMax = delayMsMax
  }

  run(durationMs: number, fault?: Fault): void {
    const startMs = this.nowMs
    const noticed = new Map(IDS.map((id) => [id, this.#random.integer((fault?.noticeMs ?? 0) + 1)]))
    this.#setDown([])
    for (; this.nowMs < startMs + durationMs; this.nowMs += STEP_MS) {
      const ageMs = this.nowMs - startMs
      if (ageMs === fault?.downMs) this.#setDown(fault.dead ?? [])
      const healthOf = (id: string): HostHealth => {
        const seen = ageMs >= (noticed.get(id) ?? 0) ? fault?.health(id) : {}
        const raft = MANAGERS.includes(id)
          ? { hasLeader: true, faults: [], unreachedIds: [] }
          : undefined
        const wallMs = this.nowMs + (id === 'h1' ? (fault?.aheadMs ?? 0) : 0)
        return { ...emptyHostHealth, wallMs, ...seen, raft: raft && (seen?.raft ?? raft) }
      }
      const isAlive = (id: string): boolean => fault?.dead?.includes(id) !== true
      this.#send(healthOf, isAlive)
      const arrived = this.#flying.filter(({ arrivesMs }) => arrivesMs <= this.nowMs)
      this.#flying = this.#flying.filter((each) => !arrived.includes(each))
      for (const [id, watch] of this.watches) {
        const { raft, wallMs } = healthOf(id)
        if (!isAlive(id) || raft === undefined) {
          this.watches.set(id, new ProblemWatch(id))
          continue
        }
        const time = { monotonicMs: this.nowMs, wallMs }
        for (const each of arrived) watch.noteHealth(each.id, each.health, time)
        watch.noteRaft(raft)
        if (watch.isDue(this.nowMs)) watch.search(this.#view, time)
        const firsts = this.firsts.get(id)
        for (const { key } of watch.listed) if (!firsts?.has(key)) firsts?.set(key, ageMs)
      }
    }
  }

  #send(healthOf: (id: string) => HostHealth, isAlive: (id: string) => boolean): void {
    for (const sender of this.#senders.filter(({ id }) => isAlive(id))) {
      const health = healthOf(sender.id)
      const news = JSON.stringify({ ...health, wallMs: 0 })
      const periodMs = HEALTH_REPORT_MS[health.raft ? 'manager' : 'worker'] - 1_000
      if (news === sender.news && this.nowMs - sender.sentMs < periodMs) continue
      const arrivesMs = Math.max(
        sender.arrivesMs,
        this.nowMs + this.#random.integer(this.#delayMsMax),
      )
      Object.assign(sender, { news, sentMs: this.nowMs, arrivesMs })
      this.#flying.push({ id: sender.id, health, arrivesMs })
    }
  }

  #setDown(ids: readonly string[]): void {
    this.#view = viewWith(ids)
    for (const watch of this.watches.values()) watch.applied([])
  }
}

test.each(FAULTS)('%s is one problem within 30 s, and then ends', (name, key, fault) => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const random = newSeededRandom(`${name} ${seed}`)
    const swarm = new Swarm(random, 500)
    swarm.run(20_000 + STEP_MS * random.integer(20))
    swarm.run(90_000, fault)
    swarm.run(45_000)

    for (const id of MANAGERS.filter((each) => !fault.dead?.includes(each))) {
      expect([...(swarm.firsts.get(id)?.keys() ?? [])], `seed ${seed}, ${id}`).toEqual([key])
      expect(swarm.firsts.get(id)?.get(key), `seed ${seed}, ${id}`).toBeLessThanOrEqual(30_000)
      expect(swarm.watches.get(id)?.listed).toEqual([])
    }
  }
})

test('late reports, lost probes, elections and a slow containerd are never listed', () => {
  const election: Fault = {
    noticeMs: 0,
    health: () => ({ raft: { hasLeader: false, faults: [], unreachedIds: ['h2'] } }),
  }
  for (let seed = 0; seed < SEEDS; seed++) {
    const random = newSeededRandom(`busy ${seed}`)
    const swarm = new Swarm(random, 4_000)
    while (swarm.nowMs < 600_000) {
      swarm.run(8_000 + STEP_MS * random.integer(20))
      const hiccup = [election, BLOCKED, HUNG, CUT_OFF][random.integer(4)]
      swarm.run(STEP_MS * random.integer(8), hiccup && { ...hiccup, noticeMs: 0 })
    }

    expect([...swarm.firsts.values()].flatMap((each) => [...each.keys()])).toEqual([])
  }
})
