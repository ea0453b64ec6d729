/**
 * Tells users what a plan or a deployment does to their data (docs/stack-data.md).
 * `volume-notes.ts`, `protection-notes.ts` and `mount-warnings.ts` write the texts, and this file
 * gathers their inputs.
 */

import { SECOND_MS } from '../../lib/clock.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { may } from '../../manager/model/access/access.ts'
import { ImageHolders } from '../../manager/model/images/holders.ts'
import { isJob } from '../../manager/model/mode.ts'
import { listServiceOpenings, warnOfOpenings } from '../../manager/model/routes/sites.ts'
import { isWaiting } from '../../manager/model/start-order.ts'
import { listMounted, listTaskVolumes, mounterOf } from '../../manager/model/volumes/homes.ts'
import { isLeftOutOnPurpose } from '../../manager/model/volumes/missed-paths.ts'
import { nameKey } from '../../manager/store/schema.ts'
import type { View } from '../../manager/store/view.ts'
import type { ObjectChange } from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { PLANNED_DIGEST } from '../../rules/stack/mapping.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { wantsFileSystem, wantsMirror } from '../../rules/volume-settings.ts'
import type { Backend } from '../backend.ts'
import type { ApiRequest } from '../request.ts'
import { untilState } from '../swarm/await-state.ts'
import { listDiskNotes } from './disk-notes.ts'
import { listNewEntrances } from './entrance-notes.ts'
import { listLoginWarnings } from './login-notes.ts'
import { listMemoryWarnings } from './memory-notes.ts'
import { listMountWarnings } from './mount-warnings.ts'
import { listPauses } from './pause-notes.ts'
import { listPortWarnings } from './port-notes.ts'
import {
  listEndingMounts,
  listEndingProtection,
  listEndingRoutes,
  listKeptSettings,
} from './protection-notes.ts'
import { listEndingReach } from './reach-notes.ts'
import { listVolumeNotes } from './volume-notes.ts'

/** `Warnings` name a danger to data. `Notes` are harmless, so Docker clients do not get them. */
export type DataNotes = { readonly Warnings: readonly string[]; readonly Notes: readonly string[] }

/** The services of a request, and the paths that each one's image declares with `VOLUME`. */
export type Subjects = ReadonlyMap<string, readonly string[]>

const LOOKUP_MS = 2 * SECOND_MS
/** How long a reply waits for the scheduler to choose the home of a new volume. */
const HOME_MS = SECOND_MS
export const UNCHECKED =
  'the change is stored, but the check of what it does to data has not finished: look at "tsswarm volume status"'

/** Looks up the images of the services. It never fails, and gives up on an image that is slow. */
export async function lookUpImages(
  backend: Backend,
  specs: readonly ServiceSpec[],
): Promise<Subjects> {
  const found = new Map<string, Promise<readonly string[] | undefined>>()
  const entries = specs.map(async (spec) => {
    const name = spec.annotations?.name ?? ''
    // A job often borrows the image of a database only for its client.
    if (isJob({ spec })) return [name, []] as const
    const image = spec.task?.container?.image ?? ''
    const paths = found.getOrInsertComputed(image, () =>
      findPaths(backend, image).catch(() => undefined),
    )
    return [name, (await raceTimeout(paths, LOOKUP_MS)) ?? []] as const
  })
  return new Map(await Promise.all(entries))
}

async function findPaths(backend: Backend, given: string): Promise<readonly string[] | undefined> {
  // A plan builds nothing, so the last build stands for the next one.
  const image = given.replace(`@${PLANNED_DIGEST}`, '')
  const here = await backend.images.findVolumes(image)
  if (here !== undefined) return here
  const loaded = new ImageHolders(await backend.read('stale')).find(parseReference(image))
  return typeof loaded === 'object' ? loaded.image.volumes : undefined
}

/** Adds the services that a change touches without naming them, such as those that it removes. */
export function withChanged(
  changes: readonly ObjectChange[],
  subjects: Subjects = new Map(),
): Subjects {
  const names = changes.filter(({ kind }) => kind === 'service').map(({ name }) => name)
  return new Map([...names.map((name) => [name, []] as const), ...subjects])
}

/**
 * `later` is the state that the control loops will make of the request. `before` is the state without
 * the request, if `now` has it already. `placed` has the nodes of all volumes, if `later` lacks some.
 */
export function describeData(
  { caller }: Pick<ApiRequest, 'caller'>,
  views: Readonly<Record<'now' | 'later', View> & Partial<Record<'before' | 'placed', View>>>,
  subjects: Subjects,
): DataNotes {
  const services = listServices(views.later, subjects)
  const seesData = may(caller, 'data:read')
  const { Warnings, Notes } = listVolumeNotes(views, seesData ? services : [])
  const pathsOf = ({ spec }: Service): readonly string[] => {
    const paths = subjects.get(spec?.annotations?.name ?? '') ?? []
    const container = spec?.task?.container
    return paths.filter((path) => !container || !isLeftOutOnPurpose(container, paths, path))
  }
  const view = views.before ?? views.now
  const before = { view, services: listServices(view, subjects) }
  const later = { view: views.later, services }
  const ids = [...before.services, ...services].map(({ id }) => id)
  const disk = listDiskNotes(view, views.placed ?? views.later, seesData ? services : [])
  return {
    Warnings: [
      // The managers name what a stored change opens.
      ...(views.before ? [] : warnOfOpenings(listServiceOpenings(view, views.later, ids))),
      ...listEndingRoutes(before, later),
      ...listEndingReach(before, later),
      ...listLoginWarnings(caller, before, later),
      ...(seesData ? listEndingMounts(before, later) : []),
      ...(seesData ? listEndingProtection(caller, before, later) : []),
      ...Warnings,
      ...disk.Warnings,
      ...listPortWarnings(views.later, services),
      // Only a plan knows the nodes of all new tasks.
      ...(views.before ? [] : listMemoryWarnings(views.later, services)),
      ...listMountWarnings(views.later, services, pathsOf),
    ],
    Notes: [
      // A plan shows them as changed fields.
      ...(views.before ? listNewEntrances(before, later) : []),
      ...Notes,
      ...disk.Notes,
      ...listPauses(view, views.later, services),
      ...(seesData ? listKeptSettings(before, later) : []),
    ],
  }
}

/** Returns a handler for the error of a plan that was ended. A stored change must still get its reply. */
export function ifEnded<T>(fallback: T): (error: unknown) => T {
  return (error) => {
    if (error instanceof SwarmError && error.code === 'resource-exhausted') return fallback
    throw error
  }
}

/** Describes the services of a request that the managers have just stored. */
export function describeStoredData(...call: Parameters<typeof gatherNotes>): Promise<DataNotes> {
  return gatherNotes(...call).catch(ifEnded({ Warnings: [UNCHECKED], Notes: [] }))
}

async function gatherNotes(
  backend: Backend,
  ask: Pick<ApiRequest, 'caller'>,
  subjects: Subjects,
  { before, wantsNotes }: { readonly before: View; readonly wantsNotes: boolean },
): Promise<DataNotes> {
  const look = async (): Promise<{ readonly now: View; readonly later: View }> => {
    const now = await backend.read('stale')
    const services = [now, before]
      .flatMap((view) => listServices(view, subjects))
      .filter((service) => listVolumeMounts(mounterOf(service, 1)).length > 0)
    if (services.length === 0) return { now, later: now }
    return { now, later: await backend.runPlan((each) => each.forecastVolumes(now, services)) }
  }
  let views = await look()
  const { later } = views
  const homeless = listServices(later, subjects).filter((service) =>
    listTaskVolumes(later, mounterOf(service, 1)).some(({ nodeId }) => nodeId === ''),
  )
  if (wantsNotes && homeless.length > 0 && may(ask.caller, 'data:read')) {
    const isDecided = (view: View): boolean => homeless.every((each) => isScheduled(view, each))
    await untilState(backend, isDecided, HOME_MS)
    views = await look()
  }
  const placed = wantsNotes ? await forecastCopies(backend, views.later, subjects) : views.later
  return backend.runPlan(() => describeData(ask, { ...views, before, placed }, subjects))
}

/** A mirror, and the volume of a service that waits for another one, get their nodes after the reply. */
async function forecastCopies(backend: Backend, view: View, subjects: Subjects): Promise<View> {
  const waiting = listServices(view, subjects).filter((service) =>
    listMounted(view, service).some(
      ({ volume: { nodeId, settings, mirror } }) =>
        wantsFileSystem(settings) && (nodeId === '' || (wantsMirror(settings) && !mirror)),
    ),
  )
  if (waiting.length === 0) return view
  const ids = new Set(waiting.map(({ id }) => id))
  return backend.runPlan((each) => each.forecastTasks(view, ids)).catch(ifEnded(view))
}

/** Returns whether the service has a node, or gets none soon. */
function isScheduled(view: View, service: Service): boolean {
  const { mode, schedule } = service.spec ?? {}
  if (schedule !== undefined) return true
  if (isWaiting(service) || (mode?.kind === 'replicated' && mode.replicated.replicas === 0))
    return true
  return [...view.tasks.by('service', service.id)].some(
    ({ desiredState, nodeId, status }) =>
      isWanted(desiredState) && (nodeId !== '' || (status?.error ?? '') !== ''),
  )
}

function listServices(view: View, subjects: Subjects): readonly Service[] {
  return [...subjects.keys()].flatMap((name) => [...view.services.by('name', nameKey(name))])
}
