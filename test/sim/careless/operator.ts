/** What the careless operator has at hand when it types a command. `commands.ts` lists the commands. */
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import type { View } from '../../../manager/store/view.ts'
import type { WriteReply, WriteRequest } from '../../../proto/gen/control.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { findNamed } from '../checkers/volume-facts.ts'
import { type Draw, drawBy } from '../workload/draw.ts'
import type { Saved } from './group.ts'
import type { Host } from './host.ts'
import { drawShop, type Shop } from './shop.ts'
import type { Swarm } from './swarm.ts'

/** A command or a fault. The weight says how often the operator chooses it. */
export type Deed = readonly [weight: number, act: (operator: Operator) => void]
export type Deeds = Readonly<Record<string, Deed>>
/** The operator waits for these commands, so only the story's own loop can issue them. */
export type LongDeeds = Readonly<Record<string, readonly [weight: number, act: LongAct]>>
type LongAct = (operator: Operator) => Promise<void> | void

export class Operator {
  readonly swarm: Swarm
  readonly random: SeededRandom
  readonly draw: Draw
  readonly shop: Shop
  /** The backups of the swarm. */
  readonly files: Saved[] = []
  /** Whether the operator has stopped, so that no later step of a deed may follow. */
  isDone = false
  /** The number of the last release. */
  releases = 0
  #deed = ''

  constructor(swarm: Swarm) {
    this.swarm = swarm
    this.random = swarm.newRandom()
    this.draw = drawBy(this.random)
    const shop = drawShop(this.draw, swarm.hasMirrors)
    this.shop = swarm.hasProduction ? { ...shop, settings: undefined } : shop
  }

  get view(): View {
    return this.swarm.group.view
  }

  do(name: string, act: Deed[1]): void {
    const outer = this.#begin(name)
    try {
      act(this)
    } catch (error) {
      this.#noteRefusal(error)
    }
    this.#deed = outer
  }

  /** The simulated time stands still while `act` awaits the API's code. */
  async perform(name: string, act: LongAct): Promise<void> {
    const outer = this.#begin(name)
    try {
      await act(this)
    } catch (error) {
      this.#noteRefusal(error)
    }
    this.#deed = outer
  }

  /**
   * Sends a request to the managers. `then` runs if they accept it. If they refuse it for a loss, the
   * operator may repeat it with the flag that they name.
   */
  send(
    body: WriteRequest['body'],
    then?: (reply: WriteReply) => void,
    acceptedLosses: readonly string[] = [],
  ): void {
    const deed = this.#deed
    const receive = (reply: WriteReply | SwarmError): void => {
      const isRefused = reply instanceof SwarmError
      this.swarm.trace(
        `$ ${deed} ${isRefused ? `is refused: ${reply.message}` : `is accepted ${reply.warnings}`}`,
      )
      if (isRefused) {
        const more = this.acceptLosses(reply.message, acceptedLosses)
        if (more) this.later(0, () => this.send(body, then, more), deed)
        return
      }
      if (reply.warnings.some((each) => each.endsWith('not from one moment')))
        this.swarm.told.mixedMs.push(this.swarm.schedule.nowMs)
      this.swarm.count(deed)
      const outer = this.#deed
      this.#deed = deed
      then?.(reply)
      this.swarm.claims.accept(acceptedLosses)
      this.#deed = outer
    }
    this.swarm.group.write(body, receive, { acceptedLosses })
  }

  /** Returns the volumes for the next try, if the message names new ones and the operator gives them up. */
  acceptLosses(message: string, accepted: readonly string[]): readonly string[] | undefined {
    const named = [...message.matchAll(/--accept-loss ([\w.-]*\w)/g)].flatMap(
      ([, name]) => name ?? [],
    )
    if (named.every((name) => accepted.includes(name)) || this.draw(true, false, false))
      return undefined
    this.swarm.trace(`$ --accept-loss ${named}`)
    this.swarm.count('accepted losses')
    return [...new Set([...accepted, ...named])]
  }

  /** Records a deed that needs no request to the managers. */
  note(details: string): void {
    this.swarm.trace(`$ ${this.#deed}: ${details}`)
    this.swarm.count(this.#deed)
  }

  later(ms: number, act: () => void, deed: string = this.#deed): void {
    this.swarm.schedule.after(ms, () => {
      if (!this.isDone) this.do(deed, act)
    })
  }

  /** Throws a SwarmError if there is nothing to choose from. */
  pick<T>(choices: Iterable<T>): T {
    const list = [...choices]
    if (list.length === 0) throw new SwarmError('not-found', 'there is no such object')
    return this.draw(...list)
  }

  pickName(): string {
    return this.pick(this.shop.names)
  }

  findVolume(name: string): SwarmVolume | undefined {
    return findNamed(this.view, name)
  }

  /** Picks a host, and most often the home of a volume. */
  pickHost(): Host {
    const any = this.pick(this.swarm.hosts)
    const home = this.swarm.findHost(this.findVolume(this.pickName())?.nodeId) ?? any
    return this.draw(any, home, home)
  }

  /** Returns the deed that was under way. */
  #begin(name: string): string {
    const outer = this.#deed
    this.#deed = name
    this.swarm.trace(`$ ${name}`)
    return outer
  }

  #noteRefusal(error: unknown): void {
    if (!(error instanceof SwarmError)) throw error
    this.swarm.trace(`$ ${this.#deed} is refused: ${error.message}`)
  }
}
