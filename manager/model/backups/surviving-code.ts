/**
 * Keeps the code of a restored swarm away from surviving data that other code has used
 * (docs/contributing/backup-sets.md). The nodes note the code in each copy, and list it.
 * `../volumes/doubt.ts` tells users, and `manager/volumes/backups/deployments.ts` ends the wait.
 */
import type { Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isSameProgram } from '../outdated-task.ts'
import { getNotedCode, getVolumeCode } from './code.ts'

/** Returns whether the volume's stack still has the code that a restore of the swarm gave it. */
export function requiresCode(view: View, volume: SwarmVolume): boolean {
  return volume.restoredCode !== '' && volume.restoredCode === getVolumeCode(view, volume)
}

/** Returns whether other code than the restored one has used the home's copy. */
export function hasOtherCode(view: View, volume: SwarmVolume): boolean {
  const { restoredCode } = volume
  return restoredCode !== '' && !['', restoredCode].includes(getNotedCode(view, volume))
}

/** Returns whether no task may run on the volume until a user decides. */
export function refusesCode(view: View, volume: SwarmVolume): boolean {
  return hasOtherCode(view, volume) && requiresCode(view, volume)
}

/** Returns whether a deployment has yet to replace the task, which must not use the data meanwhile. */
export function isOfRestoredCode(view: View, volume: SwarmVolume, task: Task): boolean {
  const service = hasOtherCode(view, volume) ? view.services.get(task.serviceId) : undefined
  return service !== undefined && !isSameProgram(task, service)
}
