/**
 * Copies the image's health check, shell, exposed ports and volumes into the container's record,
 * because the image can be removed or retagged while the container runs. Shell-form health checks
 * need the shell, routes the ports, and `doctor` the volumes.
 */

import { parseJsonObject, textAt, textsAt } from '../../lib/json/json.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import { type Any, emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import {
  decodeHealthcheck,
  emptyHealthcheck,
  encodeHealthcheck,
  type Healthcheck,
} from '../../proto/gen/specs.ts'
import { listTcpPorts } from '../../rules/routes/exposed-port.ts'
import type { ImageConfig } from '../runtime/node-image.ts'

export const IMAGE_CHECK_EXTENSION = 'io.tsswarm.image-check'

export type ImageCheck = {
  readonly shell: readonly string[]
  readonly imageCheck: Healthcheck
  readonly exposedPorts: readonly number[]
  readonly imageVolumes: readonly string[]
}

const NO_CHECK: ImageCheck = {
  shell: ['/bin/sh', '-c'],
  imageCheck: emptyHealthcheck,
  exposedPorts: [],
  imageVolumes: [],
}

/**
 * Encodes the image's HEALTHCHECK and SHELL settings for storage in containerd's record of the
 * container.
 */
export function formatImageCheck({ shell, healthcheck, ports, volumes }: ImageConfig): Any {
  const check = Buffer.from(encodeHealthcheck(healthcheck ?? emptyHealthcheck)).toString('base64')
  const value = new TextEncoder().encode(JSON.stringify({ shell, check, ports, volumes }))
  return { ...emptyAny, typeUrl: IMAGE_CHECK_EXTENSION, value }
}

/**
 * Reads the image's HEALTHCHECK and SHELL settings from the container's record in containerd.
 * Records from older tsswarm versions lack these settings. For such a record, the function returns
 * an empty health check and the default shell. It does the same if the settings are damaged.
 */
export function parseImageCheck(record: ContainerRecord): ImageCheck {
  return findImageCheck(record) ?? NO_CHECK
}

/** Like `parseImageCheck`, but returns undefined if the settings are damaged. */
export function findImageCheck(record: ContainerRecord): ImageCheck | undefined {
  const extension = record.extensions.get(IMAGE_CHECK_EXTENSION)
  if (extension === undefined) return NO_CHECK
  try {
    const json = parseJsonObject(extension.value, 'the extension of a health check')
    const shell = textsAt(json, 'shell')
    return {
      shell: shell.length === 0 ? NO_CHECK.shell : shell,
      imageCheck: decodeHealthcheck(Buffer.from(textAt(json, 'check'), 'base64')),
      exposedPorts: listTcpPorts(textsAt(json, 'ports')),
      imageVolumes: textsAt(json, 'volumes'),
    }
  } catch {
    return undefined
  }
}
