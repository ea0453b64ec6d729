/** Converts a node's volume to Docker's JSON. Its size is included only for `docker system df`. */
import type { Volume } from '../../rules/volume-options.ts'
import { formatTime } from './objects.ts'
import type { JsonObject } from './shape.ts'

export function volumeToJson(volume: Volume): JsonObject {
  return {
    CreatedAt: formatTime(volume.createdMs),
    Driver: 'local',
    Labels: Object.fromEntries(volume.labels),
    Mountpoint: volume.mountpoint,
    Name: volume.name,
    Options: Object.fromEntries(volume.options),
    Scope: 'local',
  }
}
