/**
 * Describes an image in LLB, BuildKit's low-level build format. buildx needs this when one build
 * uses the result of another. buildx fetches the description from the first build and includes it
 * in the request for the second build.
 */
import { hash } from 'node:crypto'
import {
  type Definition,
  decodeOperation,
  encodeOperation,
} from '../../../proto/gen/buildkit/gateway.ts'

const IMAGE_SCHEME = 'docker-image://'

export function newDefinition(imageId: string): Definition {
  const image = encodeOperation({ inputs: [], source: { identifier: IMAGE_SCHEME + imageId } })
  const digest = `sha256:${hash('sha256', image)}`
  const result = encodeOperation({ inputs: [{ digest }], source: undefined })
  return { operations: [image, result], metadata: new Map([[digest, {}]]) }
}

/**
 * Returns the ID or name of the image that an LLB definition refers to. Returns undefined if the
 * definition is anything other than a plain image reference.
 */
export function findImage({ operations }: Definition): string | undefined {
  const [first] = operations
  if (first === undefined || operations.length !== 2) return undefined
  const identifier = decodeOperation(first).source?.identifier ?? ''
  return identifier.startsWith(IMAGE_SCHEME) ? identifier.slice(IMAGE_SCHEME.length) : undefined
}
