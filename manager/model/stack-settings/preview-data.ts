/**
 * Reads the previews that have copies of another stack's data (docs/rehearse.md), and says who may
 * reach those copies. `preview-copies.ts` chooses them, and `manager/previews/data.ts` makes them.
 */
import { CLEANING_LABEL } from '../../../lib/docker/labels.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { TaskSpec } from '../../../proto/gen/specs.ts'
import type { PreviewData } from '../../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { findDataOfName, findMark, getCopies, toGrants } from './copy-marks.ts'
import { findPreview } from './previews.ts'

export function findPreviewData(view: View, stack: string | undefined): PreviewData | undefined {
  return findPreview(view, stack)?.data
}

/** Returns whether the copies are still being made or cleaned. */
export function isDataUnderWay(data: PreviewData | undefined): boolean {
  return data !== undefined && data.state !== 'ready' && data.state !== 'failed'
}

/** Returns whether only the cleaning job may read the volume. */
export function isSealed({ previewCopy }: SwarmVolume): boolean {
  return previewCopy !== undefined && !previewCopy.isReleased
}

export function isCleaning({ spec }: Pick<Service, 'spec'>): boolean {
  return spec?.annotations?.labels.has(CLEANING_LABEL) === true
}

/** Returns why nothing but the service `serviceId` may use the volume of this name now. */
export function describeSeal(view: View, name: string, serviceId?: string): string | undefined {
  const data = findDataOfName(view, name)
  if (data === undefined || data.state === 'ready' || data.jobServiceId === serviceId)
    return undefined
  if (data.state === 'failed')
    return `volume ${name} has not got its data from stack ${data.source}`
  return data.state === 'copying' || data.job === ''
    ? `volume ${name} is being copied from stack ${data.source}`
    : `volume ${name} is being cleaned`
}

/** Returns why the task must wait for the copies of a preview. */
export function findSealWait(view: View, task: Task): string | undefined {
  return listVolumeMounts(task)
    .map(({ name }) => describeSeal(view, name, task.serviceId))
    .find(Boolean)
}

/** Returns whether the wait that `findSealWait` names will end by itself. */
export function isSealAtWork(view: View, task: Task): boolean {
  const sealed = listVolumeMounts(task).find(({ name }) => describeSeal(view, name, task.serviceId))
  return sealed !== undefined && findDataOfName(view, sealed.name)?.state !== 'failed'
}

/** Returns the grant that the volume of this name needs. A copy needs it after its preview too. */
export function listCopyGrants(view: View, name: string): readonly string[] {
  const mark = findMark(view, name)
  return toGrants(mark ? [mark] : [])
}

/** Returns the grants for the copies that a task mounts, or reaches through the network of their stack. */
export function listDataGrants(view: View, task: TaskSpec): readonly string[] {
  return toGrants(getCopies(view).ofTask(task))
}
