/** Connects the backups of the swarm to this node: to its manager, and to the images of all nodes. */
import type {
  BackupReport,
  BackupUpload,
  HostRequest,
  NewBackup,
  OldNode,
  SwarmBackups,
} from '../../api/backup/swarm-backups.ts'
import type { ImagePartRequest, ImagePartStream } from '../../engine/runtime/image-sharing.ts'
import type { Runtime } from '../../engine/runtime/runtime.ts'
import { defined } from '../../lib/assert.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemClock } from '../../lib/io/clock.ts'
import type { Log } from '../../lib/log.ts'
import { canServe } from '../../manager/model/images/holders.ts'
import { getPeerAddr } from '../../manager/model/node.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { type Identity, transportOf } from '../identity/identity.ts'
import { ImageReader } from '../images/image-reader.ts'
import { lazySigner } from '../io/lazy-signer.ts'
import type { RestoredCluster } from '../membership/cluster-creation.ts'

export type NodeBackupsOptions = {
  /** Returns the state with all acknowledged changes. Throws unless this node is a manager. */
  readonly read: () => Promise<View>
  readonly node: {
    readonly identity: Identity | undefined
    planRestore(request: HostRequest): Promise<Node>
    restore(request: HostRequest, read: (host: Node) => Promise<RestoredCluster>): Promise<string>
  }
  readonly runtime: Pick<Runtime, 'sharing' | 'images'>
  readonly log: Log
}

export class NodeBackups implements SwarmBackups {
  readonly #options: NodeBackupsOptions

  constructor(options: NodeBackupsOptions) {
    this.#options = options
  }

  async create(password: Uint8Array, signal: AbortSignal): Promise<NewBackup> {
    const { read, node, log } = this.#options
    const view = await read()
    const peers = new ImageReader({
      identity: () => transportOf(defined(node.identity, 'a manager has an identity')),
      listManagers: () => [],
      log,
    })
    const openPart = async (holder: Node, part: ImagePartRequest): Promise<ImagePartStream> => {
      if (holder.id === node.identity?.claims.nodeId) return this.#openOwn(part, signal)
      if (!canServe(holder)) throw new SwarmError('unavailable', 'it is down or sends no images')
      return peers.read(
        { nodeId: holder.id, addr: getPeerAddr(holder), holder: true },
        part,
        signal,
      )
    }
    const { createBackup } = await import('./create.ts')
    return createBackup(view, {
      password,
      openPart,
      identity: node.identity,
      signal,
      wallMs: systemClock.wallMs(),
    })
  }

  async check(upload: BackupUpload, request: HostRequest | undefined): Promise<BackupReport> {
    const host = request && (await this.#options.node.planRestore(request))
    return (await import('./restore.ts')).checkBackup(upload, host)
  }

  async isAnswering(node: OldNode): Promise<boolean> {
    return (await import('./answering.ts')).isAnswering(node)
  }

  async restore(upload: BackupUpload, request: HostRequest): Promise<string> {
    const { node, runtime, log } = this.#options
    const { prepareRestore } = await import('./restore.ts')
    const options = { images: runtime.images, signer: lazySigner, log }
    const nodeId = await node.restore(request, (host) => prepareRestore(upload, host, options))
    log.warn({ survivors: upload.survivors }, 'the swarm was restored from a backup')
    return nodeId
  }

  async #openOwn(part: ImagePartRequest, signal: AbortSignal): Promise<ImagePartStream> {
    const { sharing } = this.#options.runtime
    for await (const event of sharing?.read(part, { hasCredentials: true, signal }) ?? [])
      if (event.kind === 'found') return event
    throw new SwarmError('not-found', `this node does not have ${part.image}`)
  }
}
