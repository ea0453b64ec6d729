/**
 * Finds the problems of volumes. `manager/model/volumes/problems.ts` judges each volume, and this
 * file adds what concerns the whole swarm.
 */

import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { describeRewinding, isRewinding } from '../model/checkpoints/rewinding.ts'
import { listStackServices } from '../model/stacks.ts'
import { isClosed, isShuttingDown } from '../model/volumes/homes.ts'
import { UNDER_WAY } from '../model/volumes/placement.ts'
import {
  findExternalProblem,
  listVolumeTopics,
  type VolumeProblem,
} from '../model/volumes/problems.ts'
import { keepsQuorumWithout } from '../model/volumes/promotion.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import {
  keyOfNode,
  type Problem,
  type Subject,
  splitMessage,
  subjectOfService,
  WARNING_DELAY_MS,
} from './problem.ts'
import { listLosingPreviews } from './stack-settings.ts'

/** Why a volume keeps the tasks of a service from running, and the key of that problem if it is one. */
export type VolumeWait = { readonly text: string; readonly key: string | undefined }

export type VolumeProblems = {
  readonly problems: readonly Problem[]
  /** The keys are the IDs of services. */
  readonly waits: ReadonlyMap<string, VolumeWait>
}

/** The managers begin a failover or choose another standby within this time. */
const DELAY_MS = 5_000

export function checkVolumes({ view, wallMs, suspects }: Facts): VolumeProblems {
  const volumes = [...view.volumes.list()]
    .filter(({ isForgotten }) => !isForgotten)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
  // Several volumes can have the same message, which is then one problem.
  const problems = new Map<string, Problem>()
  const add = (key: string, subject: Subject, found: VolumeProblem, more = {}): string => {
    const { severity, message, advice: fix } = found
    const delayMs = severity === 'warning' ? WARNING_DELAY_MS : DELAY_MS
    const problem = { key, severity, subject, ...splitMessage(message), fix, delayMs, ...more }
    if (!problems.has(message)) problems.set(message, { ...problem, check: 'volumes' })
    return problems.get(message)?.key ?? key
  }
  const waits = new Map<string, VolumeWait>()
  for (const volume of volumes) {
    const { id, name, labels, operation, nodeId } = volume
    let key: string | undefined
    for (const [topic, found] of isolate('volumes', name, () => [
      ...listVolumeTopics(view, volume, wallMs),
    ]) ?? [])
      for (const [at, each] of found.entries()) {
        const more = describeTopic(view, volume, topic)
        const own = add(
          `volume ${id} ${topic} ${at}`,
          { kind: 'volume', id, name, labels },
          each,
          more,
        )
        if (each.stopsTasks) key ??= own
      }
    const isBusy = operation !== undefined && (isClosed(volume) || nodeId === '')
    const idle = isRewinding(volume) ? describeRewinding(volume) : `it waits for volume ${name}`
    const text = isBusy ? `volume ${name} is ${UNDER_WAY[operation.kind]}` : idle
    if (isBusy || isRewinding(volume) || key !== undefined)
      for (const { serviceId } of volume.users) waits.set(serviceId, { text, key })
    const { stack } = volume.checkpoints?.rewind ?? {}
    for (const service of stack ? listStackServices(view, stack) : [])
      waits.set(service.id, { text, key })
  }
  // The managers store no volume for a service that keeps a copy on each node.
  for (const service of suspects)
    for (const task of view.tasks.by('service', service.id)) {
      const found = findExternalProblem(task)
      if (found === undefined) continue
      const key = add(`external ${service.id}`, subjectOfService(service), found)
      waits.set(service.id, { text: 'it waits for an external volume', key })
    }
  return { problems: [...problems.values()], waits }
}

function describeTopic(
  view: View,
  volume: SwarmVolume,
  topic: string,
): Pick<Problem, 'follows' | 'isResult' | 'delayMs'> {
  const { name, nodeId, standbys, mirror } = volume
  if (topic === 'failed-backup') return { isResult: true }
  if (topic === 'standbys') return { follows: standbys.map((each) => keyOfNode(each.nodeId)) }
  if (topic === 'mirror' && mirror) {
    // A node that shuts down leaves its mirrors before it is a problem itself.
    const delay = isShuttingDown(view, mirror.nodeId) && { delayMs: WARNING_DELAY_MS }
    return { follows: [keyOfNode(mirror.nodeId)], ...delay }
  }
  if (topic === 'takeover' || topic === 'failover') {
    const managers = keepsQuorumWithout(view, nodeId) ? [] : view.nodes.by('manager', 'manager')
    const ids = [...standbys.map((each) => each.nodeId), ...[...managers].map(({ id }) => id)]
    return { follows: ids.map(keyOfNode) }
  }
  if (topic === 'home') return { follows: [keyOfNode(nodeId), ...listLosingPreviews(view, name)] }
  const isOfHome = ['hindrance', 'paused', 'automatic', 'overdue-backup'].includes(topic)
  return isOfHome ? { follows: [keyOfNode(nodeId)] } : {}
}
