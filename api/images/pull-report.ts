/**
 * Reports image pull progress to Docker clients. `docker pull` draws its progress bars from these
 * reports. A layer is reported only when its progress changes.
 */

import type { LayerProgress, PullEvent } from '../../engine/runtime/node-image.ts'
import {
  formatFamiliar,
  parseReference,
  referenceTarget,
} from '../../lib/docker/image-reference.ts'
import { SHORT_ID_LENGTH } from '../../lib/docker/short-id.ts'
import type { JsonObject } from '../shape/shape.ts'

const COMPLETE = 'Pull complete'

export class PullReport {
  readonly #image: string
  /** The last reported progress of each image layer. */
  readonly #lastReported = new Map<string, string>()
  #isBegun = false

  constructor(image: string) {
    this.#image = image
  }

  /**
   * Returns the progress lines to send for this event. Skips layers whose progress is unchanged.
   */
  toLines(event: PullEvent): readonly JsonObject[] {
    const reference = parseReference(this.#image)
    const lines: JsonObject[] = []
    if (!this.#isBegun)
      lines.push({
        status: `Pulling from ${reference.repository}`,
        id: referenceTarget(reference),
      })
    this.#isBegun = true
    if (event.kind === 'layers')
      return [...lines, ...event.layers.flatMap((each) => this.#layerToLines(each))]
    const rest = [...this.#lastReported].filter(([, said]) => said !== COMPLETE)
    const outcome = event.isNew ? 'Downloaded newer image' : 'Image is up to date'
    return [
      ...lines,
      ...rest.map(([id]) => ({ status: COMPLETE, progressDetail: {}, id })),
      { status: `Digest: ${event.digest}` },
      { status: `Status: ${outcome} for ${formatFamiliar(reference)}` },
    ]
  }

  #layerToLines(layer: LayerProgress): readonly JsonObject[] {
    const id = layer.digest.replace(/^.*:/, '').slice(0, SHORT_ID_LENGTH)
    const line = { ...describe(layer), id }
    const said = line.status === 'Downloading' ? `${line.status} ${layer.bytes}` : line.status
    if (this.#lastReported.get(id) === said) return []
    this.#lastReported.set(id, said)
    return [line]
  }
}

function describe({ bytes, totalBytes, isUnpacked }: LayerProgress): {
  readonly status: string
  readonly progressDetail: JsonObject
} {
  if (isUnpacked) return { status: COMPLETE, progressDetail: {} }
  if (bytes >= totalBytes) return { status: 'Download complete', progressDetail: {} }
  if (bytes === 0) return { status: 'Pulling fs layer', progressDetail: {} }
  return { status: 'Downloading', progressDetail: { current: bytes, total: totalBytes } }
}
