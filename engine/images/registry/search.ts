/**
 * Searches a registry for images, as `docker search` does. Docker Hub and a few other registries
 * support this. The response is untrusted, so invalid fields are treated as missing.
 */

import { parseRegistryAuth } from '../../../lib/docker/registry-auth.ts'
import { refusal } from '../../../lib/errors.ts'
import { integerAt, objectsAt, parseJsonObject, textAt } from '../../../lib/json/json.ts'
import type { FoundImage, SearchRequest } from '../../runtime/node-image.ts'
import type { Registry } from './registry.ts'

const SEARCH_TIMEOUT_MS = 15_000

export async function searchImages(
  registry: Pick<Registry, 'readPage'>,
  { term, limit, registryAuth }: SearchRequest,
): Promise<readonly FoundImage[]> {
  if (term.includes('://'))
    throw refusal(`invalid repository name: repository name (${term}) should not have a scheme`)
  const [first = '', ...rest] = term.split('/')
  const isHost = rest.length > 0 && (/[.:]/.test(first) || first === 'localhost')
  const name = isHost ? rest.join('/') : term.replace(/^library\//, '')
  const query = new URLSearchParams({ q: name, n: String(limit) })
  const bytes = await registry.readPage(isHost ? first : 'docker.io', `/v1/search?${query}`, {
    credentials: parseRegistryAuth(registryAuth),
    signal: AbortSignal.timeout(SEARCH_TIMEOUT_MS),
  })
  return objectsAt(parseJsonObject(bytes, 'the result of the search'), 'results').map((found) => ({
    name: textAt(found, 'name'),
    description: textAt(found, 'description'),
    stars: integerAt(found, 'star_count'),
    isOfficial: found['is_official'] === true,
  }))
}
