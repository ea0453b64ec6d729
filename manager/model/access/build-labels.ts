/**
 * Guards the labels in which `stack deploy` records a build: a hash of its files, and its image. The
 * next deployment takes that image instead of building, also with an administrator's rights.
 */
import { FILES_LABEL } from '../../../lib/docker/labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { isConfinedImage } from '../../../rules/builds/confined-images.ts'
import { BUILD_LABEL } from '../../../rules/stack/mapping.ts'
import type { View } from '../../store/view.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { type ApiCaller, may, newDenial } from './access.ts'

/**
 * Throws if a caller who has only confined builds records another kind of build. It may keep a record
 * that the stack has already. Callers with other builds never take a confined image.
 */
export function checkBuildLabels(
  caller: ApiCaller,
  before: View,
  changed: readonly Service[],
): void {
  if (may(caller, 'container:create')) return
  for (const [stack, services] of Map.groupBy(changed, findStackName))
    for (const label of [BUILD_LABEL, FILES_LABEL]) {
      const read = (service: Service | undefined): string =>
        service?.spec?.annotations?.labels.get(label) ?? ''
      const recorded = services.filter((service) => {
        const [, image] = read(service).split(' ')
        const isNew = read(service) !== read(before.services.get(service.id))
        return isNew && image !== undefined && !isConfinedImage(image)
      })
      if (recorded.length === 0) continue
      const known = new Set(stack === undefined ? [] : listStackServices(before, stack).map(read))
      const forged = recorded.find((service) => !known.has(read(service)))
      if (forged !== undefined)
        throw newDenial(
          caller,
          `may not set the label ${label} of service ${forged.spec?.annotations?.name}, which records a build: leave it out`,
        )
    }
}
