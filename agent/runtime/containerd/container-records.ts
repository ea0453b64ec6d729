/**
 * Lists containerd's container records through a streaming call. containerd limits a message to 16
 * MiB, and each record holds the container's full spec. So a non-streaming call would fail with
 * more than about 1,400 containers.
 */
import type { Container } from '../../../proto/gen/containerd/containers.ts'
import { type ContainerdClient, inNamespace } from './client.ts'

/** Returns all records that match one of the filters, or all records if there are no filters. */
export async function listRecords(
  client: ContainerdClient,
  filters: readonly string[] = [],
): Promise<readonly Container[]> {
  const records: Container[] = []
  for await (const { container } of client.containers.listStream({ filters }, inNamespace()))
    if (container !== undefined) records.push(container)
  return records
}
