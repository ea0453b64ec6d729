/**
 * Injects and counts the faults in a simulated run. The seed determines which faults are enabled
 * and how often each occurs, so every run has a different mix. `heal` ends all faults so that the
 * cluster can recover.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import { agentFaults } from './agents.ts'
import { clockFaults } from './clock.ts'
import { conjunctionFaults } from './conjunctions.ts'
import { diskFaults } from './disk.ts'
import type { Fault, FaultContext } from './fault.ts'
import { identityFaults } from './identity.ts'
import { membershipFaults } from './membership.ts'
import { networkFaults } from './network.ts'
import { orchestrationFaults } from './orchestration.ts'
import { processFaults } from './process.ts'
import { quorumFaults } from './quorum.ts'
import { tailFaults } from './tails.ts'
import { volumeFaults } from './volumes.ts'

export const allFaults: readonly Fault[] = [
  ...networkFaults,
  ...processFaults,
  ...diskFaults,
  ...clockFaults,
  ...membershipFaults,
  ...identityFaults,
  ...agentFaults,
  ...orchestrationFaults,
  ...conjunctionFaults,
  ...tailFaults,
  ...quorumFaults,
]

/** The fraction of fault types that are enabled in each run. */
const SHARE_ON = 0.7
/** The maximum number of attempts to pick a fault that applies to the cluster's current state. */
const TRIES = 10
/** The polling interval while waiting for a process to exit. */
const LOOK_MS = 500

export class Chaos {
  /** How many times each fault was injected, by name. */
  readonly counts: Map<string, number> = new Map()
  #world: World
  #random: SeededRandom
  #isHealed = false
  /** The enabled faults with their weights. */
  #faults: readonly (readonly [Fault, number])[]

  /** With `isAboutVolumes`, the faults that aim at the homes of volumes are enabled too. */
  constructor(world: World, isAboutVolumes = false) {
    this.#world = world
    this.#random = world.random.split('chaos')
    const taste = world.random.split('taste of faults')
    this.#faults = allFaults
      .filter(() => taste.fraction() < SHARE_ON)
      .concat(isAboutVolumes ? volumeFaults : [])
      .map((fault) => [fault, fault.weight * (0.25 + taste.fraction() ** 2 * 4)] as const)
    world.trace(`faults ${this.#faults.map(([fault]) => fault.name).join(', ')}`)
  }

  get total(): number {
    return [...this.counts.values()].reduce((sum, count) => sum + count, 0)
  }

  next(): void {
    const nodes = [...this.#world.nodes.values()]
    for (let attempt = 0; attempt < TRIES; attempt++) {
      const node = nodes[this.#random.integer(nodes.length)]
      const fault = this.#draw()
      if (node === undefined || fault === undefined) return
      this.#world.trace(`fault ${fault.name} ${node.id}`)
      if (!fault.act(this.#context, node)) continue
      this.counts.set(fault.name, (this.counts.get(fault.name) ?? 0) + 1)
      for (const name of fault.classes) this.#world.reached(name)
      return
    }
  }

  /**
   * Ends all faults. In most runs, all nodes recover permanently. In some runs, only a chosen
   * subset (the core) recovers, and the other nodes stay down or partitioned.
   */
  heal(): void {
    const { core, network, rates, nodes } = this.#world
    this.#isHealed = true
    this.#world.isHealed = true
    this.#world.trace(`healed ${core === undefined ? 'all' : [...core].join(', ')}`)
    // Cancel the faults that were scheduled for a future event, for example for the next snapshot.
    this.#world.onJoint = undefined
    this.#world.snapshots.disarm()
    network.heal()
    network.rates = { ...rates, loss: 0, duplication: 0, spike: 0 }
    for (const node of nodes.values())
      if (core === undefined || core.has(node.id)) this.#healNode(node)
      else this.#breakNode(node, core)
    this.#world.refreshPeers()
  }

  /**
   * Leaves the node broken for the rest of the run, by partitioning it from the nodes in `core`,
   * which will be healthy. In half of the cases, also kills its daemon.
   */
  #breakNode(node: SimNode, core: ReadonlySet<string>): void {
    for (const id of core) {
      this.#world.network.cut(id, node.id)
      this.#world.network.cut(node.id, id)
    }
    if (this.#random.integer(2) === 0) node.crash('some')
    this.#world.trace(`${node.id} is ${node.isUp ? 'cut off' : 'down'} for ever`)
  }

  #healNode(node: SimNode): void {
    node.resume()
    node.mainStalledUntilMs = 0
    node.crashPoint = undefined
    node.diskSlowMs = 0
    node.wallOffsetMs = 0
    node.setClockSpeed(1)
    node.stallAtProposalMs = 0
    node.diskHungUntilMs = 0
    node.repeatSetMs = 0
    node.onAgentSaved = undefined
    node.disk.heal()
    node.runtime.heal()
    node.volumes.closedUntilMs = 0
    this.#upgrade(node)
    this.#world.atlas.repair(node)
    this.#start(node)
  }

  /** Starts the node. If the node is still stopping, waits for its process to exit first. */
  #start(node: SimNode): void {
    if (!node.isUp) this.#world.restart(node)
    else if (node.isStopping) this.#world.schedule.after(LOOK_MS, () => this.#start(node))
  }

  /**
   * Upgrades the node to the highest tsswarm version among all nodes. Otherwise, the cluster might
   * refuse the node as too old.
   */
  #upgrade(node: SimNode): void {
    const newest = Math.max(...[...this.#world.nodes.values()].map(({ version }) => version))
    if (node.version === newest) return
    node.crash('all')
    node.version = newest
  }

  get #context(): FaultContext {
    return {
      world: this.#world,
      random: this.#random,
      isHealed: () => this.#isHealed,
      later: (ms, work) =>
        this.#world.schedule.after(ms, () => {
          if (!this.#isHealed) work()
        }),
    }
  }

  #draw(): Fault | undefined {
    const total = this.#faults.reduce((sum, [, weight]) => sum + weight, 0)
    let left = this.#random.fraction() * total
    for (const [fault, weight] of this.#faults) {
      left -= weight
      if (left < 0) return fault
    }
    return this.#faults.at(-1)?.[0]
  }
}
