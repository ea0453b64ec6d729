/**
 * Sends the builds of a deployment. A caller who may not use `docker build` gets confined builds,
 * whose images have other names than in the file (docs/builds.md#builds-with-a-token).
 */
import type { Project } from '../../lib/compose/project.ts'
import type { BuildInputs } from '../../lib/dockerfile/build-inputs.ts'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import { at, type Json } from '../../lib/json/json.ts'
import { toConfinedImage } from '../../rules/builds/confined-images.ts'
import { requestBuild } from '../build/request-build.ts'
import type { Client } from '../client.ts'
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
  /** Describes another token's variable that the builds use. */
  readonly foreignInput?: string | undefined
  readonly buildClient?: Client | undefined
}

/** Asks for the caller's rights only if the deployment has something to build. */
export async function openBuilder(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  { stack, foreignInput, buildClient }: Subject,
  hasBuilds: boolean,
): Promise<StackBuilder> {
  const explain = (cause: unknown): never => {
    if (!isCode(cause, 'unauthenticated')) throw cause
    const message = `the builds have the rights of the token that stored the settings for Git, which is no longer valid: set them again with "tsswarm stack follow ${stack}"`
    throw new SwarmError('permission-denied', message, { cause })
  }
  const caller = hasBuilds ? await client.ask('GET /whoami', {}) : undefined
  const author = caller && (await buildClient?.ask('GET /whoami', {}).catch(explain))
  const [isLimited, hasLimitedAuthor] = [caller, author].map(
    (each) => each !== undefined && !each.Allowed['container']?.includes('create'),
  )
  const isForeign =
    foreignInput !== undefined ||
    (isLimited && !!author && !caller?.Grants.includes('host-network'))
  const isConfined = hasBuilds && !!(isForeign || isLimited || hasLimitedAuthor)
  const given = { world, client: (hasLimitedAuthor && buildClient) || client }
  return {
    stack,
    isConfined,
    nameOf: (image) => (isConfined ? toConfinedImage(image, stack) : image),
    async *build(query, context, secrets) {
      const open = new URLSearchParams([...query, ['forcerm', '1'], ['stack', stack]])
      if (!isConfined) return yield* requestBuild(given, open, context, secrets)
      if (foreignInput !== undefined && secrets.size > 0)
        throw refusal(
          `the builds use ${foreignInput}, so they cannot get your secrets: set that variable in your environment, or store it yourself`,
        )
      const confined = new URLSearchParams(query)
      if (isForeign) confined.set('foreign', '1')
      yield* requestBuild(given, confined, context, secrets, stack)
    },
  }
}

/** Describes a variable of another token in a service that is built, or that has a large folder. */
export function findForeignInput(
  { model, foreignInputs }: Project,
  extended: readonly (string | undefined)[] = [],
): string | undefined {
  const isBuilt = (key: string): boolean =>
    extended.includes(key) || at(model, 'services', key, 'build') !== undefined
  return [...(foreignInputs ?? [])].find(([key]) => isBuilt(key))?.[1]
}
