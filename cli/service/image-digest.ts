/**
 * Pins the image in a service's spec to the current digest of its tag. All nodes then run the same
 * image, even if the tag is moved later. To switch to the tag's new image, the user updates the
 * service with the same tag, which looks up the digest again.
 *
 * The daemon looks up the digest in the registry. If the lookup fails, the command uses the plain
 * tag and prints a warning. The warning is omitted for manually loaded images, which need no
 * registry.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { IMAGE, PLATFORMS } from '../../lib/docker/spec-paths.ts'
import { type Json, listAt, setAt, textAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'

/**
 * The CLI prints no warning if an image digest lookup fails with these codes:
 * - `already-exists`: The image exists only locally, not in a registry.
 * - `unimplemented`: The nodes run tasks as plain processes, without images.
 * - `invalid-argument`: The image name is invalid. The daemon reports that later.
 */
const QUIET_CODES: readonly string[] = ['already-exists', 'unimplemented', 'invalid-argument']

/** With `needsAnswer`, a registry that cannot be reached is an error instead of a warning. */
export async function pinImage(
  { client, world }: { readonly client: Client; readonly world: World },
  spec: Json,
  headers: Readonly<Record<string, string>>,
  { needsAnswer = false }: { readonly needsAnswer?: boolean } = {},
): Promise<Json> {
  const image = textAt(spec, ...IMAGE)
  if (image.includes('@')) return spec
  // A stack may have a login of its own.
  const stack = textAt(spec, 'Labels', STACK_LABEL) || undefined
  const path = `/distribution/${encodeURI(image)}/json`
  const found = await client.get(path, { stack }, headers).catch((error: unknown) => {
    // An error without an HTTP status means that the daemon is unreachable. Creating or updating
    // the service would fail too, so the error is thrown instead of being printed as a warning.
    if (!(error instanceof DaemonRefusal)) throw error
    if (needsAnswer && error.code === 'unavailable') throw error
    if (!QUIET_CODES.includes(error.code))
      world.warn(
        `image ${image} is not pinned to a digest, so nodes may run different versions of it: ${error.message}`,
      )
    return undefined
  })
  const digest = textAt(found, 'Descriptor', 'digest')
  if (digest === '') return spec
  const platforms = listAt(found, 'Platforms')
    .map((platform) => ({
      // Tasks run only on nodes that match the image's architecture. ARM images say `arm`, but ARM
      // nodes report `armv6l` or `armv7l`. So replace `arm` with an empty string, which matches any
      // architecture.
      Architecture: textAt(platform, 'architecture').replace(/^arm$/, ''),
      OS: textAt(platform, 'os'),
    }))
    .filter(({ OS }) => OS !== 'unknown')
  const tagged = /:[^/]+$/.test(image) ? image : `${image}:latest`
  return setAt(setAt(spec, IMAGE, `${tagged}@${digest}`), PLATFORMS, platforms)
}
