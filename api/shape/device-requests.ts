/**
 * Parses the `DeviceRequests` field for a standalone container. The Docker client uses it for GPUs
 * (`--gpus`) and other devices. Each requested device must be described by a CDI file on the node
 * (docs/standalone-containers.md).
 */

import { GPU } from '../../lib/docker/gpu.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Device, emptyDevice } from '../../proto/gen/specs.ts'
import { fieldsOf, integer, list, object, type Shape, text, unsupported } from './shape.ts'

type DeviceRequest = {
  readonly driver: string
  /** The number of requested devices. -1 means all devices. */
  readonly count: number
  readonly ids: readonly string[]
  /**
   * The capabilities that a device must have, such as `gpu`. The outer list is an OR of inner
   * lists, and each inner list is an AND of capabilities.
   */
  readonly capabilities: readonly (readonly string[])[]
}

const of = fieldsOf<DeviceRequest>()
const requests: Shape<readonly DeviceRequest[]> = list(
  object<DeviceRequest>(
    { driver: '', count: 0, ids: [], capabilities: [] },
    {
      Driver: of.some('driver', text),
      Count: of.some('count', integer),
      DeviceIDs: of.some('ids', list(text)),
      Capabilities: of.some('capabilities', list(list(text))),
      Options: unsupported(),
    },
  ),
)

export const deviceRequests: Shape<readonly Device[]> = {
  read: (json, path) => requests.read(json, path).flatMap((request) => toDevices(request, path)),
  write: () => undefined,
  isEmpty: (devices) => devices.length === 0,
}

function toDevices({ driver, count, ids, capabilities }: DeviceRequest, path: string): Device[] {
  const newDevice = (pathOnHost: string): Device => ({ ...emptyDevice, pathOnHost })
  if (driver === 'cdi') return ids.map(newDevice)
  const isGpu = capabilities.some((all) => all.includes('gpu'))
  if (!isGpu || (driver !== '' && driver !== 'nvidia'))
    throw new SwarmError(
      'unimplemented',
      `${path}: only GPUs and CDI devices are supported so far, not driver "${driver}" with ${JSON.stringify(capabilities)}`,
    )
  const names = count < 0 ? ['all'] : Array.from({ length: count }, (_, at) => String(at))
  return [...ids, ...names].map((name) => newDevice(`${GPU}=${name}`))
}
