/**
 * Reads and writes the labels on containerd's container records. The Docker Swarm labels are
 * informational, for users and external tools. tsswarm's own labels tell a restarted daemon what
 * state the container is in. A damaged label reads as a missing one, and `listDamagedLabels` names
 * it. Users' labels are copied only if their names are plain (`spec/reserved-names.ts`).
 */

import { findAddress, withoutPrefixLength } from '../../lib/cidr.ts'
import {
  NODE_ID_LABEL,
  SERVICE_ID_LABEL,
  SERVICE_NAME_LABEL,
  STACK_LABEL,
  TASK_ID_LABEL,
  TASK_LABEL,
  TASK_NAME_LABEL,
} from '../../lib/docker/labels.ts'
import {
  at,
  integerAt,
  isObject,
  type Json,
  labelsAt,
  objectsAt,
  parseJson,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { PORT_MAX } from '../../lib/port.ts'
import type { Container } from '../../proto/gen/containerd/containers.ts'
import { emptyTask, type NetworkAddress, type Task } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { parseSignal } from '../../rules/signal.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { UNNAMED } from '../runtime/node-image.ts'
import type { Exit } from '../runtime/runtime.ts'
import { isPlainLabel } from './spec/reserved-names.ts'

/**
 * The label that marks a standalone container. Standalone containers must not have task labels. If
 * they did, an older version of the daemon would mistake them for unknown tasks and remove them.
 */
const STANDALONE_LABEL = 'io.tsswarm.standalone'
/** The containerd filters that match all of this node's containers. */
export const CONTAINER_FILTERS: readonly string[] = [TASK_ID_LABEL, STANDALONE_LABEL].map(
  (label) => `labels."${label}"`,
)
/**
 * This label is set before the container's process is created. If it is missing, the process was
 * never started.
 */
export const STARTED_LABEL = 'io.tsswarm.started'
/**
 * This container label stores the exit status. Once it is set, the exited process can be deleted
 * from containerd.
 */
export const EXIT_LABEL = 'io.tsswarm.exit'
/** This label holds the time when the kernel last killed a process for lack of memory. */
export const OOM_LABEL = 'io.tsswarm.oom'
export const PORTS_LABEL = 'io.tsswarm.ports'
export const ADDRESS_LABEL = 'io.tsswarm.address'
/**
 * This label holds the addresses that the node assigned to the container, such as those on macvlan
 * networks. Addresses that the managers assigned are not included.
 */
const NETWORKS_LABEL = 'io.tsswarm.networks'
/** This label contains the names of the mounted volumes, separated by spaces. */
export const VOLUMES_LABEL = 'io.tsswarm.volumes'
/** This label names the token toward whose shares the container counts. */
export const SHARE_LABEL = 'io.tsswarm.share'
/** This label names the preview to which the container belongs. */
export const PREVIEW_LABEL = 'io.tsswarm.preview'
/** The container's stop signal. The tools nerdctl and ctr read this label too. */
export const STOP_SIGNAL_LABEL = 'io.containerd.image.config.stop-signal'

/**
 * Marks an image that is not in any registry, such as one imported from an offline archive. The
 * node never contacts a registry for it.
 */
export const AIRGAP_LABEL = 'io.tsswarm.airgap'
/** Marks an image that `docker build`, `commit` or `import` created, and copies of one. */
export const BUILT_LABEL = 'io.tsswarm.built'
/**
 * The image label for the build cache. Its value has three parts: the cache key of the build step,
 * the ID of the resulting image, and the creation time in milliseconds.
 */
export const STEP_LABEL = 'io.tsswarm.build.key'
/**
 * Marks an image that was pulled without credentials, so other nodes can fetch it without
 * credentials too. Images pulled by older versions lack this label and are treated as private.
 */
export const PUBLIC_LABEL = 'io.tsswarm.public'

/**
 * A containerd image label. It records that a locally built or loaded image has been pushed, so its
 * name can now be resolved in the registry.
 */
export const PUSHED_LABEL = 'io.tsswarm.pushed'

/**
 * Marks a further name or another node's copy of an image that was built or loaded. It may become
 * the only copy.
 */
export const UNPUBLISHED_LABEL = 'io.tsswarm.unpublished'

/** Marks an image imported from a Docker Engine. The value is the Engine's ID for the image. */
export const ENGINE_LABEL = 'io.tsswarm.engine'

export const NO_LABELS: ReadonlyMap<string, string> = new Map()

export type LabelledImage = { readonly name: string; readonly labels: ReadonlyMap<string, string> }

/** Whether the image was built or loaded on this node rather than pulled from a registry. */
export function isOwnImage({ name, labels }: LabelledImage): boolean {
  return labels.has(AIRGAP_LABEL) || name.startsWith(`${UNNAMED}@`)
}

/** Whether the image was built or loaded on some node, so that it may be in no registry. */
export function isUnpublishedImage(image: LabelledImage): boolean {
  return isOwnImage(image) || image.labels.has(UNPUBLISHED_LABEL)
}

/** True for images loaded from an archive and for images copied from a Docker Engine. */
export function isLoadedImage({ labels }: LabelledImage): boolean {
  return labels.has(AIRGAP_LABEL) && !labels.has(BUILT_LABEL)
}

/** Whether every confined build may read an image. `records` are those of all its names. */
export function isSharedImage(records: readonly LabelledImage[]): boolean {
  const isOfSwarm = (each: LabelledImage): boolean =>
    isUnpublishedImage(each) || each.labels.has(BUILT_LABEL)
  const isPulledOpenly = records.some(({ labels }) => labels.has(PUBLIC_LABEL))
  return records.some(isLoadedImage) || (isPulledOpenly && !records.some(isOfSwarm))
}

/** Whether other nodes are allowed to fetch the image without credentials. */
export function isPublicImage(image: LabelledImage): boolean {
  return image.labels.has(PUBLIC_LABEL) || isOwnImage(image)
}

/**
 * The name of the containerd record extension that holds all of a container's labels as JSON. It is
 * needed because containerd's native labels cannot have empty or long values.
 */
export const LABELS_EXTENSION = 'io.tsswarm.labels'

/** containerd's limit on the combined length of a label's key and value. */
const LABEL_BYTES_MAX = 4_096

/** The labels that every container gets when it is prepared. They replace a user's values. */
const PREPARED_LABELS: readonly string[] = [
  STOP_SIGNAL_LABEL,
  ADDRESS_LABEL,
  NETWORKS_LABEL,
  VOLUMES_LABEL,
  SHARE_LABEL,
  PREVIEW_LABEL,
]
/** The labels that are set after the container is prepared. */
const STATE_LABELS: readonly string[] = [STARTED_LABEL, EXIT_LABEL, OOM_LABEL, PORTS_LABEL]
const SWARM_LABELS: readonly string[] = listSwarmLabels(emptyTask).map(([name]) => name)

export type PreparedFacts = {
  readonly stopSignal: string
  readonly address: string | undefined
  readonly networks: readonly NetworkAddress[]
  readonly volumes: readonly string[]
}

/**
 * Returns all labels of a prepared container. If a user's label has the same key as a system label,
 * the system label wins.
 */
export function newLabels(task: Task, facts: PreparedFacts): ReadonlyMap<string, string> {
  return new Map<string, string>([
    ...(task.spec?.container?.labels ?? []),
    ...(isStandaloneId(task.id) ? [[STANDALONE_LABEL, 'true'] as const] : listSwarmLabels(task)),
    [STOP_SIGNAL_LABEL, facts.stopSignal],
    [ADDRESS_LABEL, facts.address ?? ''],
    [NETWORKS_LABEL, formatNetworks(task, facts.networks)],
    [VOLUMES_LABEL, facts.volumes.join(' ')],
    [SHARE_LABEL, task.share],
    [PREVIEW_LABEL, (task.isOfPreview && task.serviceAnnotations?.labels.get(STACK_LABEL)) || ''],
  ])
}

/** Returns the labels that change when a task gets its links again. */
export function newAddressLabels(
  task: Task,
  { address = '', networks }: Pick<PreparedFacts, 'address' | 'networks'>,
): ReadonlyMap<string, string> {
  return new Map([
    [ADDRESS_LABEL, address],
    [NETWORKS_LABEL, formatNetworks(task, networks)],
  ])
}

function listSwarmLabels(task: Task): readonly (readonly [string, string])[] {
  return [
    [TASK_LABEL, ''],
    [TASK_ID_LABEL, task.id],
    [TASK_NAME_LABEL, taskName(task)],
    [NODE_ID_LABEL, task.nodeId],
    [SERVICE_ID_LABEL, task.serviceId],
    [SERVICE_NAME_LABEL, task.serviceAnnotations?.name ?? ''],
  ]
}

/**
 * Returns the labels of `newLabels` that go to containerd's own label field: the system labels, and
 * users' labels with plain names. Empty and oversized labels are left out, because containerd does
 * not store them.
 */
export function selectStorable(
  id: string,
  labels: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  const length = (text: string): number => Buffer.byteLength(text)
  return new Map(
    [...labels].filter(
      ([key, value]) =>
        isStorable(id, key) && value !== '' && length(key) + length(value) <= LABEL_BYTES_MAX,
    ),
  )
}

function isStorable(id: string, name: string): boolean {
  const isOfKind = isStandaloneId(id) ? name === STANDALONE_LABEL : SWARM_LABELS.includes(name)
  return isOfKind || PREPARED_LABELS.includes(name) || isPlainLabel(name)
}

/**
 * Returns the names of the `stored` labels that do not belong in containerd's label field. `given`
 * holds the labels that the container was created with. A state label that still has its value from
 * there came from the user.
 */
export function listForeignLabels(
  id: string,
  stored: ReadonlyMap<string, string>,
  given: ReadonlyMap<string, string> | undefined,
): readonly string[] {
  return [...stored.keys()].filter((name) =>
    STATE_LABELS.includes(name) || name.startsWith(`${PORTS_LABEL}.`)
      ? stored.get(name) === given?.get(name)
      : !isStorable(id, name),
  )
}

/**
 * Returns the labels that the container was created with, including all of the user's. Returns
 * undefined if the extension that holds them is damaged.
 */
export function findAllLabels({ extensions }: Container): ReadonlyMap<string, string> | undefined {
  const extension = extensions.get(LABELS_EXTENSION)
  if (extension === undefined) return NO_LABELS
  const json = parseJson(new TextDecoder().decode(extension.value))
  return isObject(json) ? labelsAt(json) : undefined
}

/** Returns the names of tsswarm's own labels that cannot be read. */
export function listDamagedLabels(labels: ReadonlyMap<string, string>): readonly string[] {
  const readers: readonly (readonly [string, (text: string) => unknown])[] = [
    [EXIT_LABEL, () => findExit('', labels)],
    [PORTS_LABEL, () => findPorts(labels)],
    [NETWORKS_LABEL, findNetworks],
    [STOP_SIGNAL_LABEL, findSignal],
  ]
  return readers.flatMap(([name, read]) => {
    const text = labels.get(name) ?? ''
    return text !== '' && read(text) === undefined ? [name] : []
  })
}

/** Returns the number of the container's stop signal, or the default if the label is damaged. */
export function parseStopSignal(labels: ReadonlyMap<string, string>): number {
  return findSignal(labels.get(STOP_SIGNAL_LABEL) ?? '') ?? parseSignal('')
}

function findSignal(text: string): number | undefined {
  try {
    return parseSignal(text)
  } catch {
    return undefined
  }
}

/**
 * Formats the task's locally assigned addresses, leaving out those assigned by the managers.
 * Returns an empty string if there are none.
 */
function formatNetworks(task: Task, networks: readonly NetworkAddress[]): string {
  const open = task.networks.filter(({ addresses }) => addresses.length === 0)
  const given = networks.filter((each) => open.some((own) => own.networkId === each.networkId))
  return given.length === 0 ? '' : JSON.stringify({ networks: given })
}

/**
 * Parses the addresses that `formatNetworks` wrote to a label. Returns an empty list if the label
 * is missing or damaged.
 */
export function parseNetworks(labels: ReadonlyMap<string, string>): readonly NetworkAddress[] {
  const text = labels.get(NETWORKS_LABEL) ?? ''
  return text === '' ? [] : (findNetworks(text) ?? [])
}

function findNetworks(text: string): readonly NetworkAddress[] | undefined {
  const value = parseJson(text)
  const networks = objectsAt(value, 'networks').map((each) => ({
    networkId: textAt(each, 'networkId'),
    addresses: textsAt(each, 'addresses'),
  }))
  const isValid = networks
    .flatMap(({ addresses }) => addresses)
    .every((address) => findAddress(withoutPrefixLength(address)) !== undefined)
  return isValid && Array.isArray(at(value, 'networks')) ? networks : undefined
}

/** Returns the labels for the ports. If one label is too small, it holds the number of further ones. */
export function formatPorts(ports: readonly PortConfig[]): ReadonlyMap<string, string> {
  const text = JSON.stringify({ ports })
  if (Buffer.byteLength(PORTS_LABEL + text) <= LABEL_BYTES_MAX)
    return new Map([[PORTS_LABEL, text]])
  const parts =
    Buffer.from(text)
      .toString('base64')
      .match(/.{1,4000}/g) ?? []
  return new Map([
    [PORTS_LABEL, String(parts.length)],
    ...parts.map((part, at) => [`${PORTS_LABEL}.${at}`, part] as const),
  ])
}

/**
 * Parses the published ports that `formatPorts` wrote. Returns an empty list if the labels are
 * missing or damaged.
 */
export function parsePorts(labels: ReadonlyMap<string, string>): readonly PortConfig[] {
  return labels.get(PORTS_LABEL) ? (findPorts(labels) ?? []) : []
}

function findPorts(labels: ReadonlyMap<string, string>): readonly PortConfig[] | undefined {
  const text = labels.get(PORTS_LABEL) ?? ''
  const length = Math.min(Number(text) || 0, labels.size)
  const parts = Array.from({ length }, (_, at) => labels.get(`${PORTS_LABEL}.${at}`))
  const value = parseJson(Buffer.from(parts.join(''), 'base64').toString() || text)
  const ports = objectsAt(value, 'ports')
  const isValid = ports.every((port) =>
    ['targetPort', 'publishedPort'].every((name) => isInRange(at(port, name), 0, PORT_MAX)),
  )
  if (!isValid || !Array.isArray(at(value, 'ports'))) return undefined
  return ports.map((port) => ({
    name: textAt(port, 'name'),
    protocol: parseProtocol(textAt(port, 'protocol')),
    targetPort: integerAt(port, 'targetPort'),
    publishedPort: integerAt(port, 'publishedPort'),
    publishMode: 'host',
    preserveSource: false,
    isPrivate: at(port, 'isPrivate') === true,
    address: textAt(port, 'address'),
    interface: textAt(port, 'interface'),
  }))
}

export function formatExit(exit: Exit): string {
  const { exitCode, atMs } = exit
  const cause = exit.oomKilled ? 'oom' : ''
  // Truncate the error message, because containerd rejects oversized labels.
  return JSON.stringify({ exitCode, atMs, cause, error: exit.error.slice(0, 1_000) })
}

/**
 * Returns the container's exit status from the label that `formatExit` wrote, or undefined if the
 * container has not exited or the label is damaged.
 */
export function findExit(taskId: string, labels: ReadonlyMap<string, string>): Exit | undefined {
  const text = labels.get(EXIT_LABEL) ?? ''
  if (text === '') return undefined
  const value = parseJson(text)
  const isValid =
    isInRange(at(value, 'exitCode'), -1, 2 ** 31 - 1) && isInRange(at(value, 'atMs'), 0, 2 ** 48)
  if (!isValid) return undefined
  return {
    taskId,
    exitCode: integerAt(value, 'exitCode'),
    oomKilled: textAt(value, 'cause') === 'oom',
    error: textAt(value, 'error'),
    atMs: integerAt(value, 'atMs'),
  }
}

function isInRange(value: Json, min: number, max: number): boolean {
  return typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max
}

function taskName(task: Task): string {
  const place = task.slot === 0 ? task.nodeId : String(task.slot)
  return `${task.serviceAnnotations?.name ?? ''}.${place}.${task.id}`
}

function parseProtocol(text: string): PortConfig['protocol'] {
  return (['tcp', 'udp', 'sctp'] as const).find((name) => name === text) ?? 'tcp'
}
