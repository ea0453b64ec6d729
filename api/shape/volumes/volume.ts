/**
 * Reads a request to create a volume, and converts a node's volume to Docker's JSON. Its size is
 * included only for `docker system df`.
 */
import type { Volume, VolumeRequest } from '../../../rules/volume-options.ts'
import { driverOf, withDriver } from '../../../rules/volume-options.ts'
import { formatTime } from '../objects.ts'
import {
  fieldsOf,
  type JsonObject,
  labels,
  object,
  type Shape,
  text,
  unsupported,
} from '../shape.ts'
import { driverFields } from './volume-driver.ts'

const ofVolume = fieldsOf<VolumeRequest>()
const driver = driverFields<'options', VolumeRequest>('options')
export const wantedVolume: Shape<VolumeRequest> = object<VolumeRequest>(
  { name: '', labels: new Map(), options: new Map() },
  {
    Name: ofVolume.some('name', text),
    Driver: driver.Name,
    DriverOpts: driver.Options,
    Labels: ofVolume.some('labels', labels),
    ClusterVolumeSpec: unsupported(),
  },
)

export function volumeToJson(volume: Volume): JsonObject {
  return {
    CreatedAt: formatTime(volume.createdMs),
    Driver: driverOf(volume.options),
    Labels: Object.fromEntries(volume.labels),
    Mountpoint: volume.mountpoint,
    Name: volume.name,
    Options: Object.fromEntries(withDriver(volume.options, 'local')),
    Scope: 'local',
  }
}
