/**
 * Removes users' labels and annotations with reserved names from containerd's records. Older
 * versions copied them there. This runs before the daemon reads any record. `inspect` is not
 * affected, because it shows the container's specification.
 */

import { type ContainerdClient, inNamespace } from '../../engine/containerd/client.ts'
import { findSpec, listRecords, setLabels } from '../../engine/containerd/container-records.ts'
import {
  CONTAINER_FILTERS,
  findAllLabels,
  listForeignLabels,
} from '../../engine/containerd/labels.ts'
import { encodeSpec } from '../../engine/containerd/spec/oci.ts'
import { isPlainAnnotation } from '../../engine/containerd/spec/reserved-names.ts'
import type { Log } from '../../lib/log.ts'
import type { Container } from '../../proto/gen/containerd/containers.ts'

/** Cleans all records. A record that cannot be changed is logged, and tried again at the next start. */
export async function cleanRecords(client: ContainerdClient, log: Log): Promise<void> {
  for (const record of await listRecords(client, CONTAINER_FILTERS)) {
    try {
      const names = [...(await cleanLabels(client, record)), ...(await cleanSpec(client, record))]
      if (names.length > 0)
        log.warn({ container: record.id, names }, 'reserved names were removed from a container')
    } catch (error) {
      log.error({ container: record.id, error }, 'reserved names could not be removed')
    }
  }
}

async function cleanLabels(
  client: ContainerdClient,
  record: Container,
): Promise<readonly string[]> {
  const names = listForeignLabels(record.id, record.labels, findAllLabels(record))
  // Setting a label to an empty value makes containerd remove it.
  if (names.length > 0) await setLabels(client, record.id, new Map(names.map((name) => [name, ''])))
  return names
}

async function cleanSpec(client: ContainerdClient, record: Container): Promise<readonly string[]> {
  const spec = findSpec(record)
  const all = Object.entries(spec?.annotations ?? {})
  const names = all.map(([name]) => name).filter((name) => !isPlainAnnotation(name))
  if (spec === undefined || record.spec === undefined || names.length === 0) return []
  const annotations = Object.fromEntries(all.filter(([name]) => isPlainAnnotation(name)))
  const value = encodeSpec({ ...spec, annotations })
  const container = { ...record, spec: { ...record.spec, value } }
  await client.containers.update({ container, updateMask: { paths: ['spec'] } }, inNamespace())
  return names
}
