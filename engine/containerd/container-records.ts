/** Reads and updates the records that containerd keeps of containers. */

import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { isObject } from '../../lib/json/json.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { type ContainerdClient, inNamespace } from './client.ts'
import { decodeSpec, encodeSpec, type OciSpec } from './spec/oci.ts'

/**
 * Returns all records that match one of the filters, or all records if there are no filters.
 *
 * The call is a streaming one. containerd limits a message to 16 MiB, and each record holds the
 * container's full spec. So a non-streaming call would fail with more than about 1,400 containers.
 */
export async function listRecords(
  client: ContainerdClient,
  filters: readonly string[] = [],
): Promise<readonly Container[]> {
  const records: Container[] = []
  for await (const { container } of client.containers.listStream({ filters }, inNamespace()))
    if (container !== undefined) records.push(container)
  return records
}

export async function findRecord(
  client: ContainerdClient,
  id: string,
): Promise<Container | undefined> {
  return (await client.containers.get({ id }, inNamespace()).catch(ignoreNotFound))?.container
}

/** Returns the record. Throws SwarmError `not-found` with Docker's wording if there is none. */
export async function getRecord(client: ContainerdClient, id: string): Promise<Container> {
  const record = await findRecord(client, id)
  if (record !== undefined) return record
  throw new SwarmError('not-found', `No such container: ${id}`)
}

/** Sets these labels of a container and keeps its other labels. */
export async function setLabels(
  client: ContainerdClient,
  id: string,
  labels: ReadonlyMap<string, string>,
): Promise<void> {
  const container = { ...emptyContainer, id, labels }
  const updateMask = { paths: [...labels.keys()].map((key) => `labels.${key}`) }
  await client.containers.update({ container, updateMask }, inNamespace())
}

export async function changeSpec(
  client: ContainerdClient,
  id: string,
  change: (spec: OciSpec) => OciSpec,
): Promise<void> {
  const record = await getRecord(client, id)
  const spec = { ...(record.spec ?? emptyAny), value: encodeSpec(change(specOf(record))) }
  const container = { ...emptyContainer, id, spec }
  await client.containers.update({ container, updateMask: { paths: ['spec'] } }, inNamespace())
}

/** Returns the container's runtime spec. Throws SwarmError `data-loss` if it is damaged. */
export function specOf(record: Container): OciSpec {
  const spec = findSpec(record)
  if (spec !== undefined) return spec
  throw new SwarmError(
    'data-loss',
    `the record of container ${record.id} is damaged: replace the container`,
  )
}

/** Returns the container's runtime spec, or undefined if it is damaged. */
export function findSpec(record: Container): OciSpec | undefined {
  try {
    const spec = decodeSpec(record.spec?.value ?? new Uint8Array())
    return isObject(spec) ? spec : undefined
  } catch {
    return undefined
  }
}
