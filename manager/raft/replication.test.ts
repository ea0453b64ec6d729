/**
 * Tests log replication: proposals, followers that have to catch up, the contents of rejections,
 * and the limits on in-flight append messages.
 */
import { describe, expect, test } from 'vitest'
import { encode, entry, type NodeOptions, TestCluster, TestNode } from '../../test/raft-cluster.ts'
import type { Message } from './message.ts'

/** Returns the leader of term 1, whose first entry has been acknowledged by node 2. */
function leader(options: NodeOptions = {}): TestNode {
  const node = new TestNode({ voters: [1, 2], ...options })
  node.lead()
  acknowledge(node, node.storage.lastIndex())
  return node
}

function acknowledge(node: TestNode, index: number, from = 2): readonly Message[] {
  const { term } = node.raw.basicStatus()
  return node.step({ type: 'append-response', from, term, index })
}

function propose(node: TestNode, ...texts: readonly string[]): readonly Message[] {
  for (const text of texts) node.raw.propose(encode(text))
  return node.work()
}

function ranges(messages: readonly Message[]): readonly string[] {
  return messages.map(({ index, entries }) => `${index}+${entries.length}`)
}

describe('log replication', () => {
  test('voters and learners receive all entries and apply them in order', () => {
    const cluster = new TestCluster(4, { learners: [4] })
    cluster.elect(1)

    for (const text of ['a', 'b', 'c']) cluster.propose(1, text)

    for (const node of cluster.nodes.values()) expect(node.applied).toEqual(['a', 'b', 'c'])
  })

  test('a proposal through a follower reaches the leader', () => {
    const cluster = new TestCluster(3)
    cluster.elect(1)
    cluster.propose(2, 'x')
    expect(cluster.node(3).applied).toEqual(['x'])
  })

  test('a proposal is dropped without a leader, by candidates, and if forwarding is disabled', () => {
    const follower = new TestNode({ disableProposalForwarding: true })
    expect(follower.raw.propose(encode('x'))).toBe('proposal-dropped')
    follower.step({ type: 'heartbeat', from: 2, term: 1 })
    expect(follower.raw.propose(encode('x'))).toBe('proposal-dropped')
    follower.raw.campaign()
    expect(follower.raw.propose(encode('x'))).toBe('proposal-dropped')

    expect(follower.traced('proposal-dropped').map(({ refusal }) => refusal.kind)).toEqual([
      'no-leader',
      'forwarding-off',
      'no-leader',
    ])
  })

  test('without a quorum nothing is committed', () => {
    const cluster = new TestCluster(5)
    cluster.elect(1)
    cluster.isolate(3, 4, 5)
    cluster.propose(1, 'x')
    expect(cluster.node(1).applied).toEqual([])
    expect(cluster.node(2).log()).toEqual(['1', '1:x'])
  })

  test("entries of earlier terms are committed by the new leader's empty entry", () => {
    const cluster = new TestCluster(5)
    cluster.elect(1)
    cluster.isolate(3, 4, 5)
    cluster.propose(1, 'x')
    cluster.heal()
    cluster.loseType('append')
    cluster.elect(2)
    expect(cluster.node(2).raw.basicStatus()).toMatchObject({ role: 'leader', commit: 1 })

    cluster.heal()
    cluster.tick(1, 2)

    expect(cluster.node(2).raw.basicStatus().commit).toBe(3)
    expect(cluster.node(5).applied).toEqual(['x'])
  })

  test('delayed appends of an old leader change nothing', () => {
    const cluster = new TestCluster(3)
    cluster.elect(1)
    cluster.elect(2)
    cluster.elect(1)
    const before = cluster.node(2).log()

    cluster
      .node(2)
      .step({ type: 'append', from: 1, term: 1, index: 1, entries: [entry(1, 2, 'z')] })

    expect(cluster.node(2).log()).toEqual(before)
  })

  test('a repeated or shorter append does not truncate the log', () => {
    const node = new TestNode({ terms: [1, 1, 1], hardState: { term: 1 } })
    const answers = node.step({ type: 'append', from: 2, term: 1, entries: [entry(1, 1)] })
    expect(answers).toMatchObject([{ index: 1, reject: false }])
    expect(node.log()).toEqual(['1', '1', '1'])
  })

  test('an append before the commit index is answered with that index', () => {
    const node = new TestNode({ terms: [1, 1], hardState: { term: 1, commit: 2 } })
    const [answer] = node.step({ type: 'append', from: 2, term: 1, entries: [entry(1, 1)] })
    expect(answer).toMatchObject({ index: 2, reject: false })
  })

  test('a follower commits only entries that are known to match the leader’s log', () => {
    const node = new TestNode({ terms: [1, 1, 1], hardState: { term: 2 } })
    node.step({ type: 'append', from: 2, term: 2, entries: [entry(1, 1)], commit: 3 })
    expect(node.raw.basicStatus().commit).toBe(1)
  })

  test('a heartbeat can increase the commit index, but not decrease it', () => {
    const node = new TestNode({ terms: [1, 1, 1], hardState: { term: 1, commit: 1 } })
    node.step({ type: 'heartbeat', from: 2, term: 1, commit: 3 })
    expect(node.raw.basicStatus().commit).toBe(3)
    node.step({ type: 'heartbeat', from: 2, term: 1, commit: 2 })
    expect(node.raw.basicStatus().commit).toBe(3)
  })

  test('a heartbeat with a commit index after the end of the log stops the node, because its log was lost', () => {
    const node = new TestNode({ terms: [1], hardState: { term: 1 } })
    expect(() => node.step({ type: 'heartbeat', from: 2, term: 1, commit: 2 })).toThrow(
      /commit past/,
    )
  })

  test('heartbeats contain a commit index that the peer is known to have', () => {
    const node = leader({ voters: [1, 2, 3] })
    const commits = node.tick().map(({ to, commit }) => [to, commit])
    expect(commits).toEqual([
      [2, 1],
      [3, 0],
    ])
  })
})

describe('rejected appends (one round trip per term)', () => {
  test.each([
    {
      name: 'the follower has a long tail of a lower term',
      leaderTerms: [1, 3, 3, 3, 5, 5, 5, 5, 5],
      followerTerms: [1, 1, 1, 1, 2, 2],
      probe: 1,
    },
    {
      name: 'the follower has a long tail of higher terms',
      leaderTerms: [1, 3, 3, 3, 3, 3, 3, 3, 7],
      followerTerms: [1, 3, 3, 4, 4, 5, 5, 5, 6],
      probe: 3,
    },
    {
      name: 'the logs have nothing in common',
      leaderTerms: [2, 2, 2],
      followerTerms: [1, 1, 1, 1],
      probe: 0,
    },
    {
      name: 'the follower is only shorter',
      leaderTerms: [1, 1, 1, 1, 1],
      followerTerms: [1, 1],
      probe: 2,
    },
  ])('$name: a matching probe follows soon', ({ leaderTerms, followerTerms, probe }) => {
    const cluster = new TestCluster(0)
    const voters = [1, 2, 3]
    const node = cluster.add({ id: 1, voters, terms: leaderTerms, hardState: { term: 8 } })
    cluster.add({ id: 2, voters, terms: followerTerms, hardState: { term: 8 } })
    cluster.add({ id: 3, voters, hardState: { term: 8 } })

    cluster.elect(1)

    const probes = node.readies
      .flatMap(({ messages }) => messages)
      .filter(({ type, to }) => type === 'append' && to === 2)
      .map(({ index }) => index)
    expect(probes).toContain(probe)
    expect(probes.indexOf(probe)).toBeLessThanOrEqual(2)
    expect(cluster.node(2).log()).toEqual(node.log())
  })

  test('a late rejection does not decrease the acknowledged index', () => {
    const node = leader()
    propose(node, 'a', 'b')
    acknowledge(node, 3)

    node.step({ type: 'append-response', from: 2, term: 1, index: 2, reject: true, rejectHint: 1 })

    expect(node.raw.status().progress.get(2)).toMatchObject({ match: 3, next: 4 })
  })
})

describe('an answer to the first probe of a new leader', () => {
  /**
   * Returns a new leader in term 2. Its log has two old entries, followed by its own empty entry.
   * The leader starts by probing each follower with only that last entry.
   */
  function newLeader(): TestNode {
    const node = new TestNode({ terms: [1, 1], hardState: { term: 1 } })
    node.lead()
    return node
  }

  test.each([
    {
      name: 'a refusal of another probe changes nothing',
      answer: { index: 1, reject: true, rejectHint: 1 },
      progress: { state: 'probe', match: 0, next: 3 },
      sent: [],
      commit: 0,
    },
    {
      name: 'a refusal makes the next probe begin earlier',
      answer: { index: 2, reject: true, rejectHint: 0 },
      progress: { state: 'probe', match: 0, next: 1 },
      sent: ['0+3'],
      commit: 0,
    },
    {
      name: 'an acknowledgement commits, and the peer is told',
      answer: { index: 3 },
      progress: { state: 'replicate', match: 3, next: 4 },
      sent: ['3+0'],
      commit: 3,
    },
    {
      name: 'an acknowledgement of what was before commits nothing',
      answer: { index: 2 },
      progress: { state: 'replicate', match: 2 },
      sent: ['2+1'],
      commit: 0,
    },
  ])('$name', ({ answer, progress, sent, commit }) => {
    const node = newLeader()

    const messages = node.step({ type: 'append-response', from: 2, term: 2, ...answer })

    expect(ranges(messages)).toEqual(sent)
    expect(messages.every(({ to }) => to === 2)).toBe(true)
    expect(node.raw.status().progress.get(2)).toMatchObject(progress)
    expect(node.raw.basicStatus().commit).toBe(commit)
  })

  test('an acknowledgement ends the pause of that peer only', () => {
    const node = newLeader()
    acknowledge(node, 3)

    const first = propose(node, 'x')
    const second = acknowledge(node, 3, 3)

    expect(first.map(({ to }) => to)).toEqual([2])
    expect(second.filter(({ entries }) => entries.length > 0).map(({ to }) => to)).toEqual([3])
  })
})

test('a leader tracks itself as a peer that accepts every entry at once', () => {
  const node = leader()

  propose(node, 'a', 'b')

  const own = node.raw.status().progress.get(1)
  expect(own).toMatchObject({ state: 'replicate', match: 3, next: 4, isPaused: false })
})

describe('flow control', () => {
  test('a probe is sent once, and again after a heartbeat response', () => {
    const node = new TestNode({ voters: [1, 2] })
    node.lead()
    expect(propose(node, 'a', 'b')).toEqual([])
    expect(node.raw.status().progress.get(2)).toMatchObject({ state: 'probe', isPaused: true })

    const [again] = node.step({ type: 'heartbeat-response', from: 2, term: 1 })

    expect(again).toMatchObject({ type: 'append', index: 0 })
    expect(again?.entries).toHaveLength(3)
  })

  test('in state replicate each proposal is sent at once', () => {
    const node = leader()
    expect(ranges(propose(node, 'a', 'b', 'c'))).toEqual(['1+1', '2+1', '3+1'])
    expect(node.raw.status().progress.get(2)).toMatchObject({ next: 5, inflightCount: 3 })
  })

  test('a full window stops appends, and an acknowledgement frees the entries that it covers', () => {
    const node = leader({ inflightMessagesMax: 3 })
    expect(propose(node, 'a', 'b', 'c', 'd', 'e')).toHaveLength(3)
    expect(node.raw.status().progress.get(2)).toMatchObject({ isPaused: true, inflightFull: true })

    const messages = acknowledge(node, 3)

    expect(messages.map(({ index, entries }) => [index, entries.length])).toContainEqual([4, 2])
    expect(node.raw.status().progress.get(2)).toMatchObject({ inflightCount: 2 })
  })

  test('an old acknowledgement does not free the window', () => {
    const node = leader({ inflightMessagesMax: 3 })
    propose(node, 'a', 'b', 'c', 'd')
    acknowledge(node, 2)
    propose(node, 'e', 'f')

    const messages = acknowledge(node, 1)

    expect(messages).toEqual([])
    expect(node.raw.status().progress.get(2)).toMatchObject({ inflightFull: true })
  })

  test('a heartbeat response allows one empty append despite a full window', () => {
    const node = leader({ inflightMessagesMax: 2 })
    propose(node, 'a', 'b', 'c')

    const messages = node.step({ type: 'heartbeat-response', from: 2, term: 1 })

    expect(messages).toMatchObject([{ type: 'append', index: 3, entries: [] }])
    expect(propose(node, 'd')).toEqual([])
  })

  test('the window is bounded in bytes as well', () => {
    const node = leader({ inflightBytesMax: 10, messageBytesMax: 10 })
    propose(node, 'aaaaa', 'bbbbb', 'ccccc')
    expect(node.raw.status().progress.get(2)).toMatchObject({
      inflightCount: 2,
      inflightFull: true,
    })
  })

  test('a message contains as many entries as fit, and at least one', () => {
    const node = new TestNode({ voters: [1, 2], messageBytesMax: 30 })
    node.lead()
    propose(node, 'aaaaa', 'bbbbb', 'ccccc', 'd'.repeat(100), 'eeeee')

    const messages = acknowledge(node, 1)

    expect(ranges(messages.filter(({ entries }) => entries.length > 0))).toEqual([
      '1+2',
      '3+1',
      '4+1',
      '5+1',
    ])
  })

  test('a peer that is unreachable is probed again', () => {
    const node = leader()
    propose(node, 'a', 'b')
    expect(node.raw.status().progress.get(2)).toMatchObject({ state: 'replicate', next: 4 })

    node.raw.reportUnreachable(2)

    expect(node.raw.status().progress.get(2)).toMatchObject({ state: 'probe', match: 1, next: 2 })
  })

  test('a heartbeat moves an up-to-date peer out of state probe', () => {
    const cluster = new TestCluster(2)
    cluster.elect(1)
    cluster.node(1).raw.reportUnreachable(2)

    cluster.tick(1, 1)

    expect(cluster.node(1).raw.status().progress.get(2)).toMatchObject({ state: 'replicate' })
  })

  test('an answer from a node that is not a member is refused', () => {
    const node = leader()
    const outcome = node.raw.step({
      ...(node.tick()[0] ?? expect.fail('a heartbeat')),
      type: 'append-response',
      from: 9,
      to: 1,
    })
    expect(outcome).toBe('peer-unknown')
  })
})

describe('uncommitted proposals', () => {
  test('beyond the limit are dropped until others are applied, except for empty ones', () => {
    const node = leader({ uncommittedBytesMax: 10 })
    expect(node.raw.propose(encode('aaaaa'))).toBe('ok')
    expect(node.raw.propose(encode('bbbbb'))).toBe('ok')
    expect(node.raw.propose(encode('c'))).toBe('proposal-dropped')
    expect(node.raw.propose(encode(''))).toBe('ok')
    node.work()

    acknowledge(node, 3)

    expect(node.applied).toEqual(['aaaaa', 'bbbbb'])
    expect(node.raw.propose(encode('c'))).toBe('ok')
  })

  test('a proposal of any size is accepted if none is pending', () => {
    const node = leader({ uncommittedBytesMax: 10 })
    expect(node.raw.propose(encode('x'.repeat(100)))).toBe('ok')
    expect(node.raw.propose(encode('y'))).toBe('proposal-dropped')
  })

  test('an empty proposal is accepted even beyond the limit', () => {
    const node = leader({ uncommittedBytesMax: 10 })
    node.raw.propose(encode('x'.repeat(100)))
    expect(node.raw.propose(encode(''))).toBe('ok')
  })

  test('the log of a leader without a quorum stays bounded', () => {
    const node = leader({ uncommittedBytesMax: 100 })
    for (let i = 0; i < 1_000; i++) node.raw.propose(encode('0123456789'))
    node.work()
    expect(node.log().length).toBeLessThanOrEqual(11)
  })
})
