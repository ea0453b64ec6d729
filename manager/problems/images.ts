/** Finds the images of services that would be lost with one node, or whose builds do not count. */
import { findReference, formatFamiliar } from '../../lib/docker/image-reference.ts'
import { adviseOnBuilder } from '../model/images/builders.ts'
import { listScarceImages } from '../model/images/copies.ts'
import { describeHolders, ImageHolders } from '../model/images/holders.ts'
import { nameOfNode } from '../model/node.ts'
import type { Facts } from './facts.ts'
import { keyOfNode, type Problem, SWARM, subjectOfService, WARNING_DELAY_MS } from './problem.ts'

/** Returns a warning for each such image, unless the swarm has no node that lacks it. */
export function findImageProblems({ view }: Facts): readonly Problem[] {
  return listScarceImages(view)
    .filter(({ holders }) => holders.length < view.nodes.size)
    .map(({ reference, holders, takers }) => ({
      key: `image ${reference.digest}`,
      check: 'images',
      severity: 'warning',
      subject: SWARM,
      title: `image ${formatFamiliar(reference)} is ${describeHolders(holders)}`,
      cause: '',
      fix:
        takers.length > 0
          ? "it is being copied to a second node: if this warning stays, see the leader's log"
          : 'a copy needs two ready nodes with free disk space and image-exchange on',
      follows: holders.map(({ id }) => keyOfNode(id)),
      delayMs: WARNING_DELAY_MS,
    }))
}

/** Returns a warning for each service whose tag a node has built last that may not decide about it. */
export function findStrayBuilds({ view }: Facts): readonly Problem[] {
  const holders = new ImageHolders(view)
  return [...(holders.isEmpty ? [] : view.services.list())].flatMap(
    (service): readonly Problem[] => {
      const reference = findReference(service.spec?.task?.container?.image ?? '')
      const tag = reference && { ...reference, digest: undefined }
      const stray = tag && holders.findIgnored(tag)
      if (!tag || !stray || stray.image.digest === reference.digest) return []
      const subject = subjectOfService(service)
      return [
        {
          key: `build ${service.id}`,
          check: 'images',
          severity: 'warning',
          subject,
          title: `service ${subject.name} does not get the build of ${formatFamiliar(tag)} on ${nameOfNode(stray.node)}`,
          cause: 'that node is not a builder',
          fix: adviseOnBuilder(stray.node),
        },
      ]
    },
  )
}
