/**
 * The gRPC client for containerd. It holds one connection, the generated service stubs, and the
 * options that all calls share: namespace, lease and deadline. If several tsswarm nodes run on one
 * host, each has its own containerd, and all use the same namespace name.
 */

import { isCode, messageOf } from '../../lib/errors.ts'
import { containersService } from '../../proto/gen/containerd/containers.ts'
import { contentService } from '../../proto/gen/containerd/content.ts'
import { diffService } from '../../proto/gen/containerd/diff.ts'
import { eventsService } from '../../proto/gen/containerd/events.ts'
import { imagesService } from '../../proto/gen/containerd/images.ts'
import { leasesService } from '../../proto/gen/containerd/leases.ts'
import { namespacesService } from '../../proto/gen/containerd/namespaces.ts'
import { snapshotsService } from '../../proto/gen/containerd/snapshots.ts'
import { tasksService } from '../../proto/gen/containerd/tasks.ts'
import { versionService } from '../../proto/gen/containerd/version.ts'
import { type Channel, newChannel, newClient } from '../../proto/grpc.ts'
import type { CallOptions, Client } from '../../proto/rpc.ts'

export const NAMESPACE = 'tsswarm'

const DEADLINE_MS = 30_000
/**
 * The maximum size of a gRPC message, in bytes. It is enough for a list of several thousand
 * containers with their settings.
 */
const MESSAGE_BYTES_MAX: number = 64 * 1024 ** 2

export type ContainerdClient = {
  readonly containers: Client<typeof containersService>
  readonly content: Client<typeof contentService>
  readonly diff: Client<typeof diffService>
  readonly events: Client<typeof eventsService>
  readonly images: Client<typeof imagesService>
  readonly leases: Client<typeof leasesService>
  readonly namespaces: Client<typeof namespacesService>
  readonly snapshots: Client<typeof snapshotsService>
  readonly tasks: Client<typeof tasksService>
  readonly version: Client<typeof versionService>
  close(): void
}

export type ContainerdCall = {
  /**
   * The ID of a containerd lease. While the lease exists, containerd's garbage collector keeps all
   * objects that this call creates.
   */
  readonly leaseId?: string
  readonly signal?: AbortSignal
  /** The time limit for the call. Infinity means no limit. The default is 30 s. */
  readonly deadlineMs?: number
}

/**
 * Returns a client that connects to containerd when it is first used, and reconnects when the
 * connection is lost.
 */
export function newContainerdClient(address: string): ContainerdClient {
  const channel: Channel = newChannel(address, {
    credentials: { kind: 'insecure' },
    messageBytesMax: MESSAGE_BYTES_MAX,
  })
  return {
    containers: newClient(channel, containersService),
    content: newClient(channel, contentService),
    diff: newClient(channel, diffService),
    events: newClient(channel, eventsService),
    images: newClient(channel, imagesService),
    leases: newClient(channel, leasesService),
    namespaces: newClient(channel, namespacesService),
    snapshots: newClient(channel, snapshotsService),
    tasks: newClient(channel, tasksService),
    version: newClient(channel, versionService),
    close: () => channel.close(),
  }
}

/**
 * Resolves once the containerd at `address` answers, however long that takes. After each attempt
 * that cannot reach containerd, it waits for `pause`.
 */
export async function untilContainerdAnswers(
  address: string,
  pause: (reason: string) => Promise<void>,
): Promise<void> {
  const client = newContainerdClient(address)
  try {
    for (;;) {
      try {
        await client.version.version({}, inNamespace({ deadlineMs: Infinity }))
        return
      } catch (error) {
        if (!isCode(error, 'unavailable')) throw error
        await pause(messageOf(error))
      }
    }
  } finally {
    client.close()
  }
}

/** Returns the options of a gRPC call in tsswarm's containerd namespace. */
export function inNamespace(call: ContainerdCall = {}): CallOptions {
  const { leaseId, signal, deadlineMs = DEADLINE_MS } = call
  return {
    metadata: {
      'containerd-namespace': NAMESPACE,
      ...(leaseId === undefined ? {} : { 'containerd-lease': leaseId }),
    },
    ...(signal === undefined ? {} : { signal }),
    ...(deadlineMs === Infinity ? {} : { deadlineMs }),
  }
}

/** Returns undefined if the error means that an object already exists. Throws any other error. */
export function ignoreExisting(error: unknown): undefined {
  if (!isCode(error, 'already-exists')) throw error
}
