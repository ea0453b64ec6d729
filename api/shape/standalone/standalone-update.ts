/**
 * Applies a `docker update` request to the settings of a standalone container. The request has the
 * same resource fields as a request that creates a container, but some of them cannot change later.
 */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { isBlank } from '../shape.ts'
import { type ContainerRequest, containerRequest, updateRequest } from './standalone-request.ts'
import { mergeHostConfig } from './standalone-spec.ts'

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
): { readonly hostConfig: string; readonly request: ContainerRequest } {
  const wanted = updateRequest.read(json, '')
  const current = parseHostConfig(before)
  for (const [name, get] of Object.entries(FIXED))
    if (!isBlank(get(wanted)) && !isEqual(get(wanted), get(current)))
      throw refusal(`${name} cannot be changed after a container is created: create a new one`)
  const hostConfig = mergeHostConfig(before, json)
  return { hostConfig, request: parseHostConfig(hostConfig) }
}

function parseHostConfig(text: string): ContainerRequest {
  return containerRequest.read({ HostConfig: JSON.parse(text) }, '')
}
