/**
 * Converts the `build` sections of a Compose project to a list of images to build. Each key of such
 * a section is either supported, ignored with a note, or refused with an error that names its line.
 * `cli/stack/build-images.ts` builds the images.
 */

import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { isAbsolute, isWindowsAbsolute } from '../../lib/compose/host-path.ts'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { BUILDKIT_HINT } from '../../lib/dockerfile/needs-buildkit.ts'
import { isEqual } from '../../lib/equal.ts'
import type { SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { readData } from './file-data.ts'
import { note, type StackContext, toUlimits } from './mapping.ts'

export type Build = {
  /** The image name as written in the Compose file. */
  readonly image: string
  /** The absolute path of the build context. */
  readonly folder: string
  /** The Dockerfile's path, either absolute or relative to `folder`. */
  readonly dockerfile: string
  /** The Dockerfile's text, if it is inlined in the Compose file. */
  readonly inline: string | undefined
  /** The query parameters for `POST /build`. */
  readonly query: readonly (readonly [string, string])[]
  /**
   * The names under which the image is pushed. These are all of its names that include a registry
   * host.
   */
  readonly pushed: readonly string[]
  /** Whether the image is built even if its files and settings have not changed. */
  readonly isAlways: boolean
}

export type ServiceBuild = Build & {
  /** The function that reads each secret, by ID. A secret need only exist if the image is built. */
  readonly secrets: ReadonlyMap<string, () => Uint8Array>
  /** Returns an error that points to the line of the given key in the service's `build` section. */
  readonly refuse: (key: string, reason: string) => SwarmError
}

const OTHER_TOOL_HINT = `${BUILDKIT_HINT}, then deploy with --no-build`
const REFUSED = [
  ...['additional_contexts', 'entitlements', 'no_cache_filter', 'privileged'],
  ...['provenance', 'sbom', 'ssh'],
]
const WITHOUT_EFFECT = ['cache_from', 'cache_to']

/**
 * Returns the image name of a service. If the service has no `image` key, the name is
 * `<stack>-<service>`, as with Docker Compose.
 */
export function imageOf(stack: string, name: string, service: Json): string {
  return textAt(service, 'image') || `${stack}-${name}`.toLowerCase()
}

/** Returns one build for each image. Services with the same image must have the same `build`. */
export function listBuilds(context: StackContext): readonly ServiceBuild[] {
  const builds = new Map<
    string,
    Build & { readonly name: string; readonly references: readonly Json[] }
  >()
  const refuseKey = (name: string, key: string, reason: string): SwarmError =>
    context.project.refuse(['services', name, 'build', ...(key === '' ? [] : [key])], reason)
  mapOrRefuse(Object.entries(objectAt(context.project.model, 'services')), ([name, service]) => {
    if (at(service, 'build') === undefined) return
    checkKeys(at(service, 'build'), (key, reason) => refuseKey(name, key, reason))
    for (const key of WITHOUT_EFFECT.filter((each) => at(service, 'build', each) !== undefined))
      note({ ...context, name }, `build.${key}`, 'has no effect: the node uses its own cache')
    const references = listAt(service, 'build', 'secrets')
    for (const key of ['uid', 'gid', 'mode'])
      if (references.some((each) => at(each, key) !== undefined))
        note({ ...context, name }, `build.secrets.${key}`, 'has no effect: set it in RUN --mount')
    const build = { ...toBuild(imageOf(context.stack, name, service), service), references }
    if (build.image.includes('@'))
      throw refuseKey(name, '', 'the image of a build cannot have a digest: use a tag')
    const other = builds.get(fullNameOf(build.image))
    if (other === undefined) builds.set(fullNameOf(build.image), { ...build, name })
    else if (!isEqual(other, { ...build, name: other.name }))
      throw refuseKey(name, '', `service ${other.name} builds ${build.image} with other settings`)
  })
  return [...builds.values()].map(({ name, references, ...build }) => ({
    ...build,
    secrets: new Map(
      references.map((each) =>
        mapSecret(each, context, (reason) => refuseKey(name, 'secrets', reason)),
      ),
    ),
    refuse: (key, reason) => refuseKey(name, key, reason),
  }))
}

/** Returns the keys of the secrets that only builds and logins use. The swarm does not store them. */
export function listBuildOnlySecrets(model: Json): ReadonlySet<string> {
  const sourcesAt = (...path: readonly string[]): readonly string[] =>
    Object.values(objectAt(model, 'services')).flatMap((service) =>
      listAt(service, ...path).map((each) => textAt(each, 'source')),
    )
  const ofBackups = Object.values(objectAt(model, 'volumes')).flatMap((volume) =>
    ['password_secret', 'credentials_secret'].map((key) =>
      textAt(volume, 'x-tsswarm', 'backup', key),
    ),
  )
  const stored = new Set([...sourcesAt('secrets'), ...ofBackups])
  const ofLogins = Object.values(objectAt(model, 'x-tsswarm', 'registries')).map((login) =>
    textAt(login, 'password_secret'),
  )
  return new Set([...sourcesAt('build', 'secrets'), ...ofLogins].filter((key) => !stored.has(key)))
}

function mapSecret(
  reference: Json,
  context: StackContext,
  refuse: (reason: string) => SwarmError,
): readonly [string, () => Uint8Array] {
  const source = textAt(reference, 'source')
  const secret = at(context.project.model, 'secrets', source)
  if (at(secret, 'external') === true || at(secret, 'driver') !== undefined)
    throw refuse(`${source} is external, so its data cannot be read: use file or environment`)
  return [
    textAt(reference, 'target') || source,
    () => readData(['secrets', source], secret, context),
  ]
}

/**
 * Normalises an image name by adding the default registry and tag, so that `shop` and `shop:latest`
 * are equal.
 */
export function fullNameOf(image: string): string {
  return formatReference(parseReference(image))
}

function checkKeys(build: Json, refuse: ServiceBuild['refuse']): void {
  const isOff = (value: Json): boolean => [undefined, false, 'false'].some((off) => off === value)
  const refused = REFUSED.find((key) => !isOff(at(build, key)))
  if (refused !== undefined)
    throw refuse(
      refused,
      `this setting is not supported when building during a deployment: ${OTHER_TOOL_HINT}`,
    )
  if (!['', 'default'].includes(textAt(build, 'isolation')))
    throw refuse('isolation', 'it only applies to Windows')
  if (listAt(build, 'platforms').length > 1)
    throw refuse('platforms', `a node builds only for its own platform: ${OTHER_TOOL_HINT}`)
  if (![isAbsolute, isWindowsAbsolute].some((holds) => holds(textAt(build, 'context'))))
    throw refuse('context', 'only a folder is supported: clone the repository, and name its folder')
}

function toBuild(image: string, service: Json): Build {
  const build = at(service, 'build')
  const names = [...new Set([image, ...textsAt(build, 'tags')])]
  const ulimits = toUlimits(at(build, 'ulimits'))
  const query: Build['query'] = [
    ...names.map((name) => ['t', name] as const),
    ...textsAt(build, 'extra_hosts').map((host) => ['extrahosts', host.replace('=', ':')] as const),
    ['buildargs', JSON.stringify(objectAt(build, 'args'))],
    ['labels', JSON.stringify(objectAt(build, 'labels'))],
    ['ulimits', JSON.stringify(ulimits)],
    ['target', textAt(build, 'target')],
    ['networkmode', textAt(build, 'network')],
    ['shmsize', String(at(build, 'shm_size') ?? '')],
    ['platform', textsAt(build, 'platforms')[0] ?? textAt(service, 'platform')],
    ['nocache', at(build, 'no_cache') === true ? '1' : ''],
    ['pull', at(build, 'pull') === true ? '1' : ''],
  ]
  return {
    image,
    folder: textAt(build, 'context'),
    dockerfile: textAt(build, 'dockerfile'),
    inline: textAt(build, 'dockerfile_inline') || undefined,
    query: query.filter(([, value]) => value !== ''),
    pushed: names.filter((name) => name.startsWith(`${parseReference(name).registry}/`)),
    isAlways: at(service, 'pull_policy') === 'build',
  }
}
