/**
 * BranchRanking chooses nodes for tasks with spread preferences or affinities. A preference names a
 * label, such as the zone of a node. The nodes form a tree with one level for each preference and
 * one branch for each value of its label. Nodes without the label are in a branch of their own. On
 * each level, the branch with the fewest tasks of the service is chosen. If several branches have
 * equally few, the first one in alphabetical order is chosen. In the last branch, the best node is
 * chosen. This distributes the tasks evenly on each level, as in Docker Swarm. Branches in which no
 * node can be used are skipped.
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
   * The nodes of this branch (for example, one rack) that can take new tasks, with the best one
   * first. Filled only on the lowest level of the tree of spread preferences.
   */
  nodes: Heap<NodeInfo>
  /**
   * The sub-branches that have a usable node, for example the racks of a zone. Undefined on the
   * lowest level of the tree, where a branch contains nodes.
   */
  branches: Heap<Branch> | undefined
}

/**
 * A branch of the tree of nodes while the tree is being built. It contains the nodes that have the
 * same value of a label, for example the same zone.
 */
type Growing = {
  readonly value: string
  taskCount: number
  readonly nodes: NodeInfo[]
  readonly branches: Map<string, Growing>
}

export class BranchRanking implements Ranking {
  readonly #candidates: Candidates
  readonly #root: Branch
  readonly #touched: NodeInfo[] = []
  /**
   * The branches (for example, zone and rack) on the path from the root of the tree to the node
   * that `next` returned last.
   */
  #path: readonly Branch[] = []

  /**
   * Builds a tree of the nodes with one level for each spread preference. `labels` contains the
   * node labels that the preferences name, starting with the top level.
   */
  constructor(candidates: Candidates, labels: readonly string[], all: readonly NodeInfo[]) {
    this.#candidates = candidates
    // Spread preferences need all nodes, because the service's tasks are counted in each branch of
    // the tree. Without spread preferences, the nodes that the affinities permit are enough.
    const nodes = labels.length === 0 ? (candidates.affine ?? all) : all
    this.#root = this.#ripen(grow(candidates, labels, nodes), labels.length)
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
    pool.judge(info)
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
    this.#candidates.pool.seatAll(this.#touched)
    this.#candidates.pool.skipChanges()
  }

  #ripen({ value, taskCount, nodes, branches }: Growing, levels: number): Branch {
    const isLeaf = levels === 0
    const ripe = isLeaf
      ? []
      : [...branches.values()]
          .map((branch) => this.#ripen(branch, levels - 1))
          .filter((branch) => !isEmpty(branch))
    return {
      value,
      taskCount,
      nodes: new Heap<NodeInfo>((a, b) => this.#candidates.isBefore(a, b), nodes),
      branches: isLeaf ? undefined : new Heap(isBranchBefore, ripe),
    }
  }
}

function grow(
  candidates: Candidates,
  labels: readonly string[],
  nodes: Iterable<NodeInfo>,
): Growing {
  const root = newGrowing('')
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

function branchOf(above: Growing, value: string): Growing {
  const known = above.branches.get(value)
  if (known !== undefined) return known
  const made = newGrowing(value)
  above.branches.set(value, made)
  return made
}

function newGrowing(value: string): Growing {
  return { value, taskCount: 0, nodes: [], branches: new Map() }
}

function isEmpty({ branches, nodes }: Branch): boolean {
  return branches === undefined ? nodes.peek() === undefined : branches.peek() === undefined
}

function isBranchBefore(a: Branch, b: Branch): boolean {
  return a.taskCount !== b.taskCount ? a.taskCount < b.taskCount : a.value < b.value
}
