/**
 * Tests RawNode, the interface to the Raft core. The tests cover:
 * - the messages, entries and state that it hands to the application
 * - restarting a node
 * - the size limit on entries being applied
 * - asynchronous storage writes and their races
 */
import { describe, expect, test } from 'vitest'
import {
  encode,
  entry,
  message,
  storageAt,
  TestCluster,
  TestNode,
} from '../../test/raft-cluster.ts'
import {
  emptyHardState,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type MessageType,
} from './message.ts'

describe('step', () => {
  test.each([
    'campaign',
    'beat',
    'check-quorum',
    'unreachable',
    'snapshot-status',
    'storage-append',
    'storage-append-response',
    'storage-apply',
    'storage-apply-response',
  ] satisfies readonly MessageType[])('refuses %s from another node', (type) => {
    const node = new TestNode()
    expect(node.raw.step(message({ type, from: 2 }))).toBe('local-message')
    expect(node.raw.hasReady()).toBe(false)
  })

  test.each([
    'append-response',
    'vote-response',
    'pre-vote-response',
    'heartbeat-response',
    'read-index-response',
  ] satisfies readonly MessageType[])('refuses %s from an unknown peer', (type) => {
    expect(new TestNode().raw.step(message({ type, from: 9 }))).toBe('peer-unknown')
  })

  test.each([
    'append',
    'heartbeat',
    'snapshot',
    'vote',
    'pre-vote',
    'timeout-now',
    'propose',
  ] satisfies readonly MessageType[])('accepts %s only from members and admitted nodes', (type) => {
    const { raw } = new TestNode()
    const { term } = raw.basicStatus()
    const entries = [entry(1_000, 1)]
    const request = message({ type, from: 9, term: 1_000, commit: 1, entries })

    expect(raw.step(request)).toBe('peer-unknown')
    expect([raw.basicStatus().term, raw.lastIndex()]).toEqual([term, 0])
    raw.admit([9])
    expect(raw.knows(9)).toBe(true)
  })

  test.each([
    { id: 0 },
    { heartbeatTicks: 0 },
    { electionTicks: 1, heartbeatTicks: 1 },
    { inflightMessagesMax: 0 },
    { inflightBytesMax: 5, messageBytesMax: 10 },
    { id: LOCAL_APPEND_THREAD },
  ])('a node does not start with %o', (options) => {
    expect(() => new TestNode(options)).toThrow(/assertion failed/)
  })
})

describe('Ready', () => {
  test('is undefined when there is nothing to do, also after a restart', () => {
    const node = new TestNode({ terms: [1], hardState: { term: 1, commit: 1 }, appliedIndex: 1 })
    expect(node.raw.hasReady()).toBe(false)
    expect(node.raw.ready()).toBeUndefined()
  })

  test('after a restart returns entries that were committed and not applied', () => {
    const node = new TestNode({ terms: [1, 1], hardState: { term: 1, commit: 2 }, appliedIndex: 1 })
    const ready = node.raw.ready()
    expect(ready).toMatchObject({ entries: [], hardState: undefined, mustSync: false })
    expect(ready?.committedEntries.map(({ index }) => index)).toEqual([2])
  })

  test('after a restart from a snapshot returns the entries after it', () => {
    const storage = storageAt(5, 2, { voters: [1, 2] })
    storage.append([entry(2, 6, 'x')])
    storage.setHardState({ ...emptyHardState, term: 2, commit: 6 })
    const node = new TestNode({ storage })
    node.work()
    expect(node.applied).toEqual(['x'])
    expect(node.raw.status().confState.voters).toEqual([1, 2])
  })

  test('must be synced for entries, a term or a vote, not for a commit index', () => {
    const node = new TestNode({ terms: [1], hardState: { term: 1 } })
    node.step({ type: 'heartbeat', from: 2, term: 1, commit: 1 })
    node.step({ type: 'vote', from: 2, term: 2, logTerm: 1, index: 1 })
    node.step({ type: 'append', from: 2, term: 2, logTerm: 1, index: 1, entries: [entry(2, 2)] })
    const syncs = node.readies.map(({ mustSync, hardState }) => [mustSync, hardState?.term])
    expect(syncs).toEqual([
      [false, 1],
      [true, 2],
      [true, undefined],
    ])
  })

  test('must be synced for a vote alone', () => {
    const node = new TestNode({ hardState: { term: 1 } })
    node.step({ type: 'vote', from: 2, term: 1 })
    expect(node.readies).toMatchObject([{ mustSync: true, hardState: { term: 1, vote: 2 } }])
  })

  test('must be acknowledged before the next one', () => {
    const node = new TestNode()
    node.raw.campaign()
    const ready = node.raw.ready()
    expect(() => node.raw.ready()).toThrow(/advanced/)
    if (ready !== undefined) node.raw.advance(ready)
    expect(() => ready && node.raw.advance(ready)).toThrow(/last one/)
  })

  test('returns each committed entry once, in pages', () => {
    const storage = storageAt(1, 1, { voters: [1, 2, 3] })
    storage.append(Array.from({ length: 50 }, (_, i) => entry(1, i + 2, `${i}`.padStart(10, '0'))))
    storage.setHardState({ ...emptyHardState, term: 1, commit: 51 })
    const node = new TestNode({ storage, committedBytesMax: 64 })

    node.work()

    const pages = node.readies.map(({ committedEntries }) => committedEntries)
    expect(Math.max(...pages.map(({ length }) => length))).toBeLessThan(5)
    expect(pages.flat().map(({ index }) => index)).toEqual(
      Array.from({ length: 50 }, (_, i) => i + 2),
    )
  })

  test('several proposals at once are accepted together or not at all', () => {
    const node = new TestNode({ voters: [1], uncommittedBytesMax: 4 })
    node.raw.campaign()
    node.work()
    expect(node.raw.proposeAll([encode('a'), encode('b')])).toBe('ok')
    expect(node.raw.proposeAll([encode('cc'), encode('dd')])).toBe('proposal-dropped')
    node.work()
    expect(node.applied).toEqual(['a', 'b'])
  })
})

describe('status', () => {
  test('lists the members only on a leader', () => {
    const cluster = new TestCluster(3)
    cluster.elect(2)
    expect([...cluster.node(2).raw.status().progress.keys()]).toEqual([1, 2, 3])
    expect(cluster.node(1).raw.status()).toMatchObject({ leader: 2, role: 'follower' })
    expect(cluster.node(1).raw.status().progress.size).toBe(0)
  })
})

describe('asynchronous storage writes', () => {
  function newNode(options = {}): TestNode {
    return new TestNode({ asyncStorageWrites: true, ...options })
  }

  /**
   * Acts as the node's storage threads: writes and applies the pending entries. Returns the node's
   * requests, so that the test can confirm them later with `answer`.
   */
  function write(node: TestNode): readonly Message[] {
    const messages = node.raw.ready()?.messages ?? []
    for (const { to, entries, snapshot } of messages) {
      if (to === LOCAL_APPEND_THREAD) node.persist({ hardState: undefined, entries, snapshot })
      if (to === LOCAL_APPLY_THREAD) node.apply(entries)
    }
    return messages.filter(({ to }) => to === LOCAL_APPEND_THREAD || to === LOCAL_APPLY_THREAD)
  }

  function answer(node: TestNode, messages: readonly Message[]): void {
    for (const { responses } of messages) {
      for (const response of responses) if (response.to === 1) node.raw.step(response)
    }
  }

  test('can be concurrent, and appends are sent meanwhile', () => {
    const node = newNode({ voters: [1, 2] })
    node.raw.campaign()
    answer(node, write(node))
    node.raw.step(message({ type: 'vote-response', from: 2, term: 1 }))
    const first = write(node)
    node.raw.step(message({ type: 'append-response', from: 2, term: 1, index: 1 }))
    node.raw.propose(encode('x'))
    const second = node.raw.ready()

    expect(second?.messages.map(({ type, to }) => `${type} ${to === 2 ? 2 : 'local'}`)).toEqual([
      'append 2',
      'storage-append local',
    ])
    expect(node.raw.basicStatus().commit).toBe(0)
    answer(node, first)
    node.raw.step(message({ type: 'append-response', from: 2, term: 1, index: 2 }))
    expect(node.raw.basicStatus().commit).toBe(1)
    answer(node, second?.messages ?? [])
    expect(node.raw.basicStatus().commit).toBe(2)
  })

  test('entries are applied only once they are on this disk', () => {
    const node = newNode()
    const entries = [entry(1, 1, 'x')]
    node.raw.step(message({ type: 'append', from: 2, term: 1, entries, commit: 1 }))
    const appends = write(node)
    expect(appends.map(({ type }) => type)).toEqual(['storage-append'])

    answer(node, appends)
    const applies = write(node)

    expect(applies.map(({ type }) => type)).toEqual(['storage-apply'])
    expect(node.raw.basicStatus().applied).toBe(0)
    answer(node, applies)
    expect(node.raw.basicStatus().applied).toBe(1)
  })

  test('a write without responses need not be synced, because it only changes the commit index', () => {
    const node = newNode()
    node.raw.step(message({ type: 'append', from: 2, term: 1, entries: [entry(1, 1)] }))
    answer(node, write(node))
    node.raw.step(message({ type: 'heartbeat', from: 2, term: 1, commit: 1 }))

    const [append] = write(node)

    expect(append).toMatchObject({ type: 'storage-append', term: 1, commit: 1, responses: [] })
  })

  test('entries that were overwritten and appended again are not stable after their first write (ABA)', () => {
    const node = newNode({ voters: [1, 2, 3, 4, 5] })
    const fromA = [entry(1, 1, 'a')]
    node.raw.step(message({ type: 'append', from: 2, term: 1, entries: fromA }))
    const first = node.raw.ready()?.messages ?? []
    node.raw.step(message({ type: 'append', from: 3, term: 2, entries: [entry(2, 1, 'c')] }))
    const second = node.raw.ready()?.messages ?? []
    node.raw.step(message({ type: 'append', from: 2, term: 3, entries: fromA }))
    const third = node.raw.ready()?.messages ?? []

    // Three disk writes to index 1 are pending. Finish only the first. Its entry must not count as
    // stored: the second write will overwrite it.
    node.storage.append(fromA)
    answer(node, first)
    expect(node.traced('stale-append-ignored')).toHaveLength(1)
    node.storage.append([entry(2, 1, 'c')])
    answer(node, second)
    node.raw.step(
      message({ type: 'append', from: 2, term: 3, index: 1, logTerm: 1, entries: [entry(3, 2)] }),
    )
    const fourth = node.raw.ready()?.messages ?? []

    expect(node.traced('append-rejected')).toEqual([])
    node.storage.append(fromA)
    answer(node, third)
    node.storage.append([entry(3, 2)])
    answer(node, fourth)
    expect(node.log()).toEqual(['1:a', '3'])
    expect(node.raw.hasReady()).toBe(false)
  })

  test('the size of entries that are being applied is limited', () => {
    const storage = storageAt(1, 1, { voters: [1, 2, 3] })
    storage.append([entry(1, 2, 'a'.repeat(20)), entry(1, 3, 'b'.repeat(20)), entry(1, 4, 'c')])
    storage.setHardState({ ...emptyHardState, term: 1, commit: 4 })
    const node = newNode({ storage, committedBytesMax: 40 })

    const first = write(node)
    expect(first.flatMap(({ entries }) => entries.map(({ index }) => index))).toEqual([2])
    expect(node.raw.hasReady()).toBe(false)
    answer(node, first)
    const second = write(node)

    expect(second.flatMap(({ entries }) => entries.map(({ index }) => index))).toEqual([3, 4])
  })

  test('are acknowledged by responses instead of advance()', () => {
    const node = newNode()
    node.raw.campaign()
    const ready = node.raw.ready()
    expect(() => ready && node.raw.advance(ready)).toThrow(/not advanced/)
  })
})
