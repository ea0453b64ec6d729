/**
 * Keeps services from newly publishing the ports that the swarm itself needs (docs/mirrors.md), or
 * that a rollback of another scope needs. A service that has such a port keeps it.
 */

import { refusal } from '../../../lib/errors.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'
import { type Change, listNewSpecs } from '../../store/change.ts'
import { portKey } from '../../store/claim-keys.ts'
import type { Handled } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { type ApiCaller, newDenial } from '../access/access.ts'
import { owns } from './owner.ts'
import { findSwarmPart, isConflicting, listAddedPorts } from './ports.ts'
import { CLAIMS } from './table.ts'

/** Each node has a socket and a chain for each, and the kernel loads 4,000 such chains in about 3 s. */
export const PORTS_MAX = 4_000

export function countPorts(spec: ServiceSpec | undefined): number {
  return spec?.endpoint?.ports.length ?? 0
}

/** A swarm that is above the limit may keep what it has. */
export function checkPortCount(view: View, changes: readonly Change[]): void {
  let added = 0
  for (const [id, spec] of listNewSpecs(changes))
    added += countPorts(spec) - countPorts(view.services.get(id)?.spec)
  if (added <= 0) return
  const total = [...view.services.list()].reduce((sum, { spec }) => sum + countPorts(spec), added)
  if (total > PORTS_MAX)
    throw refusal(
      `a swarm's services may publish at most ${PORTS_MAX} ports, not ${total}: use a smaller range, or run the service with network_mode: host`,
    )
}

/** Refuses a new port of another owner to a caller with limited rights. */
export function checkPorts(
  view: View,
  caller: ApiCaller,
  was: ServiceSpec | undefined,
  is: ServiceSpec,
): void {
  const listClaims = CLAIMS.ports(view)
  for (const port of listAddedPorts(was, is)) {
    const claims = listClaims(port)
    const deny = (who: string): Error =>
      newDenial(caller, `may not publish port ${portKey(port)}, which ${who}: choose another`)
    for (const claim of claims) if (claim.kind === 'swarm') throw deny(`${claim.part} need`)
    // An administrator has given the port to both, if the caller has a claim too.
    if (claims.some((claim) => owns(caller, claim))) continue
    if (claims.some((claim) => claim.kind === 'former' && isConflicting(port, claim.port)))
      throw deny('a rollback of a service outside its scope needs')
  }
}

/** Refuses a new use of the mirrors' ports. Each node refuses the ports of its own listeners. */
export function withMirrorPorts(view: View, handled: Handled): Handled {
  const { first, last } = MIRROR_PORTS
  for (const [id, spec] of listNewSpecs(handled.changes)) {
    const port = listAddedPorts(view.services.get(id)?.spec, spec).find(
      (each) => findSwarmPart(view, each) === 'mirrors',
    )
    if (port !== undefined)
      throw refusal(
        `service ${spec?.annotations?.name} publishes port ${portKey(port)}, which mirrors of volumes need: choose a port outside ${first} to ${last}`,
      )
  }
  return handled
}
