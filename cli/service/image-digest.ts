/**
 * Pins the image in a service's spec to the current digest of its tag. All nodes then run the same
 * image, even if the tag is moved later. If the user then updates the service to the same tag, it
 * gets the new image.
 *
 * The daemon looks up the digest in the registry. If that fails, the command prints a warning and
 * uses the plain tag. Images that were loaded manually need no registry.
 */
import { SwarmError } from '../../lib/errors.ts'
import { type Json, listAt, setAt, textAt } from '../../lib/json.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'

const IMAGE = ['TaskTemplate', 'ContainerSpec', 'Image']
/**
 * Digest lookup errors that need no warning: the image was loaded manually, the nodes' runtime does
 * not use images, or the image name is invalid (the daemon reports that later anyway).
 */
const QUIET_CODES: readonly string[] = ['already-exists', 'unimplemented', 'invalid-argument']
const PLATFORMS = ['TaskTemplate', 'Placement', 'Platforms']

export async function pinImage(
  { client, world }: { readonly client: Client; readonly world: World },
  spec: Json,
  headers: Readonly<Record<string, string>>,
): Promise<Json> {
  const image = textAt(spec, ...IMAGE)
  if (image.includes('@')) return spec
  const found = await ask(client, image, headers).catch((error: unknown) => {
    // An error without an HTTP status means that the daemon is unreachable. Creating or updating
    // the service would fail too, so the error is thrown instead of being printed as a warning.
    if (!(error instanceof SwarmError) || error.facts['status'] === undefined) throw error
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
      // ARM nodes report the architecture `armv6l` or `armv7l`, while their images say `arm`, so
      // the two would never match. `arm` is therefore replaced with an empty string, which matches
      // any architecture.
      Architecture: textAt(platform, 'architecture').replace(/^arm$/, ''),
      OS: textAt(platform, 'os'),
    }))
    .filter(({ OS }) => OS !== 'unknown')
  const tagged = /:[^/]+$/.test(image) ? image : `${image}:latest`
  return setAt(setAt(spec, IMAGE, `${tagged}@${digest}`), PLATFORMS, platforms)
}

function ask(
  client: Client,
  image: string,
  headers: Readonly<Record<string, string>>,
): Promise<Json> {
  return client.get(`/distribution/${encodeURI(image)}/json`, {}, headers)
}
