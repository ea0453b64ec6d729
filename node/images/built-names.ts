/** Asks the managers whether a name belongs to an image that was built in the swarm. */
import { type BuiltName, type HubName, imagePeersService } from '../../proto/gen/images.ts'
import { newClient } from '../../proto/grpc.ts'
import { askManagersPatiently } from '../io/ask-managers.ts'
import type { TransportIdentity } from '../io/node-tls.ts'

/** Throws if no manager answers. */
export function askForBuiltName(
  name: HubName,
  managers: readonly string[],
  identity: TransportIdentity,
): Promise<BuiltName> {
  return askManagersPatiently(managers, identity, (channel, deadlineMs) =>
    newClient(channel, imagePeersService).findBuilt(name, { deadlineMs }),
  )
}
