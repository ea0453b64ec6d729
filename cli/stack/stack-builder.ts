/**
 * Sends the builds of a deployment. A caller who may not use `docker build` gets confined builds,
 * whose images have other names than in the file (docs/builds.md#builds-with-a-token).
 */
import type { Project } from '../../lib/compose/project.ts'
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

type Subject = {
  readonly stack: string
  readonly project: Project
  readonly buildClient?: Invocation['client'] | undefined
}

/** Asks for the caller's rights only if the deployment has something to build. */
export async function openBuilder(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  { stack, project, buildClient }: Subject,
  hasBuilds: boolean,
): Promise<StackBuilder> {
  const given = { world, client: buildClient ?? client }
  const explain = (cause: unknown): never => {
    if (buildClient === undefined || !isCode(cause, 'unauthenticated')) throw cause
    const message = `the builds have the rights of the token that stored the settings for Git, which is no longer valid: set them again with "tsswarm stack follow ${stack}"`
    throw new SwarmError('permission-denied', message, { cause })
  }
  const caller = hasBuilds ? await given.client.ask('GET /whoami', {}).catch(explain) : undefined
  const isConfined =
    caller !== undefined &&
    (project.foreignInBuilds !== undefined || !caller.Allowed['container']?.includes('create'))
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
