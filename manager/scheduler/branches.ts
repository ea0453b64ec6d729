/**
 * BranchRanking chooses nodes for tasks with spread preferences or affinities. A preference names a
 * node label, such as the zone. The nodes form a tree with one level per preference and one branch
 * per label value. Nodes without the label share a separate branch.
 *
 * To place a task, it walks down the tree and skips branches that have no usable node. At each
 * level, it takes the branch with the fewest of the service's tasks, breaking ties alphabetically.
 * At the bottom, it takes the best node. This spreads tasks evenly at each level, as in Docker
 * Swarm.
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
   * The sub-branches that have a usable node, for example the racks of a zone. Undefined on the
   * lowest level of the tree, where a branch contains nodes.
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
  /**
   * The location of the most recently chosen cluster node, for example its zone and then its rack.
   */
  #path: readonly Branch[] = []

  /**
   * Builds a tree of nodes with one level per spread preference. `labels` lists the preferences'
   * node labels, top level first.
   */
  constructor(candidates: Candidates, labels: readonly string[], all: readonly NodeInfo[]) {
    this.#candidates = candidates
    // Spread preferences balance tasks across groups of nodes, such as zones. A group's task count
    // covers all of its nodes, even unsuitable ones. So filter the nodes by the task's affinities
    // only if there are no spread preferences.
    const nodes = labels.length === 0 ? (candidates.affine ?? all) : all
    this.#root = this.#finalize(buildTree(candidates, labels, nodes), labels.length)
  }

  next(): NodeInfo | undefined {
    const path = [this.#root]
    for (let branch: Branch | undefined = this.#root; branch !== undefined; ) {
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
): DraftBranch {
  const root = newDraftBranch('')
  for (const info of nodes) {
    const count = candidates.countStaying(info)
    const isUsable = candidates.isUsable(info)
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
  const known = above.branches.get(value)
  if (known !== undefined) return known
  const made = newDraftBranch(value)
  above.branches.set(value, made)
  return made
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
