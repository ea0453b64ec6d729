/** Derives the ports that the swarm itself needs on its nodes, for the table of claims (`table.ts`). */
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'
import { CONTROL_PORT, DATA_PATH_PORT, RAFT_PORT } from '../../../rules/swarm-ports.ts'
import type { View } from '../../store/view.ts'

export type PortOwner = 'mirrors' | 'managers' | 'agents' | 'overlay networks'
/** The keys are such as `7950/tcp`. */
export type PortClaims = ReadonlyMap<string, PortOwner>

export function newPortClaims(view: View): PortClaims {
  const claims = new Map<string, PortOwner>()
  for (let port: number = MIRROR_PORTS.first; port <= MIRROR_PORTS.last; port++)
    claims.set(`${port}/tcp`, 'mirrors')
  const managerPorts = [CONTROL_PORT, RAFT_PORT]
  for (const { member, description } of view.nodes.list()) {
    if (description?.imagePort) claims.set(`${description.imagePort}/tcp`, 'agents')
    for (const { port } of description?.pathKeys ?? [])
      if (port > 0) claims.set(`${port}/udp`, 'overlay networks')
    for (const address of member ? [member.addr, member.raftAddr] : [])
      managerPorts.push(Number(address.slice(address.lastIndexOf(':') + 1)))
  }
  for (const port of managerPorts) if (port > 0) claims.set(`${port}/tcp`, 'managers')
  const [cluster] = view.clusters.list()
  return claims.set(`${cluster?.dataPathPort || DATA_PATH_PORT}/udp`, 'overlay networks')
}

/** Returns the ports that `is` publishes and `was` does not, as keys of the table. */
export function listAddedPorts(
  was: ServiceSpec | undefined,
  is: ServiceSpec | undefined,
): readonly string[] {
  if (was?.endpoint === is?.endpoint) return []
  const kept = new Set(was?.endpoint?.ports.map(formatPort))
  return (is?.endpoint?.ports ?? []).map(formatPort).filter((port) => !kept.has(port))
}

function formatPort({ publishedPort, protocol }: PortConfig): string {
  return `${publishedPort}/${protocol}`
}
