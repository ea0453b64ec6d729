/** Chooses the name by which messages tell their swarm from others, and from a restored copy. */
import { isSwarmName, RESTORED_LABEL, SWARM_NAME_LABEL } from '../../../lib/docker/swarm-name.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { type ClusterSpec, emptyAnnotations } from '../../../proto/gen/specs.ts'
import type { View } from '../../store/view.ts'
import { nameOfNode } from '../node.ts'

export type SwarmIdentity = { readonly id: string; readonly name: string }

/** A swarm without a name is called after its oldest manager and the start of its ID. */
export function identifySwarm(view: View): SwarmIdentity {
  const [{ id = '', spec = undefined } = {}] = view.clusters.list()
  const labels = spec?.annotations?.labels
  const given = labels?.get(SWARM_NAME_LABEL) ?? ''
  const createdMs = ({ meta }: Node): number => meta?.createdMs ?? 0
  const [oldest] = [...view.nodes.by('manager', 'manager')].sort(
    (a, b) => createdMs(a) - createdMs(b) || (a.id < b.id ? -1 : 1),
  )
  const name = isSwarmName(given)
    ? given
    : `${oldest ? toWord(nameOfNode(oldest)) : 'swarm'}-${id.slice(0, 4)}`
  const host = labels?.get(RESTORED_LABEL)
  return { id, name: host === undefined ? name : `${name}, restored on ${toWord(host)}` }
}

/** Marks the swarm as restored on this host. Without a host, it removes the mark. */
export function withRestoredMark(spec: ClusterSpec, host: Node | undefined): ClusterSpec {
  const { annotations = emptyAnnotations } = spec
  const labels = new Map(annotations.labels)
  if (host !== undefined) labels.set(RESTORED_LABEL, toWord(nameOfNode(host)))
  else if (!labels.delete(RESTORED_LABEL)) return spec
  return { ...spec, annotations: { ...annotations, labels } }
}

/** A node chooses its own host name. */
function toWord(hostname: string): string {
  return /^[\w-]{1,40}/.exec(hostname)?.[0] ?? 'host'
}
