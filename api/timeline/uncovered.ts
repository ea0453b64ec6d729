/** Names the data of a stack that going back neither saves nor returns. */

import { cleanPath } from '../../lib/compose/host-path.ts'
import { isGlobal, isJob } from '../../manager/model/mode.ts'
import { listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Mount, ServiceSpec } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { nameOf, nameOfSpec } from '../../proto/object-name.ts'
import { listMerged } from '../../rules/data/folder-merge.ts'
import { mayExpandTo } from '../../rules/volume-mounts.ts'
import type { Subject } from './subject.ts'

/** These paths of a host hold sockets and devices, and no data. */
const VOLATILE = /^\/(?:dev|proc|sys|run|var\/run)(?:\/|$)|\.sock$/

export function describeKept({ name }: SwarmVolume): string {
  return `volume ${name}, which has no point from that time`
}

/** Returns one phrase for each place. The subject's own volumes are not among them. */
export function listUncovered(
  view: View,
  { name, volumes }: Subject,
  number: number,
): readonly string[] {
  const services = listStackServices(view, name)
  const former = listRevisions(view, name).find(({ revision }) => revision === number)
  const specs = [...services.flatMap(({ spec }) => spec ?? []), ...(former?.services ?? [])]
  const isOwn = ({ type, source }: Mount): boolean =>
    type === 'volume' &&
    !/\.Node\.|\.Task\.(?:ID|Name)/.test(source) &&
    volumes.some((volume) => mayExpandTo(source, volume.name))
  const mounts = specs.flatMap((spec) =>
    listMounts(spec)
      .filter((mount) => !mount.readOnly && !isOwn(mount))
      .flatMap((mount) => describeMount(view, spec, mount) ?? []),
  )
  const running = services
    .filter((each) => isGlobal(each) && !isJob(each) && !listMounts(each.spec).some(isOwn))
    .map(
      (each) => `the state of the global service ${nameOf(each)}, which is not stopped meanwhile`,
    )
  const paths = services.flatMap((service) => describeImageVolumes(view, service))
  // A deployment merges its files before its checkpoint is made.
  const next = listRevisions(view, name).findLast(({ revision }) => revision > number)
  const merged = listMerged(former?.services ?? [], next?.services ?? []).map(
    (service) =>
      `the files that revision ${next?.revision} has merged into the folders of ${service}`,
  )
  return [...new Set([...mounts, ...paths, ...running, ...merged])]
}

function listMounts(spec: ServiceSpec | undefined): readonly Mount[] {
  return spec?.task?.container?.mounts ?? []
}

function describeMount(view: View, spec: ServiceSpec, mount: Mount): string | undefined {
  const { type, source, target } = mount
  const service = nameOfSpec(spec)
  if (type === 'bind')
    return VOLATILE.test(source) ? undefined : `the host's path ${source} in service ${service}`
  if (type !== 'volume') return undefined
  if (source === '') return `the anonymous volume at ${target} in service ${service}`
  return `volume ${source}, ${explain(view, spec, mount)}`
}

function explain(view: View, spec: ServiceSpec, mount: Mount): string {
  const { source, volumeOptions } = mount
  const declared = spec.volumes.find((each) => each.source === source)
  if (volumeOptions.size > 0) return 'which a driver keeps'
  if (declared?.external) return 'which is external'
  if (findVolume(view, source)?.nodeId) return 'which is not part of the stack'
  return 'of which each node has its own'
}

/** Only a task that has started knows the `VOLUME` paths of its image. */
function describeImageVolumes(view: View, service: Service): readonly string[] {
  return [...view.tasks.by('service', service.id)].flatMap(({ spec, status, desiredState }) => {
    const targets = (spec?.container?.mounts ?? []).map(({ target }) => cleanPath(target))
    return (desiredState === 'running' ? (status?.container?.imageVolumes ?? []) : [])
      .filter((path) => !targets.includes(cleanPath(path)))
      .map((path) => `the image's volume at ${path} in service ${nameOf(service)}`)
  })
}
