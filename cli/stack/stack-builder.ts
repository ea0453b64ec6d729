/**
 * Sends the builds of a deployment. A caller who may not use `docker build` gets confined builds,
 * whose images have other names than in the file (docs/builds.md#builds-with-a-token).
 */
import type { BuildInputs } from '../../lib/dockerfile/build-inputs.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import { toConfinedImage } from '../../rules/builds/confined-images.ts'
import { requestBuild } from '../build/request-build.ts'
import type { Invocation } from '../command.ts'

export type StackBuilder = {
  readonly stack: string
  readonly isConfined: boolean
  /** Returns the name that a build gives to an image which the file names. */
  nameOf(image: string): string
  build(
    query: URLSearchParams,
    context: AsyncIterable<Uint8Array | string>,
    secrets: BuildInputs['secrets'],
  ): AsyncIterable<Json>
}

/** Asks for the caller's rights only if the deployment has something to build. */
export async function openBuilder(
  given: Pick<Invocation, 'world' | 'client'>,
  stack: string,
  hasBuilds: boolean,
): Promise<StackBuilder> {
  const caller = hasBuilds ? await given.client.ask('GET /whoami', {}) : undefined
  const isConfined = caller !== undefined && !caller.Allowed['container']?.includes('create')
  return {
    stack,
    isConfined,
    nameOf: (image) => (isConfined ? toConfinedImage(image, stack) : image),
    async *build(query, context, secrets) {
      const open = new URLSearchParams([...query, ['forcerm', '1'], ['stack', stack]])
      if (!isConfined) return yield* requestBuild(given, open, context, secrets)
      try {
        yield* requestBuild(given, query, context, secrets, stack)
      } catch (cause) {
        if (!isCode(cause, 'not-found')) throw cause
        const message = 'this manager is too old to build with your token, and needs an upgrade'
        throw new SwarmError('permission-denied', message, { cause })
      }
    },
  }
}
