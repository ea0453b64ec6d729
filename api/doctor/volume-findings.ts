/**
 * Checks the volumes of the swarm for `tsswarm doctor`. `manager/model/volumes/problems.ts` judges
 * each volume, and this file adds what concerns the whole swarm.
 */
import { isClosed, waitsForHome } from '../../manager/model/volumes/homes.ts'
import { UNDER_WAY } from '../../manager/model/volumes/placement.ts'
import {
  findExternalProblem,
  listVolumeProblems,
  type VolumeProblem,
} from '../../manager/model/volumes/problems.ts'
import type { View } from '../../manager/store/view.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Finding } from './findings.ts'

export type VolumeFindings = {
  /** Empty if no volume has a home and nothing is wrong. */
  readonly findings: readonly Finding[]
  /** Why a volume keeps the tasks of a service from running, by the service's ID. */
  readonly waits: ReadonlyMap<string, string>
}

export function checkVolumes(view: View, wallMs: number): VolumeFindings {
  const volumes = [...view.volumes.list()]
    .filter(({ isForgotten }) => !isForgotten)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const problems: VolumeProblem[] = []
  const waits = new Map<string, string>()
  for (const volume of volumes) {
    const found = listVolumeProblems(view, volume, wallMs)
    problems.push(...found)
    const wait = findWait(volume, found)
    if (wait !== undefined) for (const { serviceId } of volume.users) waits.set(serviceId, wait)
  }
  // The managers store no volume for a service that keeps a copy on each node.
  for (const task of view.tasks.list()) {
    const problem = findExternalProblem(task)
    if (problem === undefined) continue
    problems.push(problem)
    waits.set(task.serviceId, 'it waits for an external volume')
  }
  const findings = [...new Map(problems.map((each) => [each.message, each])).values()]
    .toSorted((a, b) => Number(b.severity === 'problem') - Number(a.severity === 'problem'))
    .map(({ severity, message, advice }) => newFinding(severity, message, advice))
    .concat(recommendWaiting(view, volumes))
  if (findings.length === 0 && volumes.some(({ nodeId }) => nodeId !== ''))
    findings.push(newFinding('ok', 'all volumes are at their homes', ''))
  return { findings, waits }
}

function findWait(volume: SwarmVolume, problems: readonly VolumeProblem[]): string | undefined {
  const { name, operation, nodeId } = volume
  if (operation !== undefined && (isClosed(volume) || nodeId === ''))
    return `volume ${name} is ${UNDER_WAY[operation.kind]}`
  return problems.some(({ stopsTasks }) => stopsTasks) ? `it waits for volume ${name}` : undefined
}

/** An operator who has turned waiting off has made a choice, and is not asked again. */
function recommendWaiting(view: View, volumes: readonly SwarmVolume[]): readonly Finding[] {
  const [cluster] = view.clusters.list()
  const exposed = volumes.filter(
    (volume) => volume.nodeId !== '' && volume.users.length > 0 && !waitsForHome(view, volume),
  )
  const [first, ...others] = exposed
  if (cluster?.spec?.waitsForVolumes !== undefined || first === undefined) return []
  const more = others.length === 0 ? '' : ` and ${others.length} more`
  return [
    newFinding(
      'warning',
      `if a node is lost, this upgraded swarm starts its tasks on other nodes without their data (volume ${first.name}${more})`,
      "make them wait for their data: 'tsswarm swarm update --wait-for-volumes'",
    ),
  ]
}

function newFinding(result: Finding['result'], message: string, advice: string): Finding {
  return { check: 'volumes', result, message, advice }
}
