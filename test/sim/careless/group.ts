/**
 * Stands in for the Raft group in the careless operator's swarm. Only the leader has a `Manager`,
 * and its entries are committed after a moment. A member leads while it reaches a majority, and its
 * successor begins with a snapshot of its state.
 */
import { SwarmError } from '../../../lib/errors.ts'
import type { ConsensusInput, MainEvent } from '../../../manager/consensus/consensus-interface.ts'
import { handleWrite, newLoops } from '../../../manager/handlers.ts'
import { localCaller, Manager } from '../../../manager/manager.ts'
import type { ManagerInput, ManagerNow, ManagerOutput } from '../../../manager/manager-interface.ts'
import { Reporter } from '../../../manager/notify/reporter.ts'
import { SnapshotJob } from '../../../manager/snapshot-job.ts'
import type { Store } from '../../../manager/store/store.ts'
import type { View } from '../../../manager/store/view.ts'
import type { WriteReply, WriteRequest } from '../../../proto/gen/control.ts'
import type { Member } from '../../../proto/gen/types.ts'
import type { Caller } from '../call.ts'
import { drawBy } from '../workload/draw.ts'
import type { Host, Session } from './host.ts'
import type { Swarm } from './swarm.ts'

export const COMMIT_MS = 5
const ELECTION_MS = 1_500
const NO_BYTES = new Uint8Array()
const NO_LEADER = new SwarmError('unavailable', 'there is no leader')

export type Saved = { readonly index: number; readonly store: Uint8Array }
type Leader = { readonly host: Host; readonly manager: Manager; readonly reporter: Reporter }

export class Group {
  /** The committed state. */
  view: View
  members: readonly Member[]
  readonly #swarm: Swarm
  #saved: Saved
  #leader: Leader | undefined
  #term = 0
  #electionMs = 0
  #sequence = 0
  #isPumping = false
  readonly #sessions = new Map<number, Session>()
  readonly #writes = new Map<number, Caller<WriteReply>>()

  constructor(swarm: Swarm, store: Store, members: readonly Host[]) {
    this.#swarm = swarm
    this.view = store.view()
    const bytes = new SnapshotJob(store).run(() => false)
    this.#saved = { index: this.view.index, store: bytes ?? NO_BYTES }
    this.members = members.map((host) => host.member)
  }

  get leader(): Host | undefined {
    return this.#leader?.host
  }

  /** The time on the leader's clock. */
  get wallMs(): number {
    return this.#swarm.wallMs(this.leader?.nodeId)
  }

  has({ nodeId }: Host): boolean {
    return this.members.some((member) => member.nodeId === nodeId)
  }

  /** Whether the quorum would go with this host. */
  needs(host: Host): boolean {
    return this.has(host) && this.#listReached(host).length - 1 <= this.members.length / 2
  }

  tick(): void {
    if (this.leader !== undefined && !this.#canLead(this.leader)) this.depose()
    if (this.leader === undefined && this.#swarm.schedule.nowMs >= this.#electionMs) this.#elect()
    if (this.#leader === undefined) return
    const { host, manager, reporter } = this.#leader
    for (const { member } of this.#listReached(host))
      manager.step({ kind: 'probed', raftId: member.raftId })
    this.#admitPromoted(host)
    this.#tellMembers(host, manager)
    this.#step()
    const sight = { view: this.view, now: this.view.timeMs, problems: [], isComplete: true }
    const updates = reporter.tick(sight, this.#swarm.schedule.nowMs)
    const notifyChange = { body: { kind: 'report', report: { updates } } } as const
    if (updates.length > 0)
      this.write({ kind: 'notifyChange', notifyChange }, () => reporter.stored())
  }

  /** Ends the leader's term. The entries that it has not committed are lost. */
  depose(): void {
    if (this.#leader === undefined) return
    this.save()
    this.#swarm.trace(`${this.#leader.host.name} leads no more`)
    this.#leader = undefined
    this.#electionMs = this.#swarm.schedule.nowMs + ELECTION_MS
    for (const session of this.#sessions.values()) session.toAgent(NO_LEADER)
    this.#sessions.clear()
    this.#writes.clear()
  }

  /** Lets another member lead, if one can. */
  handOver(): void {
    const { leader } = this
    if (!this.#swarm.hosts.some((host) => host !== leader && this.#canLead(host))) return
    this.depose()
    this.#elect(leader)
  }

  save(): Saved {
    this.#event({ kind: 'snapshot-wanted' })
    this.#step()
    return this.#saved
  }

  /** `caller` gets no answer if the leader fails, and the write has no effect then. */
  write(
    body: WriteRequest['body'],
    caller: Caller<WriteReply>,
    more: Partial<WriteRequest> = {},
  ): void {
    const id = ++this.#sequence
    if (this.#leader === undefined) caller(NO_LEADER)
    else this.#writes.set(id, caller)
    this.#step({
      kind: 'write',
      id,
      request: { caller: localCaller, body, ...more },
      isForwarded: false,
    })
  }

  /** Returns the function that takes the agent's messages, and undefined for the session's end. */
  accept({ nodeId, addr }: Host, session: Session): Session['toManager'] {
    const id = ++this.#sequence
    this.#sessions.set(id, session)
    this.#step({ kind: 'session', input: { kind: 'opened', session: id, nodeId, peerAddr: addr } })
    return (message) => {
      if (message === undefined && this.#sessions.delete(id))
        this.#step({ kind: 'session', input: { kind: 'closed', session: id } })
      else if (message !== undefined && this.#sessions.has(id))
        this.#step({ kind: 'session', input: { kind: 'received', session: id, message } })
    }
  }

  #listReached(from: Host): readonly Host[] {
    return this.#swarm.hosts.filter((to) => this.has(to) && from.reaches(to))
  }

  #canLead(host: Host): boolean {
    return host.isUp && this.has(host) && this.#listReached(host).length > this.members.length / 2
  }

  #elect(except?: Host): void {
    const able = this.#swarm.hosts.filter((each) => each !== except && this.#canLead(each))
    if (able.length === 0) return
    const { log } = this.#swarm
    const random = this.#swarm.newRandom()
    const host = drawBy(random)(...able)
    const { raftId } = host.member
    const now = this.#now()
    const manager = new Manager({ raftId, random, log, handle: handleWrite, loops: newLoops, now })
    const term = ++this.#term
    this.#swarm.trace(`${host.name} leads`)
    this.#leader = { host, manager, reporter: new Reporter() }
    this.#event({ kind: 'install', term, ...this.#saved })
    this.#tellMembers(host, manager)
    this.#event({ kind: 'role', role: 'leader', term, leader: raftId })
    this.#commit(NO_BYTES)
  }

  #admitPromoted(leader: Host): void {
    for (const host of this.#swarm.hosts) {
      const isPromoted = this.view.nodes.get(host.nodeId)?.spec?.role === 'manager'
      if (!isPromoted) host.isShutOut = false
      else if (!this.has(host) && !host.isShutOut && leader.reaches(host))
        this.members = [...this.members, host.member]
    }
  }

  #tellMembers(leader: Host, manager: Manager): void {
    const reached = this.#listReached(leader).map(({ nodeId }) => nodeId)
    const known = manager.status().members
    const isKnown = ({ nodeId }: Member, at: number): boolean =>
      known[at]?.nodeId === nodeId && known[at].isConnected === reached.includes(nodeId)
    if (known.length === this.members.length && this.members.every(isKnown)) return
    const members = this.members.map((member) => ({
      ...member,
      isVoter: true,
      isConnected: reached.includes(member.nodeId),
    }))
    this.#event({ kind: 'members', members, term: this.#term })
  }

  #commit(data: Uint8Array): void {
    const entries = [{ index: this.view.index + 1, term: this.#term, data }]
    this.#leader?.manager.step({ kind: 'event', event: { kind: 'committed', entries } })
    const before = this.view
    this.view = this.#leader?.manager.view() ?? before
    this.#step()
    this.#swarm.told.look(before, this.view)
    this.#swarm.checkpointWatcher?.look(before, this.view)
    if (this.#swarm.checkpointWatcher) this.#swarm.claims.look(this.view)
  }

  #event(event: MainEvent): void {
    this.#step({ kind: 'event', event })
  }

  #step(input?: ManagerInput): void {
    const manager = this.#leader?.manager
    if (manager === undefined) return
    manager.tick(this.#now())
    if (input !== undefined) manager.step(input)
    if (this.#isPumping) return
    this.#isPumping = true
    for (let outputs = manager.ready(); outputs !== undefined; outputs = manager.ready())
      for (const output of outputs) this.#carryOut(output)
    this.#isPumping = false
  }

  #carryOut(output: ManagerOutput): void {
    if (output.kind === 'consensus') this.#agree(output.input)
    else if (output.kind === 'answer') this.#writes.get(output.id)?.(output.outcome)
    else if (output.kind === 'send') this.#sessions.get(output.session)?.toAgent(output.message)
    else if (output.kind === 'close') {
      this.#sessions.get(output.session)?.toAgent(output.reason)
      this.#sessions.delete(output.session)
    }
  }

  #agree(input: ConsensusInput): void {
    if (input.kind === 'snapshot') this.#saved = { index: input.index, store: input.store }
    else if (input.kind === 'propose') this.#soon(() => this.#commit(input.data))
    else if (input.kind === 'transfer') this.#soon(() => this.handOver())
    else if (input.kind === 'read-index')
      this.#soon(() => this.#event({ kind: 'read-ready', id: input.id, index: this.view.index }))
    else if (input.kind === 'change-members' && input.change.kind === 'remove') {
      const { raftId } = input.change
      this.members = this.members.filter((member) => member.raftId !== raftId)
    }
  }

  #soon(work: () => void): void {
    const leader = this.#leader
    this.#swarm.schedule.after(COMMIT_MS, () => {
      if (this.#leader === leader) work()
    })
  }

  #now(): ManagerNow {
    return {
      monotonicMs: this.#swarm.schedule.nowMs,
      wallMs: this.wallMs,
      isOver: () => false,
    }
  }
}
