/**
 * Determines which containers use named volumes. It rereads containerd's container records every
 * time, because they are the only source that survives a daemon restart.
 */

import type { Container } from '../../proto/gen/containerd/containers.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { findRecord, listRecords, specOf } from '../containerd/container-records.ts'
import {
  CONTAINER_FILTERS,
  EXIT_LABEL,
  findAllLabels,
  STARTED_LABEL,
  VOLUMES_LABEL,
} from '../containerd/labels.ts'
import type { VolumeUser } from './volume-store.ts'

export async function listVolumeUsers(client: ContainerdClient): Promise<readonly VolumeUser[]> {
  const containers = await listRecords(client, CONTAINER_FILTERS)
  return containers.map(readVolumeUser)
}

/**
 * Returns the names of a container's volumes, and the container's state: `created`, `started` or
 * `ended`. The names are normally stored in a container label. If they do not fit there, they are
 * stored in the container's `extensions` field.
 */
export function readVolumeUser(record: Container): VolumeUser {
  const { id, labels } = record
  const names = labels.get(VOLUMES_LABEL) ?? findAllLabels(record)?.get(VOLUMES_LABEL) ?? ''
  const isStarted = labels.has(STARTED_LABEL)
  return {
    taskId: id,
    names: names.split(' ').filter((name) => name !== ''),
    state: labels.has(EXIT_LABEL) ? 'ended' : isStarted ? 'started' : 'created',
  }
}

/** Returns the host's folder that the container has at this path. */
export async function findTaskFolder(
  client: ContainerdClient,
  taskId: string,
  path: string,
): Promise<string | undefined> {
  const record = await findRecord(client, taskId)
  return record && specOf(record).mounts.find(({ destination }) => destination === path)?.source
}
