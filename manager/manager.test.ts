/**
 * Tests Manager with simulated events from the consensus thread. Every caller must get exactly one
 * answer, even if the leader changes.
 */
import { expect, test } from 'vitest'
import { SwarmError } from '../lib/errors.ts'
import { silentLog } from '../lib/log.ts'
import { newSeededRandom } from '../lib/random.ts'
import type { WriteRequest } from '../proto/gen/control.ts'
import { node } from '../test/build.ts'
import type { ConsensusInput, MainEvent } from './consensus/consensus-interface.ts'
import { Manager } from './manager.ts'
import type { ManagerOutput } from './manager-interface.ts'
import type { Change } from './store/change.ts'

const CALLER = { nodeId: '', role: 'manager' } as const
const REQUEST: WriteRequest = {
  caller: CALLER,
  body: { kind: 'serviceRemove', serviceRemove: { id: 'anything' } },
}
const REFUSED: WriteRequest = {
  caller: CALLER,
  body: { kind: 'serviceRemove', serviceRemove: { id: 'refuse me' } },
}
const NO_DATA = new Uint8Array(0)

class Driver {
  readonly manager: Manager
  readonly outputs: ManagerOutput[] = []
  #index = 0
  #nowMs = 0
  #nodes = 0

  constructor() {
    this.manager = new Manager({
      raftId: 1,
      random: newSeededRandom(1),
      log: silentLog,
      handle: (_, request) => {
        const body = request.body
        if (body?.kind === 'serviceRemove' && body.serviceRemove.id === 'refuse me')
          throw new SwarmError('not-found', 'no such service')
        const changes: Change[] = [
          { kind: 'create', table: 'nodes', object: node({ id: `made-${++this.#nodes}` }) },
        ]
        return { changes, reply: { id: 'done' } }
      },
      loops: () => [],
      now: { monotonicMs: 0, wallMs: 0, isOver: () => false },
    })
    this.members(1, 2)
  }

  members(...raftIds: readonly number[]): this {
    const members = raftIds.map((raftId) => ({
      raftId,
      nodeId: `n${raftId}`,
      raftAddr: '',
      addr: `n${raftId}`,
      isVoter: true,
      isConnected: true,
    }))
    return this.event({ kind: 'members', term: 1, members })
  }

  event(...events: readonly MainEvent[]): this {
    for (const event of events) this.manager.step({ kind: 'event', event })
    return this.#drain()
  }

  lead(term: number): this {
    return this.event({ kind: 'role', role: 'leader', term, leader: 1 }).commit(term, NO_DATA)
  }

  follow(term: number, leader: number): this {
    return this.event({ kind: 'role', role: 'follower', term, leader })
  }

  commit(term: number, data: Uint8Array): this {
    return this.event({ kind: 'committed', entries: [{ index: ++this.#index, term, data }] })
  }

  /** Commits all waiting proposals in order. */
  commitAll(term: number): this {
    for (const data of this.proposals().splice(0)) this.commit(term, data)
    this.#proposed = this.#consensus('propose').length
    return this
  }

  #proposed = 0

  proposals(): Uint8Array[] {
    return this.#consensus('propose')
      .slice(this.#proposed)
      .map((input) => input.data)
  }

  reads(): readonly number[] {
    return this.#consensus('read-index').map((input) => input.id)
  }

  write(id: number, request = REQUEST, isForwarded = false): this {
    this.manager.step({ kind: 'write', id, request, isForwarded })
    return this.#drain()
  }

  wait(ms: number): this {
    this.#nowMs += ms
    this.manager.tick({ monotonicMs: this.#nowMs, wallMs: this.#nowMs, isOver: () => false })
    return this.#drain()
  }

  /** Returns all of the manager's answers so far, in the form `request id: result`. */
  answers(): readonly string[] {
    return this.outputs.flatMap((output) =>
      output.kind === 'answer'
        ? [`${output.id}: ${output.outcome instanceof SwarmError ? output.outcome.code : 'ok'}`]
        : [],
    )
  }

  /** Returns the id of each refused write, and whether the write can safely be sent again. */
  retriable(): readonly (readonly [id: number, isRetriable: boolean])[] {
    return this.outputs.flatMap((output) =>
      output.kind === 'answer' && output.outcome instanceof SwarmError
        ? [[output.id, output.outcome.retriable] as const]
        : [],
    )
  }

  close(): this {
    this.manager.step({ kind: 'close' })
    return this.#drain()
  }

  forwards(): readonly Extract<ManagerOutput, { readonly kind: 'forward' }>[] {
    return this.outputs.filter((output) => output.kind === 'forward')
  }

  open(session: number): this {
    const input = { kind: 'opened', session, nodeId: 'w1', peerAddr: '' } as const
    this.manager.step({ kind: 'session', input })
    return this.#drain()
  }

  /**
   * Returns one string for each session that this manager has closed. Each string has the form
   * `<session id>: <error code>`.
   */
  closed(): readonly string[] {
    return this.outputs.flatMap((output) =>
      output.kind === 'close' ? [`${output.session}: ${output.reason?.code}`] : [],
    )
  }

  #consensus<K extends ConsensusInput['kind']>(
    kind: K,
  ): readonly Extract<ConsensusInput, { readonly kind: K }>[] {
    return this.outputs.flatMap((output) =>
      output.kind === 'consensus' && output.input.kind === kind
        ? [output.input as Extract<ConsensusInput, { readonly kind: K }>]
        : [],
    )
  }

  #drain(): this {
    for (let ready = this.manager.ready(); ready !== undefined; ready = this.manager.ready())
      this.outputs.push(...ready)
    return this
  }
}

test('a write is answered when it is committed, not earlier', () => {
  const driver = new Driver().lead(2).write(7)
  const before = driver.answers()

  driver.commitAll(2)

  expect([before, driver.answers()]).toEqual([[], ['7: ok']])
})

test('a leader starts only after the first entry of its own term', () => {
  const driver = new Driver()
  driver.event({ kind: 'role', role: 'leader', term: 3, leader: 1 }).write(7)
  driver.commit(2, NO_DATA)
  const early = driver.proposals().length

  driver.commit(3, NO_DATA)

  expect([early, driver.proposals().length]).toEqual([0, 1])
})

test('proposals have an unknown outcome when the leadership is lost', () => {
  const driver = new Driver().lead(2).write(7)

  driver.follow(3, 2)

  expect(driver.answers()).toEqual(['7: unavailable'])
})

test('a refusal waits for the proposals that it may depend on', () => {
  const driver = new Driver().lead(2).write(7).write(8, REFUSED)
  const before = driver.answers()

  driver.commitAll(2)
  for (const id of driver.reads()) driver.event({ kind: 'read-ready', id, index: 3 })

  expect([before, driver.answers()]).toEqual([[], ['7: ok', '8: not-found']])
})

test('a refusal without proposals waits for a read that confirms the leadership', () => {
  const driver = new Driver().lead(2).write(8, REFUSED)
  const [read] = driver.reads()
  const before = driver.answers()

  driver.event({ kind: 'read-ready', id: read ?? 0, index: 1 })

  expect([before, driver.answers()]).toEqual([[], ['8: not-found']])
})

test('a refusal whose read is not confirmed is still answered', () => {
  const driver = new Driver().lead(2).write(8, REFUSED)
  const [read] = driver.reads()

  driver.event({ kind: 'read-refused', id: read ?? 0 })

  expect(driver.answers()).toEqual(['8: unavailable'])
})

test('a read of an earlier term confirms no refusal of a later one', () => {
  const driver = new Driver().lead(2).write(8, REFUSED)
  const [early] = driver.reads()
  driver.follow(3, 2).lead(4).write(9, REFUSED)

  driver.event({ kind: 'read-ready', id: early ?? 0, index: 1 })

  expect(driver.answers()).toEqual(['8: unavailable'])
})

test('a follower forwards a write to the leader, and repeats it only if the leader evaluated nothing', () => {
  const driver = new Driver().follow(2, 2).write(7).write(8)
  const [first, second] = driver.forwards()
  const untouched = new SwarmError('unavailable', 'not the leader', { retriable: true })
  const unknown = new SwarmError('unavailable', 'outcome unknown')

  driver.manager.step({ kind: 'forward-done', id: first?.id ?? 0, outcome: untouched })
  driver.manager.step({ kind: 'forward-done', id: second?.id ?? 0, outcome: unknown })
  driver.wait(200)

  expect(driver.answers()).toEqual(['8: unavailable'])
  expect(driver.forwards()).toHaveLength(3)
})

test('a manager that does not lead refuses a forwarded write', () => {
  const driver = new Driver().follow(2, 2).write(7, REQUEST, true)

  expect([driver.answers(), driver.forwards()]).toEqual([['7: unavailable'], []])
})

test('a write without a leader is refused after its deadline', () => {
  const driver = new Driver().follow(2, 0).write(7).wait(19_000)
  const before = driver.answers()

  driver.wait(2_000)

  expect([before, driver.answers()]).toEqual([[], ['7: unavailable']])
})

test('a manager that stops tells for each write whether it can be repeated', () => {
  const inFlight = new Driver().lead(2).write(7).close()
  const passedOn = new Driver().follow(2, 2).write(7).close()
  const withoutLeader = new Driver().follow(2, 0).write(7).close()

  expect([inFlight, passedOn, withoutLeader].map((driver) => driver.retriable())).toEqual([
    [[7, false]],
    [[7, false]],
    [[7, true]],
  ])
})

test('writes are refused while the disk is full', () => {
  const driver = new Driver().lead(2).event({ kind: 'disk', isFull: true }).write(7)

  driver.event({ kind: 'disk', isFull: false }).write(8).commitAll(2)

  expect(driver.answers()).toEqual(['7: resource-exhausted', '8: ok'])
})

test('a refused join is answered only after the leadership is confirmed', () => {
  const request: WriteRequest = {
    caller: { nodeId: 'n9', role: 'manager' },
    body: {
      kind: 'memberJoin',
      memberJoin: { nodeId: 'n9', raftAddr: 'a', addr: 'b', raftId: 0 },
    },
  }
  const driver = new Driver().lead(2).write(7, request).write(8, request)
  const before = driver.answers()

  driver.event({ kind: 'read-ready', id: driver.reads()[0] ?? 0, index: 1 })
  driver.follow(3, 2)

  expect([before, driver.answers()]).toEqual([[], ['7: failed-precondition', '8: unavailable']])
})

test('sessions end while this manager does not know the leader as a member', () => {
  const driver = new Driver().follow(2, 3)

  const early = driver.wait(900).open(7).closed()
  const late = driver.wait(200).open(8).closed()
  const known = driver.members(1, 2, 3).open(9).closed()
  const again = driver.members(1, 2).wait(1_100).open(10).closed()

  expect([early, late]).toEqual([[], ['8: unavailable']])
  expect(known).toEqual(late)
  expect(again).toEqual([...late, '10: unavailable'])
})
