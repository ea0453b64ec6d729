/** Decides whether nodes can leave a swarm without the loss of its quorum or of a volume's data. */
import { type Json, textAt } from '../../lib/json/json.ts'
import type { PlaceJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Problem } from './checks.ts'

/** Returns a problem if the remaining managers could not run the swarm. No flag overrules it. */
export function judgeQuorum(leaving: readonly Json[], nodes: readonly Json[]): readonly Problem[] {
  const isManager = (node: Json): boolean => textAt(node, 'Spec', 'Role') === 'manager'
  const host = leaving.filter(isManager).map(nameOfNode).join(', ')
  if (host === '') return []
  const staying = nodes.filter((node) => isManager(node) && !leaving.includes(node))
  if (staying.length === 0)
    return [
      {
        host,
        cause: 'the swarm would have no manager',
        fix: "add one with 'tsswarm machine add --manager HOST'. To end the swarm, run 'tsswarm leave --force' on its last manager",
      },
    ]
  const lost = staying.filter(
    (node) => textAt(node, 'ManagerStatus', 'Reachability') !== 'reachable',
  )
  if (lost.length < staying.length / 2) return []
  return [
    {
      host,
      cause: `the swarm would lose its quorum, because only ${staying.length - lost.length} of the other ${staying.length} managers can be reached`,
      fix: `first repair or remove ${lost.map(nameOfNode).join(', ')}`,
    },
  ]
}

/** Returns a problem for each volume whose data would stay behind on a leaving node. */
export function judgeVolumes(
  leaving: readonly Json[],
  volumes: readonly VolumeStatus[],
): readonly Problem[] {
  const ids = new Set(leaving.map((node) => textAt(node, 'ID')))
  const isLeaving = (place: PlaceJson): boolean => ids.has(place.NodeID)
  return volumes.flatMap((volume) => {
    const name = volume.Name
    const orAccept = `or add --accept-loss ${name} to remove the machine anyway`
    const state = volume.State
    const home = volume.Home
    if (state === 'per-node')
      return volume.Nodes.filter(isLeaving).map((place) => ({
        host: place.Node,
        cause: `it has its own volume ${name}, of which no other node has a copy`,
        fix:
          place.NodeState === 'ready'
            ? `save the data and run 'tsswarm --node ${place.Node} volume rm ${name}', ${orAccept}`
            : `start the host to save the data, ${orAccept}`,
      }))
    if (home && isLeaving(home))
      return {
        host: home.Node,
        cause: `it is the home of the volume ${name}`,
        fix:
          state === 'home-down'
            ? `see 'tsswarm volume status ${name}' for the ways to recover it, ${orAccept}`
            : `run 'tsswarm volume move ${name} NODE', ${orAccept}`,
      }
    const standbys = volume.Standbys.filter((each) => each.TakenAt !== undefined)
    if (!state.startsWith('home-') || !standbys.every(isLeaving)) return []
    return standbys.map((place) => ({
      host: place.Node,
      cause: `it has the last standby of the volume ${name}, whose home is lost`,
      fix: `run 'tsswarm volume promote ${name}' and move the volume, ${orAccept}`,
    }))
  })
}

export function nameOfNode(node: Json): string {
  return textAt(node, 'Description', 'Hostname') || textAt(node, 'ID')
}
