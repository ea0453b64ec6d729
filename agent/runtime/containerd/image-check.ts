/**
 * Copies the image's health check and shell into the container's record, because the image can be
 * removed or retagged while the container runs. The shell is needed for shell-form health checks.
 */

import { parseJsonObject, textAt, textsAt } from '../../../lib/json.ts'
import type { Container as ContainerRecord } from '../../../proto/gen/containerd/containers.ts'
import { type Any, emptyAny } from '../../../proto/gen/google/protobuf/any.ts'
import {
  decodeHealthcheck,
  emptyHealthcheck,
  encodeHealthcheck,
  type Healthcheck,
} from '../../../proto/gen/specs.ts'
import type { ImageConfig } from '../../../proto/node-image.ts'

export const IMAGE_CHECK_EXTENSION = 'io.tsswarm.image-check'

const SHELL_DEFAULT = ['/bin/sh', '-c']

/**
 * Encodes the image's HEALTHCHECK and SHELL settings for storage in containerd's record of the
 * container.
 */
export function formatImageCheck({ shell, healthcheck }: ImageConfig): Any {
  const check = Buffer.from(encodeHealthcheck(healthcheck ?? emptyHealthcheck)).toString('base64')
  const value = new TextEncoder().encode(JSON.stringify({ shell, check }))
  return { ...emptyAny, typeUrl: IMAGE_CHECK_EXTENSION, value }
}

/**
 * Reads the image's HEALTHCHECK and SHELL settings from the container's record in containerd.
 * Records from older tsswarm versions lack these settings. For such a record, the function returns
 * an empty health check and the default shell.
 */
export function parseImageCheck(record: ContainerRecord): {
  readonly shell: readonly string[]
  readonly imageCheck: Healthcheck
} {
  const extension = record.extensions.get(IMAGE_CHECK_EXTENSION)
  if (extension === undefined) return { shell: SHELL_DEFAULT, imageCheck: emptyHealthcheck }
  const json = parseJsonObject(extension.value, 'the extension of a health check')
  const shell = textsAt(json, 'shell')
  return {
    shell: shell.length === 0 ? SHELL_DEFAULT : shell,
    imageCheck: decodeHealthcheck(Buffer.from(textAt(json, 'check'), 'base64')),
  }
}
