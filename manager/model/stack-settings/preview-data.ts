/**
 * Reads the previews that have copies of another stack's data (docs/rehearse.md), and says who may
 * reach those copies. `preview-copies.ts` chooses them, and `manager/previews/data.ts` makes them.
 */
import { CLEANING_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { TaskSpec } from '../../../proto/gen/specs.ts'
import type { PreviewData } from '../../../proto/gen/stack-settings.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts, mayExpandTo } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { findVolume } from '../volumes/homes.ts'
import { findPreview, listPrefixes, listPreviews } from './previews.ts'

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

/** Returns the data that the volume of this name is a copy of, or is about to become one. */
function findDataOfName(view: View, name: string): PreviewData | undefined {
  return listPrefixes(name)
    .map((stack) => findPreviewData(view, stack))
    .find((data) => data?.copies.some((copy) => copy.name === name))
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
  const source = findVolume(view, name)?.previewCopy?.source ?? findDataOfName(view, name)?.source
  return source === undefined ? [] : [`data-from=${source}`]
}

/** Returns the grants for the copies that a task mounts, or reaches through a preview's network. */
export function listDataGrants(view: View, task: TaskSpec): readonly string[] {
  const ofNetworks = task.networks.flatMap(({ target }) => {
    const stack = view.networks.get(target)?.spec?.annotations?.labels.get(STACK_LABEL)
    const data = findPreviewData(view, stack)
    return data === undefined ? [] : `data-from=${data.source}`
  })
  const names = (task.container?.mounts ?? []).flatMap(({ type, source }) => {
    const [fixed = '', template] = source.split('{{')
    if (type !== 'volume') return []
    if (template === undefined) return fixed
    // A template can yield any name that begins with its fixed part. Without one, a token with a
    // scope needs a grant for the mount, and any other token could mount the source's volume.
    if (fixed === '') return []
    const planned = listPreviews(view).flatMap(({ preview }) => preview.data?.copies ?? [])
    return [...view.volumes.by('copied', 'copied'), ...planned]
      .map(({ name }) => name)
      .filter((name) => mayExpandTo(source, name))
  })
  return [...ofNetworks, ...names.flatMap((name) => listCopyGrants(view, name))]
}
