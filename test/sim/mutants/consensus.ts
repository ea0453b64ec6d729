/**
 * Mutants (deliberately planted bugs) in the layer between Raft and the store: rejection of stale
 * proposals, group commit, cluster time, linearizable reads and member identity.
 */
import type { Mutant } from './mutant.ts'

export const consensusMutants: readonly Mutant[] = [
  {
    name: 'applied-out-of-order',
    file: 'manager/consensus/consensus.ts',
    search: "this.#out.events.push({ kind: 'committed', entries: committed })",
    replacement: "this.#out.events.push({ kind: 'committed', entries: committed.toReversed() })",
    caughtBy: 'S6, assertion "no entry is left out"',
    why: 'managers compute different states from the same log',
  },
  {
    name: 'older-term-proposal-accepted',
    file: 'manager/consensus/consensus.ts',
    search: "if (this.#role !== 'leader' || this.#term !== input.term) return",
    replacement: "if (this.#role !== 'leader') return",
    caughtBy: 'assertion in the store or the writer, S9',
    why: 'a leader that is elected again commits proposals that it made on an outdated state',
  },
  {
    name: 'compaction-beyond-applied',
    file: 'manager/consensus/consensus.ts',
    search: 'const compactIndex = this.#compaction.cutIndex(index)',
    replacement: 'const compactIndex = this.#raft.basicStatus().commit',
    caughtBy: 'S9, assertion "entries are applied before they are compacted"',
    why: 'entries are removed that are neither applied nor in a snapshot',
  },
  {
    name: 'raft-id-given-to-empty-directory',
    file: 'manager/member-join.ts',
    search: 'if (known !== undefined && known.raftId === request.raftId) {',
    replacement: 'if (known !== undefined) {',
    caughtBy: 'S12',
    why: 'a member that lost its votes and entries counts as if it still had them',
  },
  {
    name: 'refusal-before-commit',
    file: 'manager/writer.ts',
    search: '    this.#confirming.set(id, { answers, after, index: undefined })\n',
    replacement:
      '    for (const answer of answers) this.#answer(answer, this.#config.store.view().index)\n    this.#confirming.set(id, { answers: [], after, index: undefined })\n',
    caughtBy: 'S10',
    why: 'a client is refused because of a change that is never committed, or by a deposed leader',
  },
  {
    name: 'answer-before-commit',
    file: 'manager/writer.ts',
    search:
      '      this.#inFlight.push({ proposal: id, answers: at === entries.length - 1 ? answers : [] })\n',
    replacement:
      '      for (const answer of answers) this.#answer(answer, this.#config.store.view().index + 1)\n      this.#inFlight.push({ proposal: id, answers: [] })\n',
    caughtBy: 'S5',
    why: 'a crash of the leader undoes an acknowledged write',
  },
  {
    name: 'cluster-time-back',
    file: 'manager/writer.ts',
    search: 'this.#baseTimeMs = config.store.view().timeMs',
    replacement: 'this.#baseTimeMs = 0',
    caughtBy: 'assertion "cluster time never goes back"',
    why: 'delays and time limits restart with each new leader',
  },
  {
    name: 'leads-before-own-entry',
    file: 'manager/manager.ts',
    search: 'const isOwn = this.#isRaftLeader && entry.term === this.#term',
    replacement: 'const isOwn = this.#isRaftLeader',
    caughtBy:
      'assertion "what is applied beside a working view was proposed by it", or "an entry was committed that this leader did not propose"',
    why: 'a new leader decides without the last entries of the previous one',
  },
  {
    name: 'read-before-applied',
    file: 'manager/linearizable-reads.ts',
    search:
      '        this.#confirmed.push({ origin: reader.origin, index })\n        return undefined\n',
    replacement: "        return { kind: 'read', origin: reader.origin, outcome: index }\n",
    caughtBy: 'S10',
    why: 'a confirmed read is answered from an older state',
  },
  {
    name: 'forwarded-write-applied-twice',
    file: 'manager/forwarded-writes.ts',
    search: "outcome.code === 'unavailable' && outcome.retriable",
    replacement: "outcome.code === 'unavailable'",
    caughtBy: 'S10',
    why: 'a repeated write is refused because its first attempt succeeded',
  },
]
