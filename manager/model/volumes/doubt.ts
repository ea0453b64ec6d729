/** Says why no task starts on a volume whose newest copy is not certain, and how a user decides. */
import type { KeptCopy, SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { listAdoptableCopies } from './copies.ts'
import { findFirstCopy } from './first-copy.ts'
import { isHomeLost, nameOfNodeId } from './homes.ts'

export type Doubt = { readonly message: string; readonly advice: string }

export function describeDoubt(view: View, volume: SwarmVolume): Doubt | undefined {
  const { name, nodeId, search, hindrance, needsRestore } = volume
  const [awaitedId] = search?.nodeIds ?? []
  if (awaitedId !== undefined) {
    const node = nameOfNodeId(view, awaitedId)
    return {
      message: `volume ${name} waits for the survivor ${node}, which may have newer data`,
      advice: `connect that node to the restored swarm, or give it up with 'tsswarm node rm --force ${node}'`,
    }
  }
  if (search !== undefined)
    return {
      message: `volume ${name} waits for its newest copy${hindrance && `; ${hindrance}`}`,
      advice: `see its copies with 'tsswarm volume status ${name}'`,
    }
  const copy = listAdoptableCopies(view, volume).at(-1)
  if (copy === undefined) return undefined
  const node = nameOfNodeId(view, copy.nodeId)
  const adopt = `switch to it with ${formatAdoption(view, volume, copy)}`
  if (copy.isNewer && isHomeLost(view, volume))
    return {
      message: `the home of volume ${name} is lost, but ${node} has its data`,
      advice: adopt,
    }
  if (nodeId !== '')
    return copy.isNewer
      ? {
          message: `${node} has a newer copy of volume ${name} than its home, so no task starts`,
          advice: `${adopt}, or stay with the present data with 'tsswarm volume adopt ${name} ${nameOfNodeId(view, nodeId)}'`,
        }
      : undefined
  if (needsRestore || volume.users.length === 0 || findFirstCopy(view, volume)) return undefined
  return {
    message: `volume ${name} would begin empty, but ${node} has a copy of an earlier volume with this name`,
    advice: `${adopt}, or begin without data with 'tsswarm volume adopt ${name} NODE --empty'`,
  }
}

export function formatAdoption(
  view: View,
  { name }: SwarmVolume,
  { nodeId, epoch }: Pick<KeptCopy, 'nodeId' | 'epoch'>,
): string {
  return `'tsswarm volume adopt ${name} ${nameOfNodeId(view, nodeId)} --copy ${epoch}'`
}
