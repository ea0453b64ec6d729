/**
 * Converts a Compose file's GPU requests to devices. Nodes identify GPUs by their CDI names, such
 * as `nvidia.com/gpu=0`.
 */

import { GPU } from '../../lib/docker/gpu.ts'
import {
  at,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { extensionPath } from '../docker/extensions.ts'
import { type Rule, refuse } from './mapping.ts'

const COUNT_MAX = 128
const GPU_CAPABILITIES = ['gpu', 'nvidia']

export const mapGpus: Rule = (value, context) => {
  const devices = listAt(value).flatMap((request, index) =>
    listGpus(request, (reason) => refuse(context, ['gpus', String(index)], reason)),
  )
  return [[extensionPath('TaskTemplate', 'ContainerSpec', 'Devices'), devices]]
}

/**
 * Returns the devices for one GPU request in a Compose file. If the request specifies only `count:
 * N`, the service gets the node's first N GPUs, as in Docker.
 */
export function listGpus(
  request: Json,
  refuseWith: (reason: string) => Error,
): readonly JsonObject[] {
  const driver = textAt(request, 'driver')
  const ids = textsAt(request, 'device_ids')
  if (!['', 'nvidia', 'cdi'].includes(driver))
    throw refuseWith(`the driver "${driver}" is not supported: use nvidia or cdi`)
  if (at(request, 'options') !== undefined) throw refuseWith('options are not supported')
  if (driver === 'cdi' && ids.length === 0) throw refuseWith('cdi needs the names in device_ids')
  if (driver === 'cdi') return ids.map((id) => ({ PathOnHost: id }))
  const capabilities = textsAt(request, 'capabilities')
  if (capabilities.length > 0 && !capabilities.some((each) => GPU_CAPABILITIES.includes(each)))
    throw refuseWith(
      `devices with the capabilities ${capabilities.join(', ')} are not supported: use gpu, or the driver cdi with device_ids`,
    )
  const count = numberAt(request, 'count')
  if (count > COUNT_MAX)
    throw refuseWith(`count can be at most ${COUNT_MAX}: write all for all GPUs`)
  const all = count < 0 ? ['all'] : Array.from({ length: count }, (_, index) => String(index))
  return (ids.length > 0 ? ids : all).map((id) => ({ PathOnHost: `${GPU}=${id}` }))
}
