/**
 * Says for which stack an image was built (docs/claims.md). The image's own config has the answer,
 * so it reaches every copy and outlives the stack. `manager/model/claims/images.ts` has the owners.
 */
import { STACK_NAME } from '../../lib/docker/names.ts'
import { CONFINED_LABEL } from './confined-images.ts'

/** The label of a build for a stack that is not confined. Its value is the stack. */
export const BUILT_FOR_LABEL = 'tsswarm.built-for'

/** The builder sets the label of a confined build, whatever its Dockerfile says. */
export function findImageStack(labels: ReadonlyMap<string, string>): string | undefined {
  const stack = labels.get(CONFINED_LABEL) ?? labels.get(BUILT_FOR_LABEL)
  return stack !== undefined && STACK_NAME.test(stack) ? stack : undefined
}
