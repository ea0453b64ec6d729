/**
 * Applies a `docker update` request to the settings of a standalone container. The request has the
 * same resource fields as a request that creates a container, but some of them cannot change later.
 */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { parseExactly } from '../../../lib/json/large-numbers.ts'
import { findMember, isBlank } from '../shape.ts'
import { type ContainerRequest, containerRequest, updateRequest } from './standalone-request.ts'
import { mergeHostConfig } from './standalone-spec.ts'

/** From this version on, 0 removes the limit for processes. Older clients send 0 in every update. */
const API_VERSION_CLEARS_PIDS = 140
/** From this version on, an empty list removes the limits for single disks. */
const API_VERSION_CLEARS_LIMITS = 155
const DISK_LIMITS = [
  'BlkioWeightDevice',
  'BlkioDeviceReadBps',
  'BlkioDeviceWriteBps',
  'BlkioDeviceReadIOps',
  'BlkioDeviceWriteIOps',
]

/** The settings that are fixed when a container is created, by their names in the API. */
const FIXED: Readonly<Record<string, (request: ContainerRequest) => unknown>> = {
  Devices: ({ container }) => container.devices,
  DeviceRequests: ({ requestedDevices }) => requestedDevices,
  Init: ({ container }) => container.init,
  MemorySwappiness: ({ requirements }) => requirements.memorySwappiness,
  OomKillDisable: ({ own }) => own.oomKillDisable,
  Ulimits: ({ container }) => container.ulimits,
}

/**
 * Returns the container's new `HostConfig`, as JSON text and parsed. Throws if the request would
 * change a fixed setting. It may repeat the current value, because some clients send all settings.
 */
export function updateHostConfig(
  before: string,
  json: unknown,
  version: number,
): { readonly hostConfig: string; readonly request: ContainerRequest } {
  const wanted = updateRequest.read(json, '')
  const current = parseHostConfig(before)
  for (const [name, get] of Object.entries(FIXED))
    if (!isBlank(get(wanted)) && !isEqual(get(wanted), get(current)))
      throw refusal(`${name} cannot be changed after a container is created: create a new one`)
  const cleared = DISK_LIMITS.filter(
    (name) => version >= API_VERSION_CLEARS_LIMITS && isEqual(findMember(json, name), []),
  )
  const kept = {
    ...Object(parseExactly(before)),
    ...Object.fromEntries(cleared.map((name) => [name, []])),
  }
  const merged = Object(parseExactly(mergeHostConfig(JSON.stringify(kept), json)))
  const pids = findMember(json, 'PidsLimit')
  const isUnlimited =
    typeof pids === 'number' && (pids < 0 || (pids === 0 && version >= API_VERSION_CLEARS_PIDS))
  const hostConfig = JSON.stringify(isUnlimited ? { ...merged, PidsLimit: 0 } : merged)
  return { hostConfig, request: parseHostConfig(hostConfig) }
}

function parseHostConfig(text: string): ContainerRequest {
  return containerRequest.read({ HostConfig: Object(parseExactly(text)) }, '')
}
