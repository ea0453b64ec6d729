/**
 * Reports image push progress to Docker clients. `docker push` draws its progress bars from these
 * reports. A layer is reported only when its progress changes.
 */

import type { LayerUpload, PushEvent } from '../../engine/runtime/node-image.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { SHORT_ID_LENGTH } from '../../lib/docker/short-id.ts'
import type { JsonObject } from '../shape/shape.ts'

export class PushReport {
  readonly #tag: string
  /** The last reported progress of each image layer. */
  readonly #lastReported = new Map<string, string>()

  constructor(tag: string) {
    this.#tag = tag
  }

  /**
   * Returns the progress lines to send for this event. Skips layers whose progress is unchanged.
   */
  toLines(event: PushEvent): readonly JsonObject[] {
    if (event.kind === 'layers') return event.layers.flatMap((layer) => this.#layerToLines(layer))
    const { digest, sizeBytes: size } = event
    return [
      { status: `${this.#tag}: digest: ${digest} size: ${size}` },
      { progressDetail: {}, aux: { Tag: this.#tag, Digest: digest, Size: size } },
    ]
  }

  #layerToLines(layer: LayerUpload): readonly JsonObject[] {
    const id = layer.id.replace(/^.*:/, '').slice(0, SHORT_ID_LENGTH)
    const line = { ...describe(layer), id }
    const text = JSON.stringify(line)
    if (this.#lastReported.get(id) === text) return []
    this.#lastReported.set(id, text)
    return [line]
  }
}

export function beginPush(image: string): JsonObject {
  const { registry, repository } = parseReference(image)
  return { status: `The push refers to repository [${registry}/${repository}]` }
}

function describe(layer: LayerUpload): {
  readonly status: string
  readonly progressDetail: JsonObject
} {
  const { state, bytes, totalBytes, from } = layer
  switch (state) {
    case 'preparing':
      return { status: 'Preparing', progressDetail: {} }
    case 'pushing':
      return { status: 'Pushing', progressDetail: { current: bytes, total: totalBytes } }
    case 'pushed':
      return { status: 'Pushed', progressDetail: {} }
    case 'exists':
      return { status: 'Layer already exists', progressDetail: {} }
    case 'mounted':
      return { status: `Mounted from ${from}`, progressDetail: {} }
    default:
      return state satisfies never
  }
}
