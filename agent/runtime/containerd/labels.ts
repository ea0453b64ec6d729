/**
 * Reads and writes the labels on containerd's container records. The Docker Swarm labels are
 * informational, for users and external tools. tsswarm's own labels tell a restarted daemon what
 * state the container is in.
 */

import { integerAt, objectsAt, parseJsonObject, textAt, textsAt } from '../../../lib/json.ts'
import type { NetworkAddress, Task } from '../../../proto/gen/objects.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { UNNAMED } from '../../../proto/node-image.ts'
import { isStandaloneId } from '../../../proto/standalone-id.ts'
import type { Exit } from '../runtime.ts'

export const TASK_ID_LABEL = 'com.docker.swarm.task.id'
/**
 * The label that marks a standalone container. Standalone containers must not have task labels. If
 * they did, an older version of the daemon would mistake them for unknown tasks and remove them.
 */
const STANDALONE_LABEL = 'io.tsswarm.standalone'
/** The containerd filters that match all of this node's containers. */
export const CONTAINER_FILTERS: readonly string[] = [TASK_ID_LABEL, STANDALONE_LABEL].map(
  (label) => `labels."${label}"`,
)
export const SERVICE_ID_LABEL = 'com.docker.swarm.service.id'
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
/** The container's stop signal. The tools nerdctl and ctr read this label too. */
export const STOP_SIGNAL_LABEL = 'io.containerd.image.config.stop-signal'

/**
 * Marks an image that is not in any registry, such as one imported from an offline archive. The
 * node never contacts a registry for it.
 */
export const AIRGAP_LABEL = 'io.tsswarm.airgap'
/** Marks an image that `docker build`, `commit` or `import` created on this node. */
export const BUILT_LABEL = 'io.tsswarm.built'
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

/** Marks an image imported from a Docker Engine. The value is the Engine's ID for the image. */
export const ENGINE_LABEL = 'io.tsswarm.engine'

export const NO_LABELS: ReadonlyMap<string, string> = new Map()

export type LabelledImage = { readonly name: string; readonly labels: ReadonlyMap<string, string> }

/** Whether the image was built or loaded on this node rather than pulled from a registry. */
export function isOwnImage({ name, labels }: LabelledImage): boolean {
  return labels.has(AIRGAP_LABEL) || name.startsWith(`${UNNAMED}@`)
}

/** True for images loaded from an archive and for images copied from a Docker Engine. */
export function isLoadedImage({ labels }: LabelledImage): boolean {
  return labels.has(AIRGAP_LABEL) && !labels.has(BUILT_LABEL)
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
  ])
}

function listSwarmLabels(task: Task): readonly (readonly [string, string])[] {
  return [
    ['com.docker.swarm.task', ''],
    [TASK_ID_LABEL, task.id],
    ['com.docker.swarm.task.name', taskName(task)],
    ['com.docker.swarm.node.id', task.nodeId],
    [SERVICE_ID_LABEL, task.serviceId],
    ['com.docker.swarm.service.name', task.serviceAnnotations?.name ?? ''],
  ]
}

/**
 * Returns the labels that can be copied to containerd's own label field, where other tools can read
 * them. Empty and oversized labels are left out, because containerd does not store them.
 */
export function selectStorable(labels: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  const length = (text: string): number => Buffer.byteLength(text)
  return new Map(
    [...labels].filter(
      ([key, value]) => value !== '' && length(key) + length(value) <= LABEL_BYTES_MAX,
    ),
  )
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
 * is missing.
 */
export function parseNetworks(labels: ReadonlyMap<string, string>): readonly NetworkAddress[] {
  const text = labels.get(NETWORKS_LABEL) ?? ''
  if (text === '') return []
  const value = parseJsonObject(text, 'the networks label')
  return objectsAt(value, 'networks').map((each) => ({
    networkId: textAt(each, 'networkId'),
    addresses: textsAt(each, 'addresses'),
  }))
}

export function formatPorts(ports: readonly PortConfig[]): string {
  return JSON.stringify({ ports })
}

/**
 * Parses the published ports that `formatPorts` wrote to a label. Returns an empty list if the
 * string is empty.
 */
export function parsePorts(text: string): readonly PortConfig[] {
  if (text === '') return []
  return objectsAt(parseJsonObject(text, 'the ports label'), 'ports').map((port) => ({
    name: textAt(port, 'name'),
    protocol: parseProtocol(textAt(port, 'protocol')),
    targetPort: integerAt(port, 'targetPort'),
    publishedPort: integerAt(port, 'publishedPort'),
    publishMode: 'host',
    preserveSource: false,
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
 * container has not exited.
 */
export function findExit(taskId: string, labels: ReadonlyMap<string, string>): Exit | undefined {
  const text = labels.get(EXIT_LABEL) ?? ''
  if (text === '') return undefined
  const value = parseJsonObject(text, 'the exit label')
  return {
    taskId,
    exitCode: integerAt(value, 'exitCode'),
    oomKilled: textAt(value, 'cause') === 'oom',
    error: textAt(value, 'error'),
    atMs: integerAt(value, 'atMs'),
  }
}

function taskName(task: Task): string {
  const place = task.slot === 0 ? task.nodeId : String(task.slot)
  return `${task.serviceAnnotations?.name ?? ''}.${place}.${task.id}`
}

function parseProtocol(text: string): PortConfig['protocol'] {
  return (['tcp', 'udp', 'sctp'] as const).find((name) => name === text) ?? 'tcp'
}
