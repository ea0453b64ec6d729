/** Says in words which points a volume gets, and what is wrong with them. */
import { MINUTE_MS } from '../../../lib/clock.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { CHECKPOINT_EVERY_MS, getSetKey } from '../../../rules/data/checkpoints.ts'
import type { View } from '../../store/view.ts'
import { isProduction } from '../production.ts'
import { isPreviewVolume } from '../stack-settings/previews.ts'
import { listStackServices } from '../stacks.ts'
import { listUserServices, nameOfNodeId } from '../volumes/homes.ts'
import { formatReach } from '../volumes/outlook.ts'
import { isStated, isWithheld } from '../volumes/stated-settings.ts'
import { listPoints } from './points.ts'
import { describeLack, isRefused } from './refusal.ts'
import { describeRewinding } from './rewinding.ts'
import { getMethod, keepsCheckpoints, stateOf, stopsForPoints, wantsCheckpoints } from './sets.ts'

export type CheckpointProblem = {
  readonly severity: 'problem' | 'warning'
  readonly message: string
  readonly advice: string
  readonly stopsTasks: boolean
}

/** One failed checkpoint is normal, for example during a move. */
const LATE_MS = 2 * CHECKPOINT_EVERY_MS + MINUTE_MS

/** Returns the age of the volume's oldest checkpoint. */
export function findReachMs(view: View, volume: SwarmVolume, wallMs: number): number | undefined {
  const oldest = listPoints(view, volume).find(({ backupId }) => backupId === '')
  return oldest && Math.max(0, wallMs - oldest.wallMs)
}

/** Returns a predicate for the volume's name, such as `gets a checkpoint every 5 minutes`. */
export function describePoints(view: View, volume: SwarmVolume, wallMs: number): string {
  const method = getMethod(view, volume)
  if (method === 'checkpoint') {
    const reachMs = findReachMs(view, volume, wallMs)
    const reach =
      reachMs === undefined ? 'has none yet' : `the oldest is from ${formatReach(reachMs)} ago`
    return `gets a checkpoint every 5 minutes and before each deployment, and ${reach}`
  }
  const lack = `gets no checkpoints, because ${findLack(view, volume)}`
  if (stopsForPoints(view, volume))
    return `${lack}; its tasks stop for a backup before each deployment, and at most hourly before scheduled jobs`
  if (method === 'backup') return `${lack}; a backup before each deployment takes their place`
  return `${lack}; ${volume.settings?.backup ? 'only its backups go back' : 'it has no backups either'}`
}

export function listCheckpointProblems(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): readonly CheckpointProblem[] {
  return [...listLosses(volume), ...listObstacles(view, volume, wallMs)]
}

function listLosses(volume: SwarmVolume): readonly CheckpointProblem[] {
  const { name } = volume
  const points = stateOf(volume).lost.map(({ id, cause }) =>
    cause === 'rewind' ? `${id} that undoes a going back` : `${id} from before a ${cause}`,
  )
  if (points.length === 0) return []
  return [
    {
      severity: 'problem',
      message: `volume ${name} has lost the checkpoint ${points.join(', and ')}: no node has that data any more`,
      advice: `make room on its nodes if their disks are full, see what is left with 'tsswarm volume timeline ${name}', and run 'tsswarm volume checkpoint ${name}' to end this report`,
      stopsTasks: false,
    },
  ]
}

function listObstacles(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): readonly CheckpointProblem[] {
  const { name, users, meta } = volume
  const { rewind, error, failures, points } = stateOf(volume)
  if (rewind?.obstacle)
    return [
      {
        severity: 'problem',
        message: `${describeRewinding(volume)}, but cannot finish: ${rewind.obstacle}`,
        advice: `it goes on once the cause is gone; to give it up, run 'tsswarm volume cancel ${name}'`,
        stopsTasks: true,
      },
    ]
  const [refused] = listRefusedServices(view, volume)
  if (refused !== undefined)
    return [
      {
        severity: 'problem',
        message: `the new tasks of service ${nameOf(refused)} do not start, because ${describeLack(volume, stateOf(volume).refusal)}`,
        advice: `remove the cause and repeat the change, or repeat it with --accept-loss ${name}`,
        stopsTasks: false,
      },
    ]
  if (users.length === 0 || !wantsCheckpoints(view, volume)) return []
  const warn = (message: string): CheckpointProblem => ({
    severity: 'warning',
    message,
    advice: `remove the cause, and run 'tsswarm volume checkpoint ${name}'`,
    stopsTasks: false,
  })
  const newest = points.findLast(({ nodeIds }) => nodeIds.length > 0)
  if (error !== '' && wallMs > (newest?.wallMs ?? meta?.createdMs ?? 0) + LATE_MS)
    return [warn(`volume ${name} gets no new checkpoints: ${error}`)]
  const failure = failures.find(({ nodeId }) => nodeId === volume.mirror?.nodeId)
  const recent = points.filter(({ nodeIds }) => nodeIds.length > 0).slice(-2)
  return failure && recent.every(({ nodeIds }) => nodeIds.length < 2)
    ? [warn(`the newest checkpoints of volume ${name} are only on its home: ${failure.error}`)]
    : []
}

function listRefusedServices(view: View, volume: SwarmVolume): readonly Service[] {
  if (stateOf(volume).refusal === '') return []
  const services = [
    ...listUserServices(view, [volume]),
    ...listStackServices(view, getSetKey(volume)),
  ]
  return services.filter((service) => isRefused(view, service))
}

function findLack(view: View, volume: SwarmVolume): string {
  const { name, nodeId, settings, hasBlockFile } = volume
  if (!isProduction(view)) return 'the production settings are off'
  if (isPreviewVolume(view, name)) return 'it belongs to a preview'
  if (hasBlockFile && isWithheld(volume, 'checkpoints') && !isStated(volume, 'checkpoints'))
    return `it had none before the upgrade ('tsswarm volume update ${name} --checkpoints' adds them)`
  if (!hasBlockFile) return 'it has no mirror'
  if (settings?.checkpoints === false) return 'they are turned off'
  if (!keepsCheckpoints(view, nodeId))
    return `${nameOfNodeId(view, nodeId)} has neither x64 nor arm64`
  return `the last one has failed (${stateOf(volume).error})`
}
