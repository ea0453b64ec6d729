/** The message for the features of builds that only a real BuildKit has. */
import { SwarmError } from '../errors.ts'

export const BUILDKIT_HINT =
  'start BuildKit with "docker buildx create --use", and build with "docker buildx build --load"'

/** Returns the error for such a feature. */
export function needsBuildKit(what: string): SwarmError {
  return new SwarmError(
    'unimplemented',
    `the builder of this node does not support ${what}: ${BUILDKIT_HINT}`,
  )
}
