/**
 * Managers: keeps an agent's list of known managers and picks the next one to connect to. Each
 * manager has a weight, a moving average of past connection results (as in SwarmKit). The choice is
 * random, to spread the agents across the managers, but favors high weights.
 *
 * Attempts are made in rounds: no manager is retried until all the others have failed too. So even
 * if only one manager is reachable, the agent finds it before the agent's node is declared down. If
 * no current manager answers, the agent ends each round by trying a former manager. The former
 * manager may have been promoted again, or may know the current managers.
 */
import type { Random } from '../lib/random.ts'
import type { ManagerAddress } from '../proto/gen/dispatcher.ts'

/**
 * The agent prefers to connect to managers with high weights. Each successful connection moves a
 * manager's weight halfway toward this maximum.
 */
const GOOD_WEIGHT = 10
const BAD_WEIGHT = -10
const START_WEIGHT = 5
const MANAGERS_MAX = 64
/** The maximum number of former managers to remember. The most recent ones are kept. */
const FORMER_MAX = 16
/**
 * How long all current managers must be unreachable before the agent also tries former managers. By
 * then the agent's node counts as down, so a wasted attempt does no harm. The limit is a time, not
 * a number of attempts, because one attempt on a powered-off host can take many seconds.
 */
const FORMER_AFTER_MS = 20_000

type WeightedManager = { readonly manager: ManagerAddress; weight: number }

export class Managers {
  #known: readonly WeightedManager[] = []
  /**
   * Addresses of nodes that used to be managers. The agent tries them in this order, and only if no
   * current manager answers.
   */
  #former: readonly ManagerAddress[] = []
  /** Addresses of the managers that have failed in the current round of attempts. */
  #failed: ReadonlySet<string> = new Set()
  #isRoundOver = false
  /**
   * Time of the first failed connection attempt since the last successful one. Undefined after a
   * success.
   */
  #failingSinceMs: number | undefined
  /**
   * True once the managers have been unreachable for so long that the agent also tries former
   * manager nodes.
   */
  #isFormerDue = false
  /**
   * If the last connection attempt failed, the address of the manager that was tried. Undefined if
   * the attempt succeeded.
   */
  #failedAddr: string | undefined

  /** Returns the current managers. The most recently reported ones come first. */
  list(): readonly ManagerAddress[] {
    return this.#known.map(({ manager }) => manager)
  }

  listFormer(): readonly ManagerAddress[] {
    return this.#former
  }

  /**
   * Replaces the list of current managers. An empty list is ignored. A manager that was already
   * listed keeps its weight, which rates how well past connections to it went.
   */
  replace(managers: readonly ManagerAddress[]): void {
    if (managers.length === 0) return
    const weights = new Map(this.#known.map(({ manager, weight }) => [manager.addr, weight]))
    const before = this.list()
    this.#known = dedupeByAddress(managers)
      .slice(0, MANAGERS_MAX)
      .map((manager) => ({ manager, weight: weights.get(manager.addr) ?? START_WEIGHT }))
    this.addFormer(before)
  }

  add(managers: readonly ManagerAddress[]): boolean {
    const isNew = managers.some(({ addr }) => !this.#isKnown(addr))
    if (isNew) this.replace([...managers, ...this.list()])
    return isNew
  }

  /**
   * Adds entries to the list of former managers. The agent tries former managers only if no current
   * manager answers.
   */
  addFormer(managers: readonly ManagerAddress[]): void {
    this.#former = dedupeByAddress([...managers, ...this.#former])
      .filter(({ addr }) => !this.#isKnown(addr))
      .slice(0, FORMER_MAX)
  }

  /**
   * Records the result of a connection attempt or of a session with the manager at `addr`. `nowMs`
   * is the time at which the attempt or session ended.
   */
  observe(addr: string, outcome: 'good' | 'bad', nowMs: number): void {
    this.#recordAttempt(addr, outcome, nowMs)
    for (const known of this.#known)
      if (known.manager.addr === addr)
        known.weight = (known.weight + (outcome === 'good' ? GOOD_WEIGHT : BAD_WEIGHT)) / 2
  }

  /**
   * Whether the agent has tried every manager without success and should back off before retrying.
   */
  get isRoundOver(): boolean {
    return this.#isRoundOver
  }

  choose(random: Random): ManagerAddress | undefined {
    const others = this.#known.filter(
      ({ manager: { addr } }) => addr !== this.#failedAddr && !this.#failed.has(addr),
    )
    if (others.length === 0 && this.#isFormerNext()) return this.#former[0]
    return chooseWeighted(others.length > 0 ? others : this.#known, random)
  }

  #isKnown(addr: string): boolean {
    return this.#known.some(({ manager }) => manager.addr === addr)
  }

  #isFormerNext(): boolean {
    const haveFailed = this.#known.every(({ manager }) => this.#failed.has(manager.addr))
    return haveFailed && this.#isFormerDue && this.#former.length > 0
  }

  #recordAttempt(addr: string, outcome: 'good' | 'bad', nowMs: number): void {
    this.#failedAddr = outcome === 'bad' ? addr : undefined
    if (outcome === 'good') {
      this.#failed = new Set()
      this.#isRoundOver = false
      this.#failingSinceMs = undefined
      this.#isFormerDue = false
      return
    }
    this.#failingSinceMs ??= nowMs
    this.#failed = new Set([...this.#failed, addr])
    const former = this.#former.find((manager) => manager.addr === addr)
    if (former) this.#former = [...this.#former.filter((each) => each !== former), former]
    const haveFailed = this.#known.every(({ manager }) => this.#failed.has(manager.addr))
    this.#isRoundOver = haveFailed && (former !== undefined || !this.#isFormerNext())
    if (!this.#isRoundOver) return
    this.#failed = new Set()
    this.#isFormerDue = nowMs - this.#failingSinceMs >= FORMER_AFTER_MS
  }
}

function dedupeByAddress(managers: readonly ManagerAddress[]): readonly ManagerAddress[] {
  const addrs = new Set<string>()
  return managers.filter(({ addr }) => !addrs.has(addr) && addrs.add(addr))
}

/**
 * Chooses one of the managers at random. Managers with a higher weight are chosen more often.
 * Returns undefined for an empty list.
 */
function chooseWeighted(
  candidates: readonly WeightedManager[],
  random: Random,
): ManagerAddress | undefined {
  // Weighted random choice. The same offset is added to all weights, so that each is at least 1.
  // That way, even a manager that has often failed is tried now and then.
  const chances = candidates.map(({ weight }) => Math.round(weight) - BAD_WEIGHT + 1)
  const total = chances.reduce((sum, chance) => sum + chance, 0)
  if (total === 0) return undefined
  let drawn = random.integer(total)
  for (const [at, { manager }] of candidates.entries()) {
    drawn -= chances[at] ?? 0
    if (drawn < 0) return manager
  }
  return undefined
}
