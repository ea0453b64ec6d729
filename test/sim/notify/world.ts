/**
 * Simulates three managers that send notifications, with the real `Notifier`, handlers and control
 * loops. Tests script the list of problems and the destinations' answers. A task's image decides what
 * it does: `broken` fails at its start, `crash` after two seconds, `job` completes then, and `slow`
 * never starts.
 *
 * The world checks that a message arrives twice only if its sender could not record the delivery.
 */
import { assert, defined } from '../../../lib/assert.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { newSeededRandom, type SeededRandom } from '../../../lib/random.ts'
import { handleWrite } from '../../../manager/handlers.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { getState } from '../../../manager/model/task.ts'
import { Notifier, type NotifierEffect } from '../../../manager/notify/notifier.ts'
import type { ListedProblem } from '../../../manager/problems/problem.ts'
import { WARM_UP_MS } from '../../../manager/problems/problem-watch.ts'
import type { View } from '../../../manager/store/view.ts'
import { emptyCaller, type WriteRequest } from '../../../proto/gen/control.ts'
import {
  type DeliveryResult,
  type Destination,
  type DestinationSpec,
  emptyDeliveryResult,
  emptyDestinationSpec,
  type Notice,
} from '../../../proto/gen/notify.ts'
import { emptyMember } from '../../../proto/gen/types.ts'
import { isTerminal, isWanted } from '../../../proto/task-state.ts'
import { cluster, node } from '../../build.ts'
import { Orchestration } from '../../orchestration.ts'

const STEP_MS = 250
const MEMBERS = [1, 2, 3].map((raftId) => ({ ...emptyMember, raftId, nodeId: `m${raftId}` }))

export type SimManager = {
  readonly raftId: number
  notifier: Notifier
  view: View
  isLeading: boolean
  startedMs: number
  /**
   * - `deaf`: only its Raft port is blocked.
   * - `offline`: it reaches the managers, but no destination.
   */
  state: 'up' | 'down' | 'deaf' | 'offline'
  /** The deliveries that it has made, and that the store may not know. */
  delivered: string[]
}

export type Arrival = Notice & { readonly to: string; readonly by: number; readonly atMs: number }

export class NotifyWorld {
  readonly swarm: Orchestration
  readonly random: SeededRandom
  readonly managers: readonly SimManager[]
  readonly arrivals: Arrival[] = []
  /** The time of each attempt to deliver a message. */
  readonly attemptsMs: number[] = []
  problems: readonly ListedProblem[] = []
  answer: Partial<DeliveryResult> = {}
  /** How long a destination takes to answer. The message arrives at the start of this time. */
  answerMs = 0
  /** How often views lag, and writes or their answers are late or lost. */
  faultPercent = 0
  #leader = 0
  #events: { readonly atMs: number; readonly act: () => void }[] = []
  readonly #excused = new Set<string>()

  constructor(seed = 0) {
    const nodes = MEMBERS.map(({ nodeId: id }) => node({ id, description: { hostname: id } }))
    const clusters = [cluster({ clusterVersion: CLUSTER_VERSION })]
    this.swarm = new Orchestration({ clusters, nodes }, seed)
    this.swarm.isWallMoving = true
    this.random = newSeededRandom(`notify ${seed}`)
    this.managers = MEMBERS.map(({ raftId }) => ({
      raftId,
      notifier: new Notifier(raftId, this.random),
      view: this.swarm.view,
      isLeading: false,
      startedMs: -WARM_UP_MS,
      state: 'up',
      delivered: [],
    }))
  }

  get leader(): SimManager {
    return defined(this.managers[this.#leader], 'the leader is a manager')
  }

  manager(raftId: number): SimManager {
    return defined(this.managers[raftId - 1], 'the manager exists')
  }

  destination(name = 'all'): Destination {
    return defined([...this.swarm.view.destinations.by('name', name)][0], 'it exists')
  }

  write(body: WriteRequest['body']): string {
    const { view, now, wallMs, random } = this.swarm
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    const { changes, reply } = handleWrite(view, { caller: emptyCaller, body }, context)
    this.swarm.write(changes)
    return reply.id ?? ''
  }

  add(name = 'all', spec: Partial<DestinationSpec> = {}): this {
    const add = { ...emptyDestinationSpec, name, url: 'https://hooks.example/a', ...spec }
    this.write({ kind: 'notifyChange', notifyChange: { body: { kind: 'add', add } } })
    this.run(STEP_MS)
    return this
  }

  /** Returns what has reached the destination, as `STATUS: TITLE`. */
  read(name = 'all'): readonly string[] {
    const own = this.arrivals.filter(({ to }) => to === name)
    return own.map(({ status, title }) => `${status}: ${title}`)
  }

  elect(): void {
    this.#leader = (this.#leader + 1) % this.managers.length
    this.swarm.changeLeader()
  }

  turn(manager: SimManager, state: SimManager['state']): void {
    if (!isInGroup({ state })) for (const each of manager.delivered) this.#excused.add(each)
    if (state === 'down' || manager.state === 'down') {
      manager.notifier = new Notifier(manager.raftId, this.random, manager.notifier.loss)
      manager.startedMs = this.swarm.now
    }
    manager.state = state
  }

  run(ms: number): void {
    for (const endMs = this.swarm.now + ms; this.swarm.now < endMs;) {
      this.swarm.advance(STEP_MS)
      const hasQuorum = this.managers.filter(isInGroup).length > 1
      while (hasQuorum && !isInGroup(this.leader)) this.elect()
      if (hasQuorum) this.#runTasks()
      for (const manager of this.managers) if (manager.state !== 'down') this.#step(manager)
      const due = this.#events.filter(({ atMs }) => atMs <= this.swarm.now)
      this.#events = this.#events.filter((event) => !due.includes(event))
      for (const { act } of due) act()
    }
  }

  runUntil(holds: () => boolean): void {
    for (let step = 0; !holds(); step++) {
      assert(step < 10_000, 'the condition comes true')
      this.run(STEP_MS)
    }
  }

  #hasLeader(manager: SimManager): boolean {
    return isInGroup(manager) && this.managers.filter(isInGroup).length > 1
  }

  #step(manager: SimManager): void {
    const { now, wallMs } = this.swarm
    const { notifier } = manager
    const hasLeader = this.#hasLeader(manager)
    if (!this.#isFaulty()) {
      if (hasLeader) manager.view = this.swarm.view
      manager.isLeading = hasLeader && manager === this.leader
    }
    const { view, isLeading } = manager
    const isComplete = now - manager.startedMs >= WARM_UP_MS
    // A manager that has just started knows no problem yet.
    const problems = now - manager.startedMs < WARM_UP_MS - 5_000 ? [] : this.problems
    const time = { monotonicMs: now, wallMs }
    const input = { view, isLeading, hasLeader, members: MEMBERS, problems, isComplete, ...time }
    for (const effect of notifier.tick(input)) this.#perform(manager, effect)
    for (const other of now % 1_000 === 0 ? this.managers : []) {
      if (other === manager || other.state === 'down') continue
      const status = { hasLeader: this.#hasLeader(other), loss: other.notifier.loss }
      notifier.heard(view, other.raftId, status)
    }
  }

  #perform(manager: SimManager, effect: NotifierEffect): void {
    const { notifier } = manager
    const later = (ms: number, act: () => void): void =>
      void this.#events.push({ atMs: this.swarm.now + ms, act })
    if (effect.kind === 'send') {
      const answer = manager.state === 'offline' ? { error: 'no route' } : this.answer
      const result = { ...emptyDeliveryResult, ...answer }
      this.attemptsMs.push(this.swarm.now)
      if (result.error === '') this.#arrive(manager, effect.spec.name, effect.notice)
      later(this.answerMs, () => notifier.sent(effect.key, result))
      return
    }
    later(this.#isFaulty() ? this.random.integer(1_000) : 0, () => {
      const isSent = this.#hasLeader(manager) && !this.#isFaulty()
      const isStored =
        isSent && this.#tryWrite({ kind: 'notifyChange', notifyChange: effect.change })
      notifier.written(effect.key, isStored && !this.#isFaulty())
    })
  }

  #arrive(manager: SimManager, to: string, notice: Notice): void {
    const name = `${to} ${notice.id}`
    const isRepeated = this.arrivals.some((each) => each.to === to && each.id === notice.id)
    if (isRepeated && notice.key !== 'heartbeat' && !this.#excused.delete(name))
      throw new Error(`N1: "${notice.title}" arrives twice`)
    if (!this.#hasLeader(manager) && notice.key !== 'quorum') this.#excused.add(name)
    manager.delivered = [...manager.delivered.slice(-5), name]
    this.arrivals.push({ ...notice, to, by: manager.raftId, atMs: this.swarm.now })
  }

  #tryWrite(body: WriteRequest['body']): boolean {
    try {
      this.write(body)
      return true
    } catch (error) {
      if (error instanceof SwarmError) return false
      throw error
    }
  }

  #runTasks(): void {
    const { swarm } = this
    for (const { id } of [...swarm.view.tasks.list()]) {
      const task = swarm.view.tasks.get(id)
      if (!task?.nodeId || isTerminal(getState(task)) || task.desiredState === 'ready') continue
      const [image] = (task.spec?.container?.image ?? '').split(':')
      const isOver = getState(task) === 'running' && swarm.now - task.runningClusterMs >= 2_000
      if (!isWanted(task.desiredState)) swarm.report(id, 'shutdown')
      else if (image === 'broken' || (image === 'crash' && isOver))
        swarm.report(id, 'failed', { error: 'task: non-zero exit (3)' })
      else if (image === 'job' && isOver) swarm.report(id, 'complete')
      else if (image !== 'slow' && getState(task) !== 'running') swarm.report(id, 'running')
    }
  }

  #isFaulty(): boolean {
    return this.random.integer(100) < this.faultPercent
  }
}

function isInGroup({ state }: Pick<SimManager, 'state'>): boolean {
  return state === 'up' || state === 'offline'
}
