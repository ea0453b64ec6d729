/** Says which routes, mounts, copies and backups a change ends, and which omitted settings stay. */

import { isEqual } from '../../lib/equal.ts'
import { type ApiCaller, isScoped, may } from '../../manager/model/access/access.ts'
import { isOwnName } from '../../manager/model/access/grants.ts'
import { listRoutes } from '../../manager/model/routes/routes.ts'
import { toSite } from '../../manager/model/routes/sites.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import { findMissingSecret } from '../../manager/model/volumes/backups.ts'
import { listLeftOut, listOverridden } from '../../manager/model/volumes/declared-settings.ts'
import {
  findVolume,
  listMounted,
  listUnfencedUsers,
  listUserServices,
  nameOfNodeId,
} from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { type BackupSettings, emptyVolumeSettings } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { EntranceMap, listEntrances } from '../../rules/routes/entrances.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { listSecretNames, wantsFileSystem } from '../../rules/volume-settings.ts'

/** A state of the swarm, and the services of the request in that state. */
export type Side = { readonly view: View; readonly services: readonly Service[] }

/** A route that passes to another service of the request does not end. */
export function listEndingRoutes(before: Side, later: Side): readonly string[] {
  const entrances = later.services.flatMap(({ spec }) => listEntrances(toSite(later.view, spec)))
  const [kept, map] = [new Set(entrances.map(({ name }) => name)), new EntranceMap(entrances)]
  return before.services.flatMap(({ spec }) =>
    listRoutes(before.view, spec).flatMap((route) => {
      const name = `route ${getRouteKey(route)}`
      if (kept.has(name)) return []
      const heir = map.find(route.host, route.path || '/')
      return heir === undefined
        ? `${name} ends: ${spec?.annotations?.name} no longer gets its requests`
        : `${name} ends: its requests now go to ${heir.name} of ${heir.service}`
    }),
  )
}

export function listEndingProtection(
  caller: ApiCaller,
  before: Side,
  later: Side,
): readonly string[] {
  const names = new Set([before, later].flatMap(listVolumes).map(({ name }) => name))
  return [...names].flatMap((name) => {
    const [was, is] = [before, later].map(({ view }) => findVolume(view, name))
    if (was === undefined || is === undefined || was.nodeId === '') return []
    const texts = [
      ...describeSettings(later.view, was, is),
      ...describeBackups(was.settings?.backup, is.settings?.backup),
      ...describeNeeds(caller, before.view, later.view, was, is),
    ]
    return texts.flatMap((text) => (text ? [`volume ${name}: ${text}`] : []))
  })
}

/** A mistyped name would otherwise give a database a new, empty volume without a word. */
export function listEndingMounts(before: Side, later: Side): readonly string[] {
  return before.services.flatMap((service) => {
    const spec = later.view.services.get(service.id)?.spec
    if (spec === undefined) return []
    // Fewer replicas alone end no mount.
    const unscaled = { ...service, spec: service.spec && { ...service.spec, task: spec.task } }
    const kept = new Set(listMounted(before.view, unscaled).map(({ volume }) => volume))
    return listMounted(before.view, service)
      .filter(({ volume }) => volume.nodeId !== '' && !kept.has(volume))
      .map(
        ({ volume: { name, nodeId } }) =>
          `${spec.annotations?.name} no longer mounts volume ${name}, so its tasks start without that data: it stays on ${nameOfNodeId(before.view, nodeId)}`,
      )
  })
}

/** An update of one service says nothing about settings that only `volume update` has ever made. */
export function listKeptSettings(before: Side, later: Side): readonly string[] {
  const isOfStack = later.services.some((service) => findStackName(service) !== undefined)
  return listVolumes(later).flatMap((volume) => {
    // No file has to repeat a default.
    const kept = listLeftOut({ ...volume, settings: volume.stated })
    const isChanged = !isEqual(findVolume(before.view, volume.name)?.declared, volume.declared)
    if (!(isOfStack || isChanged)) return []
    const overridden = listOverridden(volume).join(', ')
    const note =
      overridden &&
      `volume ${volume.name} has other values than this deployment names (${overridden}), because they were changed later: see "tsswarm volume status ${volume.name}"`
    if (kept.length === 0) return note || []
    const keys = kept.map(({ key }) => (key === 'max_loss' ? 'max_loss with its fence' : key))
    const ends = kept.map(({ end }) => `"${end}"`)
    return [
      `volume ${volume.name} keeps the settings that this deployment leaves out (${keys.join(', ')}): to end them, write ${ends.join(', ')} in its x-tsswarm, or use "tsswarm volume update"`,
      note,
    ].filter(Boolean)
  })
}

type Texts = readonly (string | false | undefined)[]

function describeSettings(view: View, before: SwarmVolume, after: SwarmVolume): Texts {
  const [was = emptyVolumeSettings, is = emptyVolumeSettings] = [before.settings, after.settings]
  const nodes = before.standbys.map(({ nodeId }) => nameOfNodeId(view, nodeId)).join(' and ')
  const fewer =
    is.standbys > 0
      ? `its standbys go from ${was.standbys} to ${is.standbys}`
      : `copying to its standby${nodes && ` on ${nodes}`} ends`
  return [
    is.standbys < was.standbys && `${fewer}, and the copies that are left over are deleted`,
    was.maxLossMs > 0 && is.maxLossMs === 0 && 'its automatic failover ends',
    is.mirrors < was.mirrors &&
      `its mirror${nodes && ` on ${nodes}`} is deleted, and its automatic failover ends`,
    wantsFileSystem(was) && !wantsFileSystem(is) && 'its snapshots end',
    was.singleWriter === true && !is.singleWriter && 'its limit of one writer ends',
    was.checkpoints !== false && is.checkpoints === false && 'it gets no more checkpoints',
    !was.perNode && is.perNode && 'its tasks no longer stay with its data',
  ]
}

function describeBackups(was: BackupSettings | undefined, is: BackupSettings | undefined): Texts {
  if (was === undefined) return []
  const place = was.destination?.repository
  if (is === undefined) return [`its backups to ${place} end; those that exist stay there`]
  return [
    is.destination?.repository !== place &&
      `its backups to ${place} end, and new ones go to ${is.destination?.repository}`,
    was.everyMs > 0 && is.everyMs === 0 && 'its scheduled backups end',
    was.checkEveryMs !== 0 && is.checkEveryMs === 0 && 'the checks of its backups end',
  ]
}

/** Describes the settings that stay, but lack something that they need. */
function describeNeeds(
  caller: ApiCaller,
  before: View,
  later: View,
  was: SwarmVolume,
  is: SwarmVolume,
): Texts {
  const { backup, maxLossMs } = is.settings ?? emptyVolumeSettings
  if (listUserServices(later, [is]).length === 0)
    return [
      was.users.length > 0 &&
        !!backup?.everyMs &&
        'its scheduled backups end until a service mounts it again',
    ]
  const unfenced = listUnfencedUsers(later, [is])[0]?.spec?.annotations?.name
  const isVisible = (name: string): boolean =>
    may(caller, 'secret:read') && (!isScoped(caller) || isOwnName(later, caller, name))
  // Only the secrets of a volume that is out of use can have been removed.
  const missing =
    listUserServices(before, [was]).length === 0 &&
    findMissingSecret(later, listSecretNames(backup?.destination).filter(isVisible))
  return [
    maxLossMs > 0 &&
      unfenced &&
      `it cannot fail over while ${unfenced} has no fence: run "tsswarm service update --disconnect-stop-after 10s ${unfenced}"`,
    missing && `its backups cannot run: ${missing}`,
  ]
}

function listVolumes({ view, services }: Side): readonly SwarmVolume[] {
  return [
    ...new Set(services.flatMap((each) => listMounted(view, each).map(({ volume }) => volume))),
  ]
}
