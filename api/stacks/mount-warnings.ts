/**
 * Warns about mounts that put data at risk: an image's `VOLUME` that nothing keeps, a folder of the
 * host that a task can leave behind, and two tasks that write at once. `data-notes.ts` calls it.
 */

import { posix } from 'node:path'
import { getMostReplicas } from '../../manager/model/autoscaling/replicas.ts'
import { parseConstraints } from '../../manager/model/constraint.ts'
import { isGlobal, isJob } from '../../manager/model/mode.ts'
import { matchesPlacement } from '../../manager/model/outdated-task.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import { isSystemPath } from '../../manager/model/survival/system-paths.ts'
import { findLimitedVolume } from '../../manager/model/volumes/databases.ts'
import { mounterOf } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Mount } from '../../proto/gen/specs.ts'
import { nameOf } from '../../proto/object-name.ts'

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
    ...services.flatMap((service) => listUnkept(service, listImagePaths(service))),
    ...listStrayBinds(view, running),
    ...running.flatMap((service) => listOverlaps(view, service)),
  ]
}

function listUnkept(service: Service, paths: readonly string[]): readonly string[] {
  const targets = new Set(mountsOf(service).map(({ target }) => clean(target)))
  const stack = findStackName(service)
  return [...new Set(paths.map(clean))]
    .filter((path) => !targets.has(path))
    .map((path) => {
      const own = nameOf(service).slice(stack === undefined ? 0 : stack.length + 1)
      const name = `${own}-${posix.basename(path).replaceAll(/[^\w.-]/g, '-')}`
      const remedy =
        stack === undefined
          ? `mount a volume there: type=volume,source=${name},target=${path}`
          : `add "- ${name}:${path}" to its volumes, and "${name}:" to the volumes of the file`
      return `${nameOf(service)} loses ${path}, a VOLUME of its image, whenever a task is replaced: ${remedy}`
    })
}

function listStrayBinds(view: View, services: readonly Service[]): readonly string[] {
  const binds = services.flatMap((service) => {
    const sources = listWrittenPaths(service)
    const stays = sources.length === 0 || isGlobal(service) || isPinned(view, service)
    return stays ? [] : sources.map((source) => ({ source, name: nameOf(service) }))
  })
  return [...Map.groupBy(binds, ({ source }) => source)].map(
    ([source, all]) =>
      `${all.map(({ name }) => name).join(', ')} can start on another node, where ${source} has other data: use a named volume, or add a constraint such as node.hostname==NODE`,
  )
}

function isPinned(view: View, service: Service): boolean {
  const nodes = [...view.nodes.list()]
  if (nodes.length > 0) return nodes.filter((node) => matchesPlacement(service, node)).length <= 1
  // The caller may not read nodes.
  return parseConstraints(service.spec?.task?.placement).some(({ operator }) => operator === '==')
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
