/**
 * BranchRanking chooses nodes for tasks with spread preferences. A preference names a node label,
 * such as the zone. The nodes form a tree with one level per preference and one branch per label
 * value. Nodes without the label share a separate branch. A task with only affinities gets a flat
 * tree.
 *
 * The search for a node walks down the tree. At each level, it takes the usable branch with the
 * fewest of the service's tasks, breaking ties alphabetically. At the bottom, it takes the best
 * node. This spreads tasks evenly at each level, as in Docker Swarm.
 */
import { defined } from '../../lib/assert.ts'
import { findLabel } from '../model/constraint.ts'
import type { Candidates } from './candidates.ts'
import { Heap } from './heap.ts'
import type { NodeInfo } from './node-info.ts'
import type { Ranking } from './ranking.ts'

type Branch = {
  readonly value: string
  /**
   * The number of the service's tasks in this branch, for example in one zone. Tasks on nodes that
   * accept no new tasks count too.
   */
  taskCount: number
  /**
   * The nodes in this branch (for example, one rack) that can take new tasks, in the scheduler's
   * order of preference. Empty if the branch is divided further into sub-branches.
   */
  nodes: Heap<NodeInfo>
  /**
   * The subgroups that have a usable cluster node, such as the racks of a zone. Undefined if this
   * group of nodes is not divided further.
   */
  branches: Heap<Branch> | undefined
}

/**
 * A set of cluster nodes that share a label value, such as a zone. This type is used only during
 * the construction of the tree that groups nodes by their labels.
 */
type DraftBranch = {
  readonly value: string
  taskCount: number
  readonly nodes: NodeInfo[]
  readonly branches: Map<string, DraftBranch>
}

export class BranchRanking implements Ranking {
  readonly #candidates: Candidates
  readonly #root: Branch
  readonly #touched: NodeInfo[] = []
  /** The location of the last cluster node that `next` chose, such as its zone and rack. */
  #path: readonly Branch[] = []

  /**
   * Builds a tree of nodes with one level per spread preference. `labels` lists the preferences'
   * node labels, top level first. Only nodes that `admits` accepts are chosen.
   */
  constructor(
    candidates: Candidates,
    labels: readonly string[],
    all: readonly NodeInfo[],
    admits: (info: NodeInfo) => boolean = () => true,
  ) {
    this.#candidates = candidates
    // To save time, drop the nodes that fail the task's affinities early. With spread preferences,
    // keep all nodes, because a zone's task count must include the tasks on every node in the zone.
    const nodes = labels.length === 0 ? (candidates.affine ?? all) : all
    this.#root = this.#finalize(buildTree(candidates, labels, nodes, admits), labels.length)
  }

  next(): NodeInfo | undefined {
    const path = [this.#root]
    for (let branch: Branch | undefined = this.#root; branch !== undefined;) {
      branch = branch.branches?.peek()
      if (branch !== undefined) path.push(branch)
    }
    this.#path = path
    return path.at(-1)?.nodes.peek()
  }

  placed(info: NodeInfo): void {
    const { pool } = this.#candidates
    pool.check(info)
    this.#touched.push(info)
    let below: Branch | undefined
    for (const branch of this.#path.toReversed()) {
      branch.taskCount += 1
      if (below === undefined) {
        branch.nodes.pop()
        if (this.#candidates.isUsable(info)) branch.nodes.push(info)
      } else {
        const heap = defined(branch.branches, 'a branch above another has branches')
        heap.pop()
        if (!isEmpty(below)) heap.push(below)
      }
      below = branch
    }
  }

  close(): void {
    this.#candidates.pool.enqueueAll(this.#touched)
    this.#candidates.pool.skipChanges()
  }

  #finalize({ value, taskCount, nodes, branches }: DraftBranch, levels: number): Branch {
    const isLeaf = levels === 0
    const ripe = isLeaf
      ? []
      : [...branches.values()]
          .map((branch) => this.#finalize(branch, levels - 1))
          .filter((branch) => !isEmpty(branch))
    return {
      value,
      taskCount,
      nodes: new Heap<NodeInfo>((a, b) => this.#candidates.isBefore(a, b), nodes),
      branches: isLeaf ? undefined : new Heap(isBranchBefore, ripe),
    }
  }
}

function buildTree(
  candidates: Candidates,
  labels: readonly string[],
  nodes: Iterable<NodeInfo>,
  admits: (info: NodeInfo) => boolean,
): DraftBranch {
  const root = newDraftBranch('')
  for (const info of nodes) {
    const count = candidates.countStaying(info)
    const isUsable = candidates.isUsable(info) && admits(info)
    if (!isUsable && count === 0) continue
    let branch = root
    branch.taskCount += count
    for (const label of labels) {
      branch = branchOf(branch, findLabel(label, info.node) ?? '')
      branch.taskCount += count
    }
    if (isUsable) branch.nodes.push(info)
  }
  return root
}

function branchOf(above: DraftBranch, value: string): DraftBranch {
  return above.branches.getOrInsertComputed(value, () => newDraftBranch(value))
}

function newDraftBranch(value: string): DraftBranch {
  return { value, taskCount: 0, nodes: [], branches: new Map() }
}

function isEmpty({ branches, nodes }: Branch): boolean {
  return branches === undefined ? nodes.peek() === undefined : branches.peek() === undefined
}

function isBranchBefore(a: Branch, b: Branch): boolean {
  return a.taskCount !== b.taskCount ? a.taskCount < b.taskCount : a.value < b.value
}
