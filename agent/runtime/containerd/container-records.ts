/**
 * Lists containerd's container records through a streaming call. A non-streaming call would fail
 * beyond about 1,400 containers. Each record holds the container's full spec, and containerd limits
 * a message to 16 MiB.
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
