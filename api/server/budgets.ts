/**
 * Budgets counts what each caller holds on this node, so that one caller cannot use up what all
 * callers share (docs/limits.md). A dashboard session counts against the token that created it.
 * Callers without credentials share one budget per address.
 */

import { MIB } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type ApiCaller, NOBODY } from '../../manager/model/access/access.ts'

export type Resource = 'requests' | 'containerStreams' | 'connections' | 'bytes'
type Limit = { readonly max: number; readonly adminMax: number; readonly name: string }

/** The limits for requests and streams are well below those of the manager as a whole. */
export const BUDGETS: Readonly<Record<Resource, Limit>> = {
  requests: { max: 1_200, adminMax: 4_000, name: 'open requests and streams' },
  containerStreams: {
    max: 1_200,
    adminMax: Number.POSITIVE_INFINITY,
    name: 'connections to nodes',
  },
  connections: { max: 2_400, adminMax: 8_000, name: 'open connections' },
  bytes: { max: 128 * MIB, adminMax: 512 * MIB, name: 'bytes of unfinished requests and replies' },
}

/**
 * Takes an amount from one caller's budget, and returns the function that gives it back. Throws
 * SwarmError `resource-exhausted` if the budget has no room.
 */
export type Take = (resource: Resource, amount: number) => () => void

/** Administrators without a token differ by the name in their certificate. */
export function keyOfCaller({ tokenId, name }: ApiCaller): string {
  return `${tokenId}/${name}`
}

export class Budgets {
  readonly #held = new Map<string, number>()

  of(caller: ApiCaller, address: string | undefined): Take {
    const owner = caller === NOBODY ? address : keyOfCaller(caller)
    return (resource, amount) => {
      const { max, adminMax, name } = BUDGETS[resource]
      const limit = caller.isAdmin ? adminMax : max
      const key = `${resource} ${owner}`
      const held = this.#held.get(key) ?? 0
      // A caller who holds nothing gets any amount, so that the largest reply can still be read.
      if (held > 0 && held + amount > limit)
        throw new SwarmError(
          'resource-exhausted',
          `this caller has reached its limit of ${limit} ${name} on this node: close some and try again`,
        )
      this.#add(key, amount)
      let isHeld = true
      return () => {
        if (isHeld) this.#add(key, -amount)
        isHeld = false
      }
    }
  }

  #add(key: string, amount: number): void {
    const held = (this.#held.get(key) ?? 0) + amount
    if (held > 0) this.#held.set(key, held)
    else this.#held.delete(key)
  }
}
