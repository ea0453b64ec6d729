/**
 * Prepares a task's container so that it can start immediately. Preparation sets up the image,
 * volumes, user, root file system, network and files. The containerd record is created last, so any
 * container with a record is complete. If preparation is retried, the work that is already done is
 * reused.
 */

import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isLinkless } from '../../lib/docker/network-options.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { throwIfAborted } from '../../lib/io/single-flight.ts'
import type { Log } from '../../lib/log.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyOptions, encodeOptions } from '../../proto/gen/containerd/runc.ts'
import type { Mount } from '../../proto/gen/containerd/types.ts'
import { type Any, emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { type ContainerSpec, emptyTaskSpec, type TaskSpec } from '../../proto/gen/specs.ts'
import type { StandaloneOptions } from '../../proto/gen/standalone.ts'
import { findCpuList } from '../../rules/cpu-list.ts'
import { checkPathsKept } from '../../rules/data/image-volumes.ts'
import { checkExposedPorts, listTcpPorts } from '../../rules/routes/exposed-port.ts'
import { parseSignal } from '../../rules/signal.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { getHostname } from '../../rules/task-template.ts'
import { type ContainerdClient, ignoreExisting, inNamespace } from '../containerd/client.ts'
import { findRecord, setLabels } from '../containerd/container-records.ts'
import { formatImageCheck, IMAGE_CHECK_EXTENSION } from '../containerd/image-check.ts'
import {
  LABELS_EXTENSION,
  newAddressLabels,
  newLabels,
  selectStorable,
} from '../containerd/labels.ts'
import { newMountLabels } from '../containerd/mounted-images.ts'
import type { Rootfs } from '../containerd/rootfs.ts'
import { findUpperDir } from '../containerd/rootfs.ts'
import type { LimitedRoots } from '../containerd/size-limited-roots.ts'
import {
  listVolumeNames,
  type PlannedMount,
  planMounts,
  rootPropagation,
} from '../containerd/spec/mounts.ts'
import { encodeSpec, type OciSpec } from '../containerd/spec/oci.ts'
import { newSpec, type SpecHost } from '../containerd/spec/spec.ts'
import { selectSupported } from '../containerd/spec/supported-limits.ts'
import type { Image, Images } from '../images/images.ts'
import { listFileTargets } from '../runtime/container-files.ts'
import { listInterfaces } from '../runtime/container-interface.ts'
import type { Host, NetworkAttachment, NetworkOptions } from '../runtime/host.ts'
import type { PullProgress } from '../runtime/runtime.ts'
import { type ContainerHost, containerOf } from '../runtime/task-container.ts'
import type { ContainerVolumes } from '../volumes/volumes.ts'
import type { Cgroups } from './host/cgroup.ts'
import { readDevices } from './host/devices.ts'
import { findInit } from './host/init-program.ts'
import type { SecretFiles } from './secret-files.ts'
import { type TaskFilePaths, writeTaskFiles } from './task-files.ts'

export type PreparationOptions = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly images: Images
  readonly rootfs: Rootfs
  readonly volumes: ContainerVolumes
  readonly cgroups: Cgroups
  readonly specHost: SpecHost
  readonly templateHost: ContainerHost
  /** The parent directory of the per-task folders. */
  readonly taskDirectory: string
  readonly contents: SecretFiles
  readonly roots: LimitedRoots
  readonly log: Log
}

export type PrepareOptions = {
  readonly onPull?: ((progress: PullProgress) => void) | undefined
  /**
   * The options for a standalone container (created by `docker run`). If set, the image is not
   * pulled and must already be on the node.
   */
  readonly standalone?: StandaloneOptions
  readonly allocationBytesMax?: number | undefined
}

/** Holds a prepared container's containerd record and the mounts of its root file system. */
export type Prepared = { readonly record: Container; readonly root: readonly Mount[] }

/** Everything that is needed to create containerd's record of a container. */
type Parts = {
  readonly image: Image
  readonly stopSignal: string
  readonly mounts: readonly PlannedMount[]
  readonly network: NetworkAttachment
  readonly spec: OciSpec
  readonly root: readonly Mount[]
}

const RUNTIME_NAME = 'io.containerd.runc.v2'
const SPEC_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/Spec'
const OPTIONS_TYPE = 'containerd.runc.v1.Options'
/** When memory runs out, the kernel kills a process with this score first, however small it is. */
const FIRST_VICTIM = 1_000

export class Preparation {
  readonly #options: PreparationOptions
  /** The tasks that this daemon has prepared and not yet started or removed, by task ID. */
  readonly #prepared = new Map<string, Prepared>()

  constructor(options: PreparationOptions) {
    this.#options = options
  }

  async prepare(
    task: Task,
    signal: AbortSignal,
    { onPull, standalone, allocationBytesMax }: PrepareOptions = {},
  ): Promise<void> {
    const container = containerOf(task, this.#options.templateHost)
    const spec = task.spec ?? emptyTaskSpec
    if ((await findRecord(this.#options.client, task.id)) !== undefined) return
    const network = newNetworkOptions(task, container, standalone)
    const { host, images } = this.#options
    const isStored = standalone !== undefined
    const ports = (task.endpoint?.ports ?? []).filter(({ publishMode }) => publishMode === 'host')
    // The old task stops before this one opens its ports, and a rollback reopens no closed port.
    if (!isStored && network.mode === 'link' && ports.length > 0) await host.checkPorts(ports)
    const stack = isStored ? undefined : (task.serviceAnnotations?.labels.get(STACK_LABEL) ?? '')
    const request = { ...container, serviceId: task.serviceId, onPull, isStored, stack }
    images.claim(task.id, container.image)
    try {
      const image = await images.ensure(request, signal)
      checkExposedPorts(task.serviceAnnotations?.labels, listTcpPorts(image.config.ports))
      checkPathsKept(task, image.config.volumes)
      const mounted = await Promise.all(
        (standalone?.imageMounts ?? []).map(async ({ imageName, imageId }) => {
          const { chainId } = await images.ensure({ ...request, image: imageName }, signal)
          return { imageId, chainId }
        }),
      )
      const rootLabels = newMountLabels(host.facts.snapshotter, mounted)
      const wanted = { spec, container, image, network, standalone, rootLabels, allocationBytesMax }
      const parts = await this.#assemble(task, wanted)
      throwIfAborted(signal)
      const record = await this.#record(task, parts)
      // The record of a standalone container can change before it starts, so it is not kept.
      if (record !== undefined && standalone === undefined)
        this.#prepared.set(task.id, { record, root: parts.root })
    } finally {
      images.release(task.id)
      this.#options.volumes.unreserve(task.id)
    }
  }

  /**
   * Returns the result of a task's preparation and forgets it. With this result, the start needs two
   * fewer calls to containerd. Returns undefined if an earlier daemon prepared the task.
   */
  take(taskId: string): Prepared | undefined {
    const prepared = this.#prepared.get(taskId)
    this.#prepared.delete(taskId)
    return prepared
  }

  /**
   * Recreates the network and files of an exited standalone container, so that it can be restarted.
   */
  async renew(task: Task, standalone: StandaloneOptions | undefined): Promise<NetworkAttachment> {
    const { host, templateHost } = this.#options
    const container = containerOf(task, templateHost)
    const options = newNetworkOptions(task, container, standalone)
    const network = await host.attachNetwork(task.id, options)
    await this.#writeFiles(task, options.hostname, network, container)
    return network
  }

  /**
   * Gets a task's addresses from plugins, and then creates its links again. Returns its new record.
   * This waits for the start, so that a task that never starts holds nothing.
   */
  async lease(task: Task, record: Container): Promise<Container> {
    const { client, host } = this.#options
    if (isStandaloneId(task.id)) return record
    const wanted = task.networks.map(({ networkId }) => ({ networkId }))
    if ((await host.plugins.lease(task.id, wanted)).length === 0) return record
    await host.detachNetwork(task.id)
    const labels = newAddressLabels(task, await this.renew(task, undefined))
    await setLabels(client, task.id, labels)
    return { ...record, labels: new Map([...record.labels, ...labels]) }
  }

  /** Applies changed network settings to a running standalone container. */
  async reconnect(task: Task, standalone: StandaloneOptions): Promise<void> {
    const { host, templateHost } = this.#options
    const container = containerOf(task, templateHost)
    const options = newNetworkOptions(task, container, standalone)
    const network = await host.changeNetwork(task.id, options)
    if (network !== undefined) await this.#writeFiles(task, options.hostname, network, container)
  }

  #writeFiles(
    task: Task,
    hostname: string,
    network: NetworkAttachment,
    container: ContainerSpec,
  ): Promise<TaskFilePaths> {
    const { host, taskDirectory } = this.#options
    const { gateway } = host.facts.bridge
    return writeTaskFiles(
      join(taskDirectory, task.id),
      hostname,
      { ...network, gateway },
      container,
    )
  }

  async #assemble(
    task: Task,
    wanted: {
      readonly spec: TaskSpec
      readonly container: ContainerSpec
      readonly image: Image
      readonly network: NetworkOptions
      readonly rootLabels: ReadonlyMap<string, string>
      readonly standalone: StandaloneOptions | undefined
      readonly allocationBytesMax: number | undefined
    },
  ): Promise<Parts> {
    const { spec, container, image } = wanted
    const { host, rootfs, volumes, cgroups, specHost } = this.#options
    const { hostname } = wanted.network
    const mounts = planMounts(
      container.mounts,
      // A standalone container lists the image's volumes itself, and a build step may have none.
      wanted.standalone === undefined ? image.config.volumes : [],
      wanted.standalone?.imageMounts,
    )
    // Reject an invalid stop signal before creating the container. A container with such a signal
    // could not be stopped.
    const stopSignal = container.stopSignal || image.config.stopSignal
    parseSignal(stopSignal)
    const initPath = container.init ? await findInit() : undefined
    const userText = container.user || image.config.user
    const user = await rootfs.resolveUser(image.chainId, userText, container.groups)
    const deviceEdits = await readDevices(container, user)
    const { common, warnings } = selectSupported(specHost.cgroupFeatures, spec, wanted.standalone)
    for (const warning of warnings)
      this.#options.log.warn({ task: task.id, warning }, 'a resource setting has no effect')
    requireCpus(common.cpusetCpus, cgroups)
    const ociMounts = await volumes.prepare(task.id, mounts, image.chainId, user)
    const root = await this.#prepareRoot(task.id, image, wanted.rootLabels)
    if (container.rootSizeBytes > 0)
      await this.#options.roots.prepare(task.id, container.rootSizeBytes)
    await createDockerenv(await this.#options.roots.apply(task.id, root))
    const network = await host.attachNetwork(task.id, wanted.network)
    const files = await this.#writeFiles(task, hostname, network, container)
    const contents = this.#options.contents.listMounts(task.id, listFileTargets(container))
    const ociSpec = newSpec({
      task: spec,
      // A negative score needs a grant, so it holds in a preview too.
      container:
        task.isOfPreview && container.oomScoreAdj >= 0
          ? { ...container, oomScoreAdj: FIRST_VICTIM }
          : container,
      image: image.config,
      host: specHost,
      user,
      hostname,
      files,
      cgroupsPath: cgroups.specPath(task.id, task.share),
      netnsPath: network.netnsPath,
      mounts: [...ociMounts, ...contents],
      rootPropagation: rootPropagation(mounts),
      initPath,
      deviceEdits,
      standalone: wanted.standalone,
      allocationBytesMax: wanted.allocationBytesMax,
    })
    return { image, stopSignal, mounts, network, spec: ociSpec, root }
  }

  /**
   * Creates the container's root folder from the image, replacing any left by an earlier attempt.
   */
  async #prepareRoot(
    taskId: string,
    image: Image,
    rootLabels: ReadonlyMap<string, string>,
  ): Promise<readonly Mount[]> {
    const { client, host } = this.#options
    // This label protects the new root snapshot from containerd's garbage collector until the
    // container's record refers to it.
    const labels = new Map([['containerd.io/gc.root', new Date().toISOString()], ...rootLabels])
    const snapshot = { snapshotter: host.facts.snapshotter, key: taskId }
    const prepare = (): Promise<{ readonly mounts: readonly Mount[] }> =>
      client.snapshots.prepare({ ...snapshot, parent: image.chainId, labels }, inNamespace())
    try {
      return (await prepare()).mounts
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      // Remove the root snapshot left by an earlier attempt. The image's tag may have moved since
      // then, so the snapshot may be based on a different image.
      await client.snapshots.remove(snapshot, inNamespace())
      return (await prepare()).mounts
    }
  }

  /** Creates the container's record and returns it. Returns undefined if it already exists. */
  async #record(task: Task, parts: Parts): Promise<Container | undefined> {
    const { client, host } = this.#options
    const { runtimeRoot: root, runtimeProgram = '', cgroupDriver, snapshotter } = host.facts
    const systemdCgroup = cgroupDriver === 'systemd'
    const runc = { ...emptyOptions, root, binaryName: runtimeProgram, systemdCgroup }
    const labels = newLabels(task, {
      stopSignal: parts.stopSignal,
      address: parts.network.address,
      networks: parts.network.networks,
      volumes: listVolumeNames(parts.mounts),
    })
    const container = {
      ...emptyContainer,
      id: task.id,
      labels: selectStorable(task.id, labels),
      extensions: new Map([
        [LABELS_EXTENSION, formatLabels(labels)],
        [IMAGE_CHECK_EXTENSION, formatImageCheck(parts.image.config)],
      ]),
      image: parts.image.name,
      runtime: {
        name: RUNTIME_NAME,
        options: { ...emptyAny, typeUrl: OPTIONS_TYPE, value: encodeOptions(runc) },
      },
      spec: { ...emptyAny, typeUrl: SPEC_TYPE, value: encodeSpec(parts.spec) },
      snapshotter,
      snapshotKey: task.id,
    }
    const reply = await client.containers.create({ container }, inNamespace()).catch(ignoreExisting)
    return reply?.container
  }
}

function formatLabels(labels: ReadonlyMap<string, string>): Any {
  const value = new TextEncoder().encode(JSON.stringify(Object.fromEntries(labels)))
  return { ...emptyAny, typeUrl: LABELS_EXTENSION, value }
}

/**
 * Throws SwarmError `failed-precondition` if the service requests a CPU that this node does not
 * have.
 */
function requireCpus(asked: string, cgroups: Cgroups): void {
  if (asked === '') return
  const there = cgroups.findCpus()
  if (there === undefined) return
  const known = findCpuList(there)
  const missing = [...(findCpuList(asked) ?? [])].filter((cpu) => !known?.has(cpu))
  if (missing.length === 0) return
  throw new SwarmError(
    'failed-precondition',
    `Resources.CpusetCpus: requested CPUs are not available - requested ${asked}, available: ${there}`,
  )
}

function newNetworkOptions(
  task: Task,
  container: ContainerSpec,
  standalone: StandaloneOptions | undefined,
): NetworkOptions {
  const options = { hostname: getHostname(task, container.hostname), networks: task.networks }
  if (standalone === undefined)
    return { ...options, mode: networkMode(task, task.spec ?? emptyTaskSpec) }
  switch (standalone.network) {
    case 'host':
    case 'none':
      return { ...options, mode: standalone.network }
    // Create no network now. The container joins another container's network namespace later, at
    // start time. That namespace cannot be looked up any earlier.
    case 'container':
      return { ...options, mode: 'none' }
    case 'bridge':
      return {
        ...options,
        mode: 'link',
        isOnBridge: standalone.onBridge,
        networks: listInterfaces(task.networks, standalone.interfaces),
      }
    default:
      return standalone.network satisfies never
  }
}

function networkMode(task: Task, { networks }: TaskSpec): NetworkOptions['mode'] {
  if (networks.some((network) => network.target === 'host')) return 'host'
  if (networks.some((network) => isLinkless(network.target))) return 'none'
  const own = new Set(task.networks.map((network) => network.networkId))
  const missing = networks.find((network) => !own.has(network.target))
  if (missing === undefined) return 'link'
  throw new SwarmError(
    'failed-precondition',
    `network "${missing.target}" cannot be joined: the task has no address on it`,
  )
}

/**
 * Creates an empty `/.dockerenv` file in the container's root, as Docker does. Many programs use it
 * to detect that they are running in a container.
 */
async function createDockerenv(mounts: readonly Mount[]): Promise<void> {
  const folder = findUpperDir(mounts) ?? mounts[0]?.source ?? ''
  // With the flag `wx`, `open` fails if the image already has a `.dockerenv`. So an existing file
  // is never overwritten, and a symbolic link is never followed.
  const mark = await open(join(folder, '.dockerenv'), 'wx', 0o755).catch(() => undefined)
  await mark?.close()
}
