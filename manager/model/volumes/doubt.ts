/** Says why no task starts on a volume whose data is in doubt, and how a user decides. */

import type { Node, NodeCopy } from '../../../proto/gen/objects.ts'
import type { KeptCopy, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import type { View } from '../../store/view.ts'
import { findVolumeStack } from '../backups/code.ts'
import { refusesCode } from '../backups/surviving-code.ts'
import { nameOfNode } from '../node.ts'
import { isInDoubt, listAdoptableCopies } from './copies.ts'
import { findFirstCopy } from './first-copy.ts'
import { isHomeLost, nameOfNodeId } from './homes.ts'

export type Doubt = { readonly message: string; readonly advice: string }

/** A task can ask for a volume that has no user, because its service was just removed or changed. */
export function describeDoubt(
  view: View,
  volume: SwarmVolume,
  isAskedFor: boolean = volume.users.length > 0,
): Doubt | undefined {
  const { name, nodeId, search, hindrance, needsRestore } = volume
  const needsHome = nodeId === '' && !needsRestore && isAskedFor
  const awaited = search !== undefined || needsHome ? findAwaitedNode(view) : undefined
  if (awaited !== undefined)
    return {
      message: `volume ${name} waits for the survivor ${nameOfNode(awaited)}, which may have newer data`,
      advice: `connect that node to the restored swarm, or give it up with 'tsswarm node rm --force ${nameOfNode(awaited)}'`,
    }
  if (search !== undefined)
    return {
      message: `volume ${name} waits for its newest copy`,
      advice: hindrance || 'the managers wait a moment for further nodes',
    }
  if (needsHome) return describeEarlierData(view, volume)
  return (
    describeNewerCopy(view, volume) ?? (isAskedFor ? describeOtherCode(view, volume) : undefined)
  )
}

/** Says that the data has survived a restore of the swarm, and does not belong to the restored code. */
export function describeOtherCode(view: View, volume: SwarmVolume): Doubt | undefined {
  if (!refusesCode(view, volume) || isInDoubt(volume) || isHomeLost(view, volume)) return undefined
  const { name, nodeId } = volume
  return {
    message: `volume ${name} was last used by another version of stack ${findVolumeStack(volume)} than the restored one, so no task runs on it`,
    advice: `deploy the version that wrote the data, or let the restored one use it with 'tsswarm volume adopt ${name} ${referToNode(view, nodeId)}'`,
  }
}

/** Returns a survivor of a restore that has not listed its copies yet. */
export function findAwaitedNode(view: View): Node | undefined {
  return [...view.nodes.list()].find(({ status }) => hasReason(status, 'awaited'))
}

function describeNewerCopy(view: View, volume: SwarmVolume): Doubt | undefined {
  const { name, nodeId } = volume
  const copy = listAdoptableCopies(view, volume).at(-1)
  if (!copy?.isNewer) return undefined
  const node = nameOfNodeId(view, copy.nodeId)
  const adopt = `switch to it with ${formatAdoption(view, volume, copy)}`
  if (nodeId === '' || isHomeLost(view, volume))
    return {
      message: `the home of volume ${name} is lost, but ${node} has its data`,
      advice: adopt,
    }
  return {
    message: `${node} has a newer copy of volume ${name} than its home, so no task starts`,
    advice: `${adopt}, or stay with the present data with 'tsswarm volume adopt ${name} ${nameOfNodeId(view, nodeId)}'`,
  }
}

/** The nodes may have data with this name that the managers have forgotten, or lost in a restore. */
function describeEarlierData(view: View, volume: SwarmVolume): Doubt | undefined {
  const { id, name } = volume
  const first = findFirstCopy(view, volume)
  const listEarlier = (node: Node | undefined): readonly NodeCopy[] =>
    (node?.description?.volumeSupport?.copies ?? []).filter(
      (copy) => copy.name === name && copy.volumeId !== id,
    )
  if (first?.mode === 'existing') return undefined
  const advice = `compare them with 'tsswarm volume look ${name} NODE', and choose with 'tsswarm volume adopt ${name} NODE'`
  if (first?.rivalId !== undefined)
    return {
      message: `${nameOfNodeId(view, first.nodeId)} and ${nameOfNodeId(view, first.rivalId)} both have files of volume ${name}, and either may be newer`,
      advice,
    }
  const live = listEarlier(view.nodes.get(first?.nodeId ?? '')).find(({ kind }) => kind === 'live')
  // A folder without a mark may be an empty one from `volume create`.
  if (first === undefined || live === undefined) {
    const copy = listAdoptableCopies(view, volume).at(-1)
    return (
      copy && {
        message: `volume ${name} would begin ${first ? `with the files on ${nameOfNodeId(view, first.nodeId)}` : 'empty'}, but ${nameOfNodeId(view, copy.nodeId)} has a copy of an earlier volume with this name`,
        advice: `switch to it with ${formatAdoption(view, volume, copy)}, or begin without data with 'tsswarm volume adopt ${name} NODE --empty'`,
      }
    )
  }
  // The epochs of two volumes cannot be compared, and a switch keeps its new copy aside at first.
  const mayBeNewer = ({ volumeId, epoch }: NodeCopy): boolean =>
    volumeId !== live.volumeId || epoch > live.epoch
  const rival = [...view.nodes.list()].find((node) => listEarlier(node).some(mayBeNewer))
  return (
    rival && {
      message: `${nameOfNodeId(view, first.nodeId)} has data of an earlier volume ${name}, but a copy on ${nameOfNode(rival)} may be newer`,
      advice,
    }
  )
}

export function formatAdoption(
  view: View,
  { name }: SwarmVolume,
  { nodeId, epoch }: Pick<KeptCopy, 'nodeId' | 'epoch'>,
): string {
  return `'tsswarm volume adopt ${name} ${referToNode(view, nodeId)} --copy ${epoch}'`
}

/** A host that has joined again shares its name with its former node, so a command needs the id. */
export function referToNode(view: View, nodeId: string): string {
  const name = nameOfNodeId(view, nodeId)
  return [...view.nodes.by('hostname', name)].length > 1 ? nodeId : name
}
