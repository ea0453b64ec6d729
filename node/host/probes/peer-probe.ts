/**
 * Runs the timer for the probes on one data path, and reports which nodes do not answer.
 * `engine/network/diagnosis/reachability.ts` decides when to probe, and the owner of a `PeerProbe`
 * sends the packets.
 */
import { Reachability } from '../../../engine/network/diagnosis/reachability.ts'
import { systemRandom } from '../../../lib/io/random.ts'

/**
 * Probes that are due within this many milliseconds are sent as one batch, so that the process does
 * not wake up for each node.
 */
const TICK_MS = 20
/** A timer can fire this much too early, which would delay a probe by a whole tick. */
const EARLY_MS = 2

export type PeerProbeOptions = {
  /** See `ReachabilityOptions`. */
  readonly mayBeFiltered: boolean
  readonly send: (node: string) => void
  /** Called whenever `unreachable` changes. */
  readonly onChange: () => void
}

export class PeerProbe {
  readonly #options: PeerProbeOptions
  readonly #reachability: Reachability
  #known: ReadonlySet<string>
  #timer: NodeJS.Timeout | undefined

  constructor(options: PeerProbeOptions) {
    this.#options = options
    const { mayBeFiltered } = options
    this.#reachability = new Reachability({ random: systemRandom, mayBeFiltered })
    this.#known = this.#reachability.unreachable
  }

  get unreachable(): ReadonlySet<string> {
    return this.#reachability.unreachable
  }

  setPeers(nodes: Iterable<string>, nodeCount: number): void {
    this.#reachability.setPeers(new Set(nodes), nodeCount, performance.now())
    this.#notify()
    this.#wait()
  }

  recordAnswer(node: string): void {
    this.#reachability.recordAnswer(node, performance.now())
    this.#notify()
  }

  #wait(): void {
    clearTimeout(this.#timer)
    const { dueMs } = this.#reachability
    if (dueMs === undefined) return
    const waitMs = Math.max(TICK_MS, dueMs - performance.now() + EARLY_MS)
    // If this process was suspended, answers might be waiting unread. `setImmediate` lets Node.js
    // read them first, so that their senders are not declared unreachable.
    this.#timer = setTimeout(() => setImmediate(() => this.#probe()), waitMs).unref()
  }

  #probe(): void {
    for (const node of this.#reachability.takeDue(performance.now())) this.#options.send(node)
    this.#notify()
    this.#wait()
  }

  #notify(): void {
    const { unreachable } = this.#reachability
    if (unreachable === this.#known) return
    this.#known = unreachable
    this.#options.onChange()
  }
}
