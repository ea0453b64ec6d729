/**
 * Keeps services from newly publishing the ports that the swarm itself needs (docs/mirrors.md), or
 * that a rollback of another scope needs. A service that has such a port keeps it.
 */

import { refusal } from '../../../lib/errors.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'
import { portKey } from '../../store/claim-keys.ts'
import type { Handled } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { type ApiCaller, newDenial } from '../access/access.ts'
import { hasSafeguards } from '../production.ts'
import { owns } from './owner.ts'
import { findSwarmPart, isConflicting, listAddedPorts } from './ports.ts'
import { CLAIMS } from './table.ts'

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

/**
 * Refuses a new use of the mirrors' ports if the swarm has safeguards, and otherwise adds a warning.
 * Each node refuses the ports of its own listeners.
 */
export function withMirrorPorts(view: View, handled: Handled): Handled {
  const { first, last } = MIRROR_PORTS
  // A deployment can change a service twice, and only the result counts.
  const specs = new Map<string, ServiceSpec | undefined>()
  for (const change of handled.changes)
    if (change.table === 'services' && change.kind !== 'remove')
      specs.set(change.object.id, change.object.spec)
  const added = [...specs].flatMap(([id, spec]) => {
    const port = listAddedPorts(view.services.get(id)?.spec, spec).find(
      (each) => findSwarmPart(view, each) === 'mirrors',
    )
    return port === undefined
      ? []
      : `service ${spec?.annotations?.name} publishes port ${portKey(port)}, which mirrors of volumes need: choose a port outside ${first} to ${last}`
  })
  if (added[0] === undefined) return handled
  if (hasSafeguards(view)) throw refusal(added[0])
  const warnings = [...(handled.reply.warnings ?? []), ...added]
  return { ...handled, reply: { ...handled.reply, warnings } }
}
