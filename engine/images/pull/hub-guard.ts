/**
 * Keeps the names of images that were built in the swarm away from Docker Hub. It guards each
 * request that cannot use other nodes: pulls, the base images of builds, and lookups of digests and
 * tags. `sources.ts` does the same for tasks that can use other nodes.
 */
import {
  DOCKER_HUB,
  formatFamiliar,
  formatReference,
  type ImageReference,
} from '../../../lib/docker/image-reference.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { FindBuiltName } from '../../runtime/image-sharing.ts'

type Scope = { readonly allTags?: boolean }

export class HubGuard {
  #findBuiltName: FindBuiltName | undefined

  askWith(findBuiltName: FindBuiltName): void {
    this.#findBuiltName = findBuiltName
  }

  /** Throws if the name must not be sent to its registry. `allTags` checks the whole repository. */
  async check(reference: ImageReference, { allTags = false }: Scope = {}): Promise<void> {
    if (reference.registry !== DOCKER_HUB || this.#findBuiltName === undefined) return
    const familiar = formatFamiliar(reference)
    const name = allTags ? familiar.replace(/[:@].*/, '') : familiar
    const question = { image: formatReference(reference), allTags }
    const { whereabouts } = await this.#findBuiltName(question).catch((cause: unknown) => {
      if (!(cause instanceof SwarmError)) throw cause
      const message = `no manager says whether image ${name} was built in the swarm, so Docker Hub is not asked (${cause.message}): to pull it anyway, name it registry-1.${question.image}`
      throw new SwarmError('unavailable', message, { cause, retriable: true })
    })
    if (whereabouts === '') return
    throw new SwarmError(
      'not-found',
      `image ${name} was built in the swarm and is ${whereabouts}, so Docker Hub is not asked: use it there, copy it with save and load, or remove it with tsswarm image rm to pull that name`,
    )
  }
}
