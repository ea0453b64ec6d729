/** Asks the managers which of this node's images and volumes a clean-up must spare. */
import {
  type CleanUpCandidates,
  imagePeersService,
  type NeededObjects,
} from '../proto/gen/images.ts'
import { newClient } from '../proto/grpc.ts'
import { CLEAN_UP_CANDIDATES_MAX } from '../rules/node-reports.ts'
import { askManagers, CALL_MS } from './io/ask-managers.ts'
import type { TransportIdentity } from './io/node-tls.ts'

export async function askForNeeded(
  { images, volumes }: CleanUpCandidates,
  managers: readonly string[],
  identity: TransportIdentity,
): Promise<NeededObjects> {
  const answers: NeededObjects[] = []
  for (let at = 0; at < Math.max(images.length, volumes.length); at += CLEAN_UP_CANDIDATES_MAX) {
    const end = at + CLEAN_UP_CANDIDATES_MAX
    const some = { images: images.slice(at, end), volumes: volumes.slice(at, end) }
    answers.push(
      await askManagers(managers, identity, (channel) =>
        newClient(channel, imagePeersService).findNeeded(some, { deadlineMs: CALL_MS }),
      ),
    )
  }
  return {
    images: answers.flatMap((each) => each.images),
    volumes: answers.flatMap((each) => each.volumes),
  }
}
