/** Checks for `tsswarm doctor` whether an image that services need would be lost with one node. */
import { formatFamiliar } from '../../lib/docker/image-reference.ts'
import { listScarceImages } from '../../manager/model/images/copies.ts'
import { describeHolders } from '../../manager/model/images/holders.ts'
import type { View } from '../../manager/store/view.ts'
import type { Finding } from './findings.ts'

/** Returns a warning for each such image, unless the swarm has no node that lacks it. */
export function checkImages(view: View): readonly Finding[] {
  const nodeCount = [...view.nodes.list()].length
  return listScarceImages(view)
    .filter(({ holders }) => holders.length < nodeCount)
    .map(({ reference, holders, takers }) => {
      const down = holders.find(({ status }) => status?.state === 'down')
      return {
        check: 'images',
        result: 'warning',
        message: `image ${formatFamiliar(reference)} is ${describeHolders(holders)}`,
        advice:
          takers.length > 0
            ? "it is being copied to a second node: if this warning stays, see the leader's log"
            : 'a copy needs two ready nodes with this version, free disk space and image-exchange on',
        ...(down === undefined ? {} : { causeId: down.id }),
      }
    })
}
