/** Says whether its networks keep a task from reaching the outside (docs/overlay.md). */
import { CLOSED_LABEL } from '../../lib/docker/labels.ts'
import type { Network } from '../../proto/gen/objects.ts'

type Specified = Pick<Network, 'spec'> | undefined

/** Returns whether this is an internal network of a preview with data. */
export function isClosedNetwork(network: Specified): boolean {
  const { internal = false, annotations } = network?.spec ?? {}
  return internal && annotations?.labels.has(CLOSED_LABEL) === true
}

/** A route or a published port gives a task a way out, unless one of its networks is closed. */
export function areAllInternal(networks: readonly Specified[]): boolean {
  const isClosed = networks.some(isClosedNetwork)
  return networks.every((each) => each?.spec?.internal || (isClosed && each?.spec?.ingress))
}
