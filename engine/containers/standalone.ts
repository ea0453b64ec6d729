/**
 * The containerd runtime's support for standalone containers, which are not part of a service.
 * Unlike a task's container, a standalone container can be restarted after it exits. A restart
 * keeps its files, volumes and logs, but recreates its network interfaces. Otherwise both kinds are
 * handled alike.
 */

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import type { NetworkAddress, Task } from '../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { emptyBlockLimits, type StandaloneOptions } from '../../proto/gen/standalone.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { changeSpec, setLabels, specOf } from '../containerd/container-records.ts'
import {
  ADDRESS_LABEL,
  EXIT_LABEL,
  OOM_LABEL,
  PORTS_LABEL,
  STARTED_LABEL,
} from '../containerd/labels.ts'
import { withSourceFlags } from '../containerd/spec/mounts.ts'
import { decodeSpec, encodeLimits, type OciMount } from '../containerd/spec/oci.ts'
import { newLimits, SHM, type SpecHost } from '../containerd/spec/spec.ts'
import { selectSupported } from '../containerd/spec/supported-limits.ts'
import type { Host } from '../runtime/host.ts'
import type {
  BridgeAddresses,
  BridgeNetworks,
  Exit,
  StandaloneRuntime,
  StandaloneStarted,
} from '../runtime/runtime.ts'
import { type ImageMountHost, withImageMounts } from '../volumes/image-mounts.ts'
import type { ContainerVolumes } from '../volumes/volumes.ts'
import { inputOf } from './attachment.ts'
import { readBlockLimits } from './host/block-limits.ts'
import type { Lifecycle } from './lifecycle.ts'
import { joinNamespace, joinNetwork } from './namespaces.ts'
import type { Preparation } from './preparation.ts'
import type { Processes } from './processes.ts'
import type { SharedMemory } from './shared-memory.ts'

export type ContainerdStandaloneOptions = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly lifecycle: Pick<
    Lifecycle,
    'findProcess' | 'settle' | 'watchOomKills' | 'watchStandalone'
  >
  readonly imageMountHost: ImageMountHost
  readonly memory: SharedMemory
  readonly preparation: Pick<Preparation, 'prepare' | 'reconnect' | 'renew'>
  readonly processes: Pick<Processes, 'start'>
  readonly specHost: SpecHost
  readonly taskDirectory: string
  readonly volumes: Pick<ContainerVolumes, 'requireLocal'>
}

const LIMITS_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/LinuxResources'
const NEVER_ABORTED: AbortSignal = new AbortController().signal

export class ContainerdStandalone implements StandaloneRuntime {
  readonly #options: ContainerdStandaloneOptions

  constructor(options: ContainerdStandaloneOptions) {
    this.#options = options
  }

  get bridge(): BridgeAddresses {
    return this.#options.host.facts.bridge
  }

  get routes(): readonly string[] {
    return this.#options.host.facts.routes
  }

  get plugins(): StandaloneRuntime['plugins'] {
    return this.#options.host.plugins
  }

  setNetworks(networks: BridgeNetworks): Promise<void> {
    return this.#options.host.setBridges(networks)
  }

  findAddress(id: string, network: string): NetworkAddress | undefined {
    return this.#options.host.findAddress(id, network)
  }

  listAddresses(id: string): readonly NetworkAddress[] {
    return this.#options.host.listAddresses(id)
  }

  async connect(task: Task, options: StandaloneOptions): Promise<void> {
    const { lifecycle, host, preparation } = this.#options
    const isRunning = (await lifecycle.findProcess(task.id)) !== undefined
    // Update a running container's network interfaces in place. For a stopped one, delete them all,
    // so that they are recreated from scratch.
    if (isRunning) {
      await preparation.reconnect(task, options)
      await host.plugins.join(task.id)
    } else {
      await host.detachNetwork(task.id)
      const { labels } = await this.#getRecord(task.id)
      if (!labels.has(STARTED_LABEL)) await this.#renew(task, withoutInterfaces(options))
    }
  }

  async prepare(task: Task, options: StandaloneOptions): Promise<void> {
    await this.#options.volumes.requireLocal(task.spec?.container?.mounts ?? [])
    await this.#options.preparation.prepare(task, NEVER_ABORTED, {
      standalone: withoutInterfaces(options),
    })
  }

  async start(task: Task, options: StandaloneOptions): Promise<StandaloneStarted> {
    const { host, lifecycle, volumes } = this.#options
    // A volume may have moved away since the container was created.
    await volumes.requireLocal(task.spec?.container?.mounts ?? [])
    // Wait until the container's previous run is cleaned up. Otherwise the cleanup would remove the
    // new run's network.
    await lifecycle.settle(task.id)
    if (options.interfaces.size === 0) return this.#start(task, options)
    // The container's network interfaces were created without the MAC and link-local addresses that
    // the user requested. Remove the interfaces, so that the start recreates them with these
    // addresses.
    await host.detachNetwork(task.id)
    try {
      return await this.#start(task, options)
    } catch (error) {
      await host.detachNetwork(task.id).catch(() => undefined)
      throw error
    }
  }

  async #start(task: Task, options: StandaloneOptions): Promise<StandaloneStarted> {
    const record = await this.#getRecord(task.id)
    const isStale = record.labels.has(STARTED_LABEL) || lacksNetwork(record)
    if (isStale) await this.#renew(task, options)
    // Rewrite the container's /etc/hosts, because the addresses of linked containers (`--link`) may
    // have changed since it was created.
    else if (options.links.length > 0) await this.#options.preparation.renew(task, options)
    await this.#keepSourceFlags(record)
    if (options.links.length > 0) await this.#setVariables(task)
    if (options.network === 'container')
      await joinNetwork(this.#options, task.id, options.networkContainer)
    if (options.pidContainer !== '')
      await joinNamespace(this.#options, task.id, options.pidContainer, 'pid')
    if (options.ipcContainer !== '')
      await joinNamespace(this.#options, task.id, options.ipcContainer, 'ipc')
    if (options.ipcContainer !== '' || options.ipcShareable) await this.#shareMemory(task, options)
    if (options.resources?.blockLimits !== undefined) await this.#limitBlockDevices(task, options)
    const { imageMountHost, processes } = this.#options
    const started = await withImageMounts(imageMountHost, task.id, options.imageMounts, () =>
      processes.start(task, undefined, options.lastHostPorts),
    )
    // If the network was set up again, the container might have a new address. Reload the
    // container's record to get that address.
    const { labels } = isStale ? await this.#getRecord(task.id) : record
    return { ...started, address: labels.get(ADDRESS_LABEL) ?? '' }
  }

  async pause(id: string): Promise<void> {
    const { client, lifecycle } = this.#options
    try {
      await client.tasks.pause({ containerId: id }, inNamespace())
    } catch (cause) {
      // Ask containerd about the process directly, because the daemon may not have noticed a very
      // recent exit yet.
      const found = await lifecycle.findProcess(id)
      if (found !== undefined && found.status !== 'stopped') throw cause
      throw new SwarmError('already-exists', `container ${id} is not running`, { cause })
    }
  }

  async resume(id: string): Promise<void> {
    await this.#options.client.tasks.resume({ containerId: id }, inNamespace())
  }

  async update(task: Task, standalone: StandaloneOptions): Promise<void> {
    const { client, specHost: host, lifecycle } = this.#options
    const limits = newLimits({ task: task.spec ?? emptyTaskSpec, host, standalone })
    // runc keeps a limit that an update does not name. -1 removes it.
    const { pids } = specOf(await this.#getRecord(task.id)).linux.resources
    const live = pids === undefined ? limits : { pids: { limit: -1 }, ...limits }
    await changeSpec(this.#options.client, task.id, (spec) => {
      const { devices } = spec.linux.resources
      return { ...spec, linux: { ...spec.linux, resources: { devices, ...limits } } }
    })
    if ((await lifecycle.findProcess(task.id)) === undefined) return
    const resources = { ...emptyAny, typeUrl: LIMITS_TYPE, value: encodeLimits(live) }
    await client.tasks.update({ containerId: task.id, resources }, inNamespace())
  }

  listWarnings(task: Task, options: StandaloneOptions): readonly string[] {
    return selectSupported(this.#options.specHost.cgroupFeatures, task.spec, options).warnings
  }

  async changeEnvironment(
    id: string,
    change: (env: readonly string[]) => readonly string[],
  ): Promise<void> {
    await changeSpec(this.#options.client, id, (spec) => {
      const env = change(spec.process.env)
      return { ...spec, process: { ...spec.process, env } }
    })
  }

  watch(onExit: (exit: Exit) => void): void {
    this.#options.lifecycle.watchStandalone(onExit)
  }

  watchOomKills(onKill: (id: string, atMs: number) => void): void {
    this.#options.lifecycle.watchOomKills(onKill)
  }

  /**
   * Prepares an exited container for its next start. The container gets new network interfaces and
   * new network files such as `/etc/hosts`. The internal labels that record the previous run's
   * start, exit and ports are removed.
   */
  async #renew(task: Task, options: StandaloneOptions): Promise<void> {
    const { client, preparation, taskDirectory } = this.#options
    const { address = '' } = await preparation.renew(task, options)
    // Remove the stdin FIFO from the container's previous run, because nothing reads it anymore.
    await rm(inputOf(join(taskDirectory, task.id)), { force: true })
    const labels = new Map([
      [ADDRESS_LABEL, address],
      // Setting a label to an empty value makes containerd remove it.
      ...[STARTED_LABEL, EXIT_LABEL, OOM_LABEL, PORTS_LABEL].map((label): [string, string] => [
        label,
        '',
      ]),
    ])
    await setLabels(client, task.id, labels)
  }

  /**
   * Refreshes the container's environment variables before it starts. Some variables describe
   * linked containers (`docker run --link`), and those containers may have changed since the last
   * start.
   */
  async #setVariables({ id, spec }: Task): Promise<void> {
    await changeSpec(this.#options.client, id, (known) => {
      const given = spec?.container?.env.filter((entry) => entry.includes('=')) ?? []
      const names = new Set(given.map((entry) => entry.split('=', 1)[0]))
      const others = known.process.env.filter((entry) => !names.has(entry.split('=', 1)[0]))
      return { ...known, process: { ...known.process, env: [...others, ...given] } }
    })
  }

  /** Corrects the bind mounts of a container that an older version created with the option `rw`. */
  async #keepSourceFlags(record: ContainerRecord): Promise<void> {
    const stored = specOf(record).mounts
    const mounts = stored.map(withSourceFlags)
    if (!isEqual(mounts, stored))
      await changeSpec(this.#options.client, record.id, (spec) => ({ ...spec, mounts }))
  }

  async #limitBlockDevices(task: Task, options: StandaloneOptions): Promise<void> {
    const { own } = selectSupported(this.#options.specHost.cgroupFeatures, task.spec, options)
    const devices = await readBlockLimits(own.blockLimits ?? emptyBlockLimits)
    await changeSpec(this.#options.client, task.id, (spec) => {
      const { resources } = spec.linux
      const blockIO = { ...resources.blockIO, ...devices }
      return { ...spec, linux: { ...spec.linux, resources: { ...resources, blockIO } } }
    })
  }

  /**
   * Sets up a container's /dev/shm. Reuses the /dev/shm of `ipcContainer` if that option is set.
   * Otherwise creates a new one that other containers can share.
   */
  async #shareMemory({ id, spec }: Task, { ipcContainer }: StandaloneOptions): Promise<void> {
    const { mounts, shmSizeBytes } = spec?.container ?? emptyContainerSpec
    // As in Docker, a mount that the user put at /dev/shm takes precedence.
    if (mounts.some(({ target }) => resolve(target) === SHM)) return
    const shared =
      ipcContainer === ''
        ? await this.#options.memory.create(id, shmSizeBytes)
        : await this.#findMemory(ipcContainer)
    if (shared === undefined) return
    await changeSpec(this.#options.client, id, (known) => ({
      ...known,
      mounts: known.mounts.map((mount) => (mount.destination === SHM ? shared : mount)),
    }))
  }

  async #findMemory(id: string): Promise<OciMount | undefined> {
    const { spec = emptyAny } = await this.#getRecord(id)
    return decodeSpec(spec.value).mounts.find(({ destination }) => destination === SHM)
  }

  async #getRecord(id: string): Promise<ContainerRecord> {
    const { container } = await this.#options.client.containers.get({ id }, inNamespace())
    if (container !== undefined) return container
    throw new SwarmError('not-found', `No such container: ${id}`)
  }
}

/**
 * Returns `options` without the MAC and link-local addresses that the user requested. A container
 * gets these addresses only when it starts. Compose creates a replacement container before it stops
 * the old one, so the addresses can still be in use at creation time.
 */
function withoutInterfaces(options: StandaloneOptions): StandaloneOptions {
  return { ...options, interfaces: new Map() }
}

/**
 * Whether the container's network namespace is gone. This is the case if the host has rebooted and
 * the container has not been started since.
 */
function lacksNetwork({ spec = emptyAny }: ContainerRecord): boolean {
  const { namespaces } = decodeSpec(spec.value).linux
  const path = namespaces.find(({ type }) => type === 'network')?.path ?? ''
  return path !== '' && !existsSync(path)
}
