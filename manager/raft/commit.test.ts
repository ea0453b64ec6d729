/**
 * Tests which entries a leader commits. One test sends random acknowledgements, and compares the
 * resulting commit index with that of a simple reference implementation. Other tests show that a
 * leader must not commit an entry of an earlier term just because a majority has acknowledged it.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { encode, TestCluster, TestNode } from '../../test/raft-cluster.ts'

describe('a leader commits', () => {
  test('the highest index of its own term that a majority has, for random acknowledgements', async () => {
    const scenario = fc.record({
      older: fc.array(fc.integer({ min: 1, max: 4 }), { maxLength: 6 }),
      proposals: fc.integer({ min: 0, max: 4 }),
      size: fc.integer({ min: 2, max: 5 }),
      answers: fc.array(
        fc.record({ from: fc.integer({ min: 2, max: 5 }), index: fc.integer({ min: 1, max: 11 }) }),
        { maxLength: 20 },
      ),
    })
    await fc.assert(
      fc.property(scenario, ({ older, proposals, size, answers }) => {
        const terms = [...older].sort((a, b) => a - b)
        const voters = Array.from({ length: size }, (_, at) => at + 1)
        const node = new TestNode({ voters, terms, hardState: { term: 4 } })
        node.lead()
        for (let at = 0; at < proposals; at++) node.raw.propose(encode('x'))
        node.work()
        const last = terms.length + 1 + proposals
        const has = new Map(voters.map((id) => [id, id === 1 ? last : 0]))

        for (const { from, index } of answers) {
          if (from > size || index > last) continue
          node.step({ type: 'append-response', from, term: 5, index })
          has.set(from, Math.max(has.get(from) ?? 0, index))
          let expected = 0
          for (let at = terms.length + 1; at <= last; at++)
            if ([...has.values()].filter((match) => match >= at).length * 2 > size) expected = at
          expect(node.raw.basicStatus().commit).toBe(expected)
        }
      }),
      { numRuns: 500 },
    )
  })
})

/**
 * The scenario of figure 8 in the Raft paper. The table shows the term of each entry in each
 * server's log. S1 leads terms 2 and 4, and S5 leads terms 3 and 5. Each message holds only one
 * entry, so that the term 2 entry can reach a server before the term 4 entry. In production, this
 * happens when the entries do not fit in one message.
 *
 *           (a)   (b)   (c)     (d)      (e)
 *     S1    1 2   1 2   1 2 4   1 3 5    1 2 4    (c) a majority has the entry of term 2, but
 *     S2    1 2   1 2   1 2     1 3 5    1 2 4        it is not committed
 *     S3    1     1     1 2     1 3 5    1 2 4    (d) if S1 fails now, S5 overwrites that entry
 *     S4    1     1     1 2     1 3 5    1 2 4    (e) if a majority has the entry of term 4 first,
 *     S5    1     1 3   1 3     1 3 5    1 2 4        both are committed, and S5 cannot win
 */
describe('figure 8', () => {
  const voters = [1, 2, 3, 4, 5]
  const options = { voters, messageBytesMax: 0, committedBytesMax: 1_000 }

  /**
   * Sets up stage (c) of the diagram above: a majority has an uncommitted entry from an old term.
   * S1 is the leader of term 4, but its term 4 entry has not reached any other server.
   */
  function clusterAtC(): TestCluster {
    const cluster = new TestCluster(0)
    const hardState = { term: 1, commit: 1 }
    for (const id of voters) cluster.add({ ...options, id, terms: [1], hardState })
    cluster.lose(({ type, to }) => type === 'append' && to !== 2)
    cluster.elect(1)
    // S1 fails. S5 wins the election with the votes of S3 and S4, but its new entry reaches no
    // other server.
    cluster.lose(({ type, from, to }) => type === 'append' || [from, to].some((id) => id < 3))
    cluster.elect(5)
    // S5 fails and S1 restarts. S1 loses term 3, in which S3 and S4 have already voted for S5. S1
    // then wins term 4.
    cluster.restart(1, options)
    cluster.lose(({ type, from, to }) => {
      const isNew = cluster.nodes.get(to)?.storage.lastIndex() !== 1
      return [from, to].includes(5) || (type === 'append' && isNew)
    })
    cluster.elect(1)
    cluster.elect(1)
    return cluster
  }

  function logs(cluster: TestCluster): readonly string[] {
    return voters.map((id) => cluster.node(id).log().join(' '))
  }

  test('(c) an entry of an older term on a majority is not committed', () => {
    const cluster = clusterAtC()

    expect(logs(cluster)).toEqual(['1 2 4', '1 2', '1 2', '1 2', '1 3'])
    const { progress, ...status } = cluster.node(1).raw.status()
    expect([3, 4].map((id) => progress.get(id)?.match)).toEqual([2, 2])
    expect(status).toMatchObject({ role: 'leader', term: 4, commit: 1, applied: 1 })
  })

  test('(d) because it can still be overwritten, and nobody has applied it', () => {
    const cluster = clusterAtC()
    cluster.restart(5, options)
    cluster.isolate(1)

    cluster.elect(5)
    cluster.elect(5)
    cluster.heal()
    cluster.tick(2, 5)

    expect(logs(cluster)).toEqual(voters.map(() => '1 3 5'))
    for (const id of voters) expect(cluster.node(id).raw.basicStatus().commit).toBe(3)
  })

  test('(e) an entry of its own term on a majority commits those before it', () => {
    const cluster = clusterAtC()
    cluster.isolate(5)
    cluster.tick(2, 1)
    const { commit } = cluster.node(1).raw.basicStatus()

    cluster.restart(5, options)
    cluster.isolate(1)
    for (let tries = 0; tries < 3; tries++) cluster.elect(5)

    expect(commit).toBe(3)
    expect(cluster.node(5).raw.basicStatus().role).not.toBe('leader')
  })
})
