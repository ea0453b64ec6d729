/**
 * Lists, creates and removes volumes (`/volumes`). As in Docker, these are the volumes on the node
 * that receives the request, whether manager or worker. This file implements Docker's filters and
 * formats. The `LocalVolumes` interface provides access to the volumes and decides which ones can
 * be removed.
 */

import { randomBytes } from 'node:crypto'
import { ignoreRefusal, isCode, SwarmError } from '../../lib/errors.ts'
import type { Extensions } from '../../rules/docker/extensions.ts'
import {
  ANONYMOUS_LABEL,
  driverOf,
  type Volume,
  type VolumeRequest,
} from '../../rules/volume-options.ts'
import { listAcceptedLosses } from '../access/accepted-losses.ts'
import { emitObjectEvent } from '../containers/emit-event.ts'
import {
  findFlag,
  getFilters,
  getKnownVersion,
  isSet,
  passes,
  passesLabels,
  passesPattern,
  passesPruneLabels,
} from '../query.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, done, json, type Route } from '../route.ts'
import { OWN } from '../shape/shape.ts'
import { volumeToJson, wantedVolume } from '../shape/volumes/volume.ts'

const NAME_BYTES = 32
/**
 * The first API version (1.42) where pruning removes only anonymous volumes. Older clients expect
 * it to remove all unused volumes.
 */
const API_VERSION_ANONYMOUS = 142

export const volumeRoutes: readonly Route[] = [
  { method: 'GET', path: '/volumes', answer: listVolumes },
  { method: 'POST', path: '/volumes/create', answer: createVolume },
  { method: 'GET', path: '/volumes/:name', answer: inspectVolume },
  // Removing a volume has no timeout, because it waits for a backup, or deletes files one by one.
  { method: 'DELETE', path: '/volumes/:name', answer: removeVolume, isPatient: true },
  { method: 'POST', path: '/volumes/prune', answer: pruneVolumes, isPatient: true },
]

async function listVolumes({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, ['dangling', 'driver', 'label', 'name'])
  const isDangling = findFlag(filters, 'dangling')
  const volumes = (await backend.volumes.list()).filter(
    ({ name, taskIds, options, labels: own }) =>
      (isDangling === undefined || isDangling === (taskIds.length === 0)) &&
      passes(filters, 'driver', (value) => value === driverOf(options)) &&
      passesPattern(filters, 'name', name) &&
      passesLabels(filters, 'label', own),
  )
  return json({ Volumes: volumes.map(volumeToJson), Warnings: null })
}

async function inspectVolume({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  return json(volumeToJson(await backend.volumes.get(ask.params['name'] ?? '')))
}

async function createVolume(api: Api, ask: ApiRequest): Promise<Answer> {
  const wanted = wantedVolume.read(ask.body ?? {}, '')
  const named = wanted.name === '' ? withoutName(wanted) : wanted
  const isNew = !(await api.backend.volumes.list()).some(({ name }) => name === named.name)
  const volume = await api.backend.volumes.create(named)
  if (isNew) emitVolumeEvent(api, 'create', volume)
  return json(volumeToJson(volume), 201)
}

async function removeVolume(api: Api, ask: ApiRequest): Promise<Answer> {
  try {
    const volume = await api.backend.volumes.get(ask.params['name'] ?? '')
    const { name, options } = volume
    if (driverOf(options) !== 'local' && (await listNeeded(api, [volume])).has(name))
      throw new SwarmError(
        'already-exists',
        `remove ${name}: a service mounts the volume, and its plugin may delete the data for all nodes: remove the service first`,
      )
    const acceptsLoss = listAcceptedLosses(ask).includes(name)
    const removal = await api.backend.volumes.remove(name, { acceptsLoss })
    emitVolumeEvent(api, 'destroy', volume)
    if (removal === 'kept' && getKnownVersion(ask) === OWN)
      return json({ IsKept: true } satisfies Extensions['removal'])
  } catch (error) {
    const isGone = isCode(error, 'not-found')
    if (!(isGone && isSet(ask.query, 'force'))) throw error
  }
  return done(204)
}

/**
 * Removes unused volumes. As in Docker, volumes with driver options are kept. Such a volume might
 * store its data elsewhere, so its removal might free no space here. Volumes that a service mounts
 * are kept too, even if it has no task here, and so are those that have or had a home.
 */
async function pruneVolumes(api: Api, ask: ApiRequest): Promise<Answer> {
  const { backend } = api
  const filters = getFilters(ask.query, ['all', 'label', 'label!'])
  const isAll = ask.version < API_VERSION_ANONYMOUS || findFlag(filters, 'all') === true
  const unused = (await backend.volumes.list()).filter(
    ({ taskIds, options, labels: own }) =>
      taskIds.length === 0 &&
      options.size === 0 &&
      (isAll || own.has(ANONYMOUS_LABEL)) &&
      passesPruneLabels(filters, own),
  )
  const needed = await listNeeded(api, unused)
  const kept: string[] = []
  const deleted: string[] = []
  let reclaimed = 0
  for (const volume of unused) {
    const { name } = volume
    if (needed.has(name) || (await backend.volumes.hadHome?.(name))) {
      kept.push(name)
      continue
    }
    const bytes = await backend.volumes.measure(name).catch(ignoreRefusal)
    // Skip volumes that cannot be removed. A container may have started using one since they were
    // listed.
    const isRemoved = await backend.volumes.remove(name).then(() => true, ignoreRefusal)
    if (isRemoved === undefined) continue
    emitVolumeEvent(api, 'destroy', volume)
    deleted.push(name)
    reclaimed += bytes ?? 0
  }
  const own: Extensions['removal'] = {
    VolumesKept: getKnownVersion(ask) === OWN && kept.length > 0 ? kept : undefined,
  }
  return json({ VolumesDeleted: deleted, SpaceReclaimed: reclaimed, ...own })
}

async function listNeeded(
  { backend }: Api,
  volumes: readonly Volume[],
): Promise<ReadonlySet<string>> {
  const names = volumes.filter(({ labels }) => !labels.has(ANONYMOUS_LABEL)).map(({ name }) => name)
  try {
    return new Set(names.length === 0 ? [] : await backend.listNeededVolumes(names))
  } catch (cause) {
    if (!(cause instanceof SwarmError)) throw cause
    const message = `no volume was removed: only the managers know which ones services need, and they cannot be asked: ${cause.message}`
    throw new SwarmError('unavailable', message, { cause })
  }
}

function emitVolumeEvent(api: Api, action: string, { name: id, options }: Volume): void {
  emitObjectEvent(api, 'volume', { action, id, attributes: { driver: driverOf(options) } })
}

function withoutName(wanted: VolumeRequest): VolumeRequest {
  const name = randomBytes(NAME_BYTES).toString('hex')
  return { ...wanted, name, labels: new Map([...wanted.labels, [ANONYMOUS_LABEL, '']]) }
}
