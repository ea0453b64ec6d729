/**
 * Warns about mounts that put data at risk: an anonymous volume in a service with several tasks, and
 * two tasks that write at once. `data-notes.ts` calls it.
 */

import { posix } from 'node:path'
import { getMostReplicas } from '../../manager/model/autoscaling/replicas.ts'
import { isJob } from '../../manager/model/mode.ts'
import { keepsVolumes } from '../../manager/model/mounts/kept-volumes.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import { isSystemPath } from '../../manager/model/survival/system-paths.ts'
import { findLimitedVolume } from '../../manager/model/volumes/databases.ts'
import { mounterOf } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Mount } from '../../proto/gen/specs.ts'
import { nameOf } from '../../proto/object-name.ts'
import { isAnonymousData } from '../../rules/data/image-volumes.ts'

/** `view` is the state after the request. */
export function listMountWarnings(
  view: View,
  services: readonly Service[],
  listImagePaths: (service: Service) => readonly string[],
): readonly string[] {
  const running = services.filter(({ spec }) => {
    const mode = spec?.mode
    return mode?.kind !== 'replicated' || mode.replicated.replicas > 0
  })
  return [
    ...running.flatMap((service) => listUnkept(service, listImagePaths(service))),
    ...running.flatMap((service) => listOverlaps(view, service)),
  ]
}

function listUnkept(service: Service, paths: readonly string[]): readonly string[] {
  if (keepsVolumes(service.spec)) return []
  const targets = new Set(mountsOf(service).map(({ target }) => clean(target)))
  const stack = findStackName(service)
  const declared = [...new Set(paths.map(clean))].filter((path) => !targets.has(path))
  // Docker Compose keeps these for each replica, so a stack's author may count on them.
  const anonymous =
    stack === undefined || isJob(service) ? [] : mountsOf(service).filter(isAnonymousData)
  return [...declared, ...anonymous.map(({ target }) => clean(target))].map((path) => {
    const what = declared.includes(path) ? 'a VOLUME of its image' : 'an anonymous volume'
    const own = nameOf(service).slice(stack === undefined ? 0 : stack.length + 1)
    const name = `${own}-${posix.basename(path).replaceAll(/[^\w.-]/g, '-')}`
    const remedy =
      stack === undefined
        ? `mount a volume there: type=volume,source=${name},target=${path}`
        : `add "- ${name}:${path}" to its volumes, and "${name}:" to the volumes of the file`
    return `${nameOf(service)} loses ${path}, ${what}, whenever a task is replaced: ${remedy}`
  })
}

/** Replicas that share a mount write to it at once anyway, so the order adds no danger for them. */
function listOverlaps(view: View, service: Service): readonly string[] {
  const { update, rollback, mode } = service.spec ?? {}
  const what = update?.order === 'start-first' ? 'an update' : 'a rollback'
  if (isJob(service) || ![update?.order, rollback?.order].includes('start-first')) return []
  const limited = findLimitedVolume(view, mounterOf(service, 1))
  if (limited !== undefined)
    return [
      `volume ${limited} allows only one writer, so ${what} of ${nameOf(service)} stops the old task first, despite start-first`,
    ]
  const isAlone = mode?.kind !== 'replicated' || getMostReplicas(service.spec) === 1
  const places = isAlone ? listWrittenPaths(service) : []
  if (places.length === 0) return []
  return [
    `with start-first, two tasks of ${nameOf(service)} write to ${places.join(' and ')} during ${what}, so use the order stop-first if that holds a database`,
  ]
}

function listWrittenPaths(service: Service): readonly string[] {
  const binds = mountsOf(service).filter(({ type, readOnly }) => type === 'bind' && !readOnly)
  const sources = new Set(binds.map(({ source }) => clean(source)))
  return [...sources].filter((source) => !isSystemPath(source))
}

function clean(path: string): string {
  return posix.resolve('/', path)
}

function mountsOf({ spec }: Service): readonly Mount[] {
  return spec?.task?.container?.mounts ?? []
}
