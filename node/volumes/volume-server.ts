/**
 * Sends this node's volumes to other nodes, on the port for images. This file checks who the caller
 * is, and `engine/volumes/data/sender.ts` checks what the caller may read.
 */
import type { VolumeSharing } from '../../engine/runtime/volume-sharing.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { volumeContentService } from '../../proto/gen/volume-streams.ts'
import { addService, type RpcServer } from '../../proto/grpc.ts'
import { getPeerId, type PeerCheck } from '../io/peer-caller.ts'

export type VolumeServerOptions = PeerCheck & {
  readonly sharing: Pick<VolumeSharing, 'serve'>
  readonly log: Log
}

export function addVolumeService(server: RpcServer, options: VolumeServerOptions): void {
  const { sharing, log } = options
  addService(
    server,
    volumeContentService,
    {
      read: async (stream, call) => {
        const exchange = sharing.serve(getPeerId(call, options))
        try {
          for await (const part of exchange(stream, call.signal)) await stream.send(part)
        } catch (cause) {
          if (cause instanceof SwarmError) throw cause
          // The reader reports the failure of the job, so it needs to know of a failing disk too.
          const message = `the volume's home cannot send it: ${messageOf(cause)}`
          throw new SwarmError('aborted', message, { cause })
        }
      },
    },
    {
      admit: (_, call) => void getPeerId(call, options),
      onError: (error) => log.error({ error }, 'could not send a volume because of a bug'),
    },
  )
}
