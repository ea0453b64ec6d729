/**
 * A single-threaded Raft cluster for testing the Raft core. Its nodes keep their logs in memory,
 * and its network delivers messages in order unless a test drops them. The cluster does the work
 * that the core requests: storing entries, sending messages and applying committed entries. Disk,
 * clock and whole-manager faults are left to the simulator.
 */
import { assert, defined } from '../lib/assert.ts'
import { newSeededRandom } from '../lib/random.ts'
import {
  type ConfState,
  type Entry,
  emptyConfState,
  emptyHardState,
  emptyMessage,
  emptySnapshot,
  type HardState,
  type Message,
  type MessageType,
  NO_BYTES,
} from '../manager/raft/message.ts'
import { RawNode } from '../manager/raft/raw-node.ts'
import type { WaitingRead } from '../manager/raft/read-queue.ts'
import type { Ready } from '../manager/raft/ready.ts'
import type { Config, ReadState } from '../manager/raft/state.ts'
import { MemoryStorage } from '../manager/raft/storage.ts'
import type { TraceEvent } from '../manager/raft/trace.ts'

export type NodeOptions = Partial<Omit<Config, 'storage' | 'trace'>> & {
  readonly voters?: readonly number[]
  readonly learners?: readonly number[]
  /** The node's initial log, as a list of entry terms starting at index 1. */
  readonly terms?: readonly number[]
  readonly hardState?: Partial<HardState>
  /**
   * The node's initial storage. If set, `voters`, `learners`, `terms` and `hardState` are ignored.
   */
  readonly storage?: MemoryStorage
}

/** Creates a message with the given fields and leaves the rest empty. */
export function message(fields: Partial<Message> & Pick<Message, 'type'>): Message {
  return { ...emptyMessage, to: 1, ...fields }
}

/** Creates a normal entry, which holds data rather than a membership change. */
export function entry(term: number, index: number, text = ''): Entry {
  return { term, index, type: 'normal', data: encode(text), confChange: undefined }
}

export function encode(text: string): Uint8Array {
  return text === '' ? NO_BYTES : new TextEncoder().encode(text)
}

export function decode(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes)
}

export class TestNode {
  readonly raw: RawNode
  readonly storage: MemoryStorage
  readonly trace: TraceEvent[] = []
  /** The data of each non-empty entry that the node has applied, as text. */
  readonly applied: string[] = []
  readonly reads: ReadState[] = []
  /** All batches of work (Readies) that the node has processed. */
  readonly readies: Ready[] = []

  constructor(options: NodeOptions = {}) {
    const { voters, learners, terms, hardState, storage, ...config } = options
    this.storage = storage ?? newStorage(options)
    this.raw = new RawNode({
      id: 1,
      electionTicks: 10,
      heartbeatTicks: 1,
      random: newSeededRandom(options.id ?? 1),
      ...config,
      storage: this.storage,
      trace: (event) => this.trace.push(event),
    })
  }

  get id(): number {
    return this.raw.basicStatus().id
  }

  /**
   * Carries out everything that this node's Raft instance requests, such as disk writes. Returns
   * the messages for other nodes.
   */
  work(): readonly Message[] {
    const messages: Message[] = []
    for (let ready = this.raw.ready(); ready !== undefined; ready = this.raw.ready()) {
      this.persist(ready)
      messages.push(...ready.messages)
      this.apply(ready.committedEntries)
      this.reads.push(...ready.readStates)
      this.readies.push(ready)
      this.raw.advance(ready)
    }
    return messages
  }

  persist({
    hardState,
    entries,
    snapshot,
  }: Pick<Ready, 'hardState' | 'entries' | 'snapshot'>): void {
    if (hardState !== undefined) this.storage.setHardState(hardState)
    if (snapshot !== undefined) {
      this.storage.applySnapshot(snapshot)
      this.applied.length = 0
      this.applied.push(decode(snapshot.data))
    }
    this.storage.append(entries)
  }

  apply(entries: readonly Entry[]): void {
    for (const { type, data, confChange, index, term } of entries) {
      if (type === 'normal') {
        if (data.length > 0) this.applied.push(decode(data))
        continue
      }
      // Take a new snapshot after each membership change, because a new member refuses snapshots
      // from before it was added.
      const confState = this.raw.applyConfChange(confChange)
      const state = encode(this.applied.join(','))
      this.storage.setSnapshot({ index, term, confState, data: state })
    }
  }

  /**
   * Processes the message and performs the resulting work, such as log writes. Returns the outgoing
   * messages.
   */
  step(fields: Partial<Message> & Pick<Message, 'type'>): readonly Message[] {
    this.raw.step(message(fields))
    return this.work()
  }

  tick(count = 1): readonly Message[] {
    const messages: Message[] = []
    for (let i = 0; i < count; i++) {
      this.raw.tick()
      messages.push(...this.work())
    }
    return messages
  }

  /**
   * Elects this node as leader with votes from all other nodes. On return, no follower has
   * acknowledged the new leader's first entry yet.
   */
  lead(): readonly Message[] {
    this.raw.campaign()
    this.work()
    for (const type of ['pre-vote-response', 'vote-response'] as const) {
      const { role, term } = this.raw.basicStatus()
      const answered = role === 'pre-candidate' ? term + 1 : term
      if (role === 'leader' || (role === 'pre-candidate') !== (type === 'pre-vote-response'))
        continue
      for (const from of this.raw.status().confState.voters) {
        if (from !== this.id) this.raw.step(message({ type, from, term: answered }))
      }
    }
    assert(this.raw.basicStatus().role === 'leader', 'the node leads')
    return this.work()
  }

  /** Returns the entries of the stored log, each as `term` or `term:text`. */
  log(): readonly string[] {
    const first = this.storage.firstIndex()
    const entries = this.storage.entries(first, this.storage.lastIndex() + 1, Infinity)
    if (typeof entries === 'string') return []
    return entries.map(({ term, data }) =>
      data.length > 0 ? `${term}:${decode(data)}` : `${term}`,
    )
  }

  traced<K extends TraceEvent['kind']>(kind: K): readonly Extract<TraceEvent, { kind: K }>[] {
    return this.trace.filter(
      (event): event is Extract<TraceEvent, { kind: K }> => event.kind === kind,
    )
  }
}

function newStorage({ voters, learners, terms = [], hardState }: NodeOptions): MemoryStorage {
  const storage = new MemoryStorage({
    ...emptyConfState,
    voters: voters ?? [1, 2, 3],
    learners: learners ?? [],
  })
  storage.setHardState({ ...emptyHardState, ...hardState })
  storage.append(terms.map((term, i) => entry(term, i + 1)))
  return storage
}

export class TestCluster {
  readonly nodes: Map<number, TestNode> = new Map()
  #flying: Message[] = []
  #isLost: (message: Message) => boolean = () => false

  /** Creates the nodes 1 to `count`. All are voters unless the options say otherwise. */
  constructor(count: number, options: NodeOptions = {}) {
    const ids = Array.from({ length: count }, (_, i) => i + 1)
    const learners = options.learners ?? []
    const voters = options.voters ?? ids.filter((id) => !learners.includes(id))
    for (const id of ids) this.nodes.set(id, new TestNode({ ...options, voters, learners, id }))
  }

  node(id: number): TestNode {
    return defined(this.nodes.get(id), `node ${id} exists`)
  }

  add(options: NodeOptions & { readonly id: number }): TestNode {
    const node = new TestNode(options)
    this.nodes.set(options.id, node)
    return node
  }

  restart(id: number, options: NodeOptions = {}): TestNode {
    const { storage } = this.node(id)
    return this.add({ ...options, id, storage })
  }

  /** Drops all messages for which `isLost` returns true, from now on. */
  lose(isLost: (message: Message) => boolean): void {
    this.#isLost = isLost
  }

  isolate(...ids: readonly number[]): void {
    this.lose(({ from, to }) => ids.includes(from) || ids.includes(to))
  }

  loseType(...types: readonly MessageType[]): void {
    this.lose(({ type }) => types.includes(type))
  }

  heal(): void {
    this.lose(() => false)
  }

  /** Processes pending work and delivers messages until the cluster is idle. */
  settle(): void {
    for (let round = 0; round < 10_000; round++) {
      for (const node of this.nodes.values()) this.#flying.push(...node.work())
      const next = this.#flying.shift()
      if (next === undefined) return
      if (!this.#isLost(next)) this.nodes.get(next.to)?.raw.step(next)
    }
    assert(false, 'the cluster comes to rest')
  }

  elect(id: number): void {
    this.node(id).raw.campaign()
    this.settle()
  }

  propose(id: number, text: string): void {
    this.node(id).raw.propose(encode(text))
    this.settle()
  }

  /**
   * Advances the clock of one node, or of all nodes, by `count` ticks. All messages are delivered
   * after each tick.
   */
  tick(count: number, id?: number): void {
    for (let i = 0; i < count; i++) {
      for (const node of id === undefined ? this.nodes.values() : [this.node(id)]) node.raw.tick()
      this.settle()
    }
  }

  /** Returns the leader with the highest term, or undefined if there is none. */
  leader(): TestNode | undefined {
    const leaders = [...this.nodes.values()].filter(
      ({ raw }) => raw.basicStatus().role === 'leader',
    )
    return leaders.sort((a, b) => b.raw.basicStatus().term - a.raw.basicStatus().term)[0]
  }

  /** Returns the role and term of each node, for example `leader@2 follower@2`. */
  roles(): string {
    const texts = [...this.nodes.values()].map(({ raw }) => {
      const { role, term } = raw.basicStatus()
      return `${role}@${term}`
    })
    return texts.join(' ')
  }
}

/** Creates a storage that contains only a snapshot at the given log position. */
export function storageAt(
  index: number,
  term: number,
  confState: Partial<ConfState>,
): MemoryStorage {
  const storage = new MemoryStorage()
  storage.applySnapshot({
    ...emptySnapshot,
    index,
    term,
    confState: { ...emptyConfState, ...confState },
    data: encode(`snapshot@${index}`),
  })
  storage.setHardState({ ...emptyHardState, term, commit: index })
  return storage
}

/** Creates a pending Raft read with an empty request. The read waits for log index `index`. */
export function emptyRead(index: number): WaitingRead {
  return { request: emptyMessage, index }
}
