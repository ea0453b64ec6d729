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

export class Operator {
  readonly swarm: Swarm
  readonly random: SeededRandom
  readonly draw: Draw
  readonly shop: Shop
  /** The backups of the swarm. */
  readonly files: Saved[] = []
  /** Whether the operator has stopped, so that no later step of a deed may follow. */
  isDone = false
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
    this.#deed = name
    this.swarm.trace(`$ ${name}`)
    try {
      act(this)
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      this.swarm.trace(`$ ${name} is refused: ${error.message}`)
    }
  }

  /** Sends a request to the managers. `then` runs if they accept it. */
  send(body: WriteRequest['body'], then?: (reply: WriteReply) => void): void {
    const deed = this.#deed
    this.swarm.group.write(body, (reply) => {
      const isRefused = reply instanceof SwarmError
      this.swarm.trace(
        `$ ${deed} ${isRefused ? `is refused: ${reply.message}` : `is accepted ${reply.warnings}`}`,
      )
      if (isRefused) return
      if (reply.warnings.some((each) => each.endsWith('not from one moment')))
        this.swarm.told.mixedMs.push(this.swarm.schedule.nowMs)
      this.swarm.count(deed)
      then?.(reply)
    })
  }

  /** Records a deed that needs no request to the managers. */
  note(details: string): void {
    this.swarm.trace(`$ ${this.#deed}: ${details}`)
    this.swarm.count(this.#deed)
  }

  later(ms: number, act: () => void): void {
    const deed = this.#deed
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
}
