/**
 * Reads display-only image metadata: labels, origin and history. `manifest.ts` reads the settings
 * that containers need. The image may come from an untrusted source, so invalid fields are treated
 * as missing.
 */

import {
  labelsAt,
  objectAt,
  objectsAt,
  parseJsonObject,
  textAt,
  textsAt,
} from '../../../lib/json/json.ts'
import type { ImageDetails } from '../../runtime/node-image.ts'
import { parseImageConfig } from './manifest.ts'

export type ParsedDetails = ImageDetails & {
  readonly createdMs: number
  readonly labels: ReadonlyMap<string, string>
}

export function parseImageDetails(bytes: Uint8Array, what: string): ParsedDetails {
  const document = parseJsonObject(bytes, what)
  const config = objectAt(document, 'config')
  const containerId = textAt(document, 'container')
  const image = textAt(document, 'container_config', 'Image')
  const origin = { containerId, image, imageId: textAt(document, 'parent') }
  return {
    ...parseImageConfig(bytes, what),
    createdMs: parseTime(textAt(document, 'created')),
    labels: labelsAt(config, 'Labels'),
    osVersion: textAt(document, 'os.version'),
    author: textAt(document, 'author'),
    comment: textAt(document, 'comment'),
    dockerVersion: textAt(document, 'docker_version'),
    ...(containerId === '' ? {} : { origin }),
    onBuild: textsAt(config, 'OnBuild'),
    history: objectsAt(document, 'history').map((step) => ({
      createdMs: parseTime(textAt(step, 'created')),
      createdBy: textAt(step, 'created_by'),
      comment: textAt(step, 'comment'),
      hasLayer: step['empty_layer'] !== true,
    })),
  }
}

/** Parses a timestamp. Returns 0 if it is missing or is in year 1 (Go's zero time). */
function parseTime(text: string): number {
  return Math.max(0, Date.parse(text) || 0)
}
