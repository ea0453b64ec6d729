/**
 * The container runtime that runs tasks with containerd. The keeper, a helper process, supervises
 * containerd itself. This file wires the parts of the runtime together and converts file system
 * errors into SwarmErrors. See docs/containers.md.
 */

import { mkdir, rm } from 'node:fs/promises'
import { constants, hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'
import type { Log } from '../../lib/log.ts'
import { cleanRecords } from '../../migrations/containerd/clean-records.ts'
import type { DamagedRecord } from '../../proto/gen/container-streams.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { MEASURE_MS } from '../../rules/data/leftovers.ts'
import { LOG_DRIVERS } from '../../rules/log-driver.ts'
import { newWarningReasons } from '../../rules/reasons/codes.ts'
import {
  type ContainerdClient,
  inNamespace,
  NAMESPACE,
  newContainerdClient,
} from '../containerd/client.ts'
import { listRecords } from '../containerd/container-records.ts'
import { DockerEngine } from '../containerd/docker-engine.ts'
import { CONTAINER_FILTERS, EXIT_LABEL } from '../containerd/labels.ts'
import { findRecordDamage } from '../containerd/record-damage.ts'
import { Rootfs } from '../containerd/rootfs.ts'
import { LimitedRoots } from '../containerd/size-limited-roots.ts'
import type { MountHost } from '../containerd/spec/mounts.ts'
import { AirgapFolder } from '../images/airgap.ts'
import { BuildImages } from '../images/build-images.ts'
import { EngineImages } from '../images/engine-images.ts'
import { describeIdleImages } from '../images/idle-images.ts'
import { ContainerdImageStore } from '../images/image-store.ts'
import { Images } from '../images/images.ts'
import { Pruner, type Retention } from '../images/pruner.ts'
import type { ImageLimits } from '../images/pull/limits.ts'
import { Unpacker } from '../images/pull/unpack.ts'
import { Registry } from '../images/registry/registry.ts'
import { SharedImages } from '../images/shared-images.ts'
import type { LogPiece } from '../logs/log-file.ts'
import type { LogOptions } from '../logs/log-files.ts'
import type { LogShipping } from '../logs/log-shipping.ts'
import { readLogs } from '../logs/logs.ts'
import type { Host } from '../runtime/host.ts'
import type { ImageBuilding } from '../runtime/image-building.ts'
import type { ImageSharing } from '../runtime/image-sharing.ts'
import type { ContainerHostInfo, LocalImages } from '../runtime/node-stores.ts'
import type { Programs } from '../runtime/programs.ts'
import type {
  Container,
  ContainerInspection,
  Contents,
  Diagnosis,
  Exec,
  Exit,
  Networks,
  Probe,
  ProbeOutcome,
  PullProgress,
  Runtime,
  RuntimeDescription,
  Session,
  StandaloneRuntime,
  Started,
} from '../runtime/runtime.ts'
import type { Backups } from '../volumes/backup/backups.ts'
import { findMarker } from '../volumes/data/marker.ts'
import { NodeVolumeData } from '../volumes/data/node-volume-data.ts'
import { Pools } from '../volumes/data/pools.ts'
import { Freezer } from '../volumes/freezer.ts'
import { readMountHost } from '../volumes/mount-host.ts'
import { Subpaths } from '../volumes/subpaths.ts'
import { VolumeStore } from '../volumes/volume-store.ts'
import { findTaskFolder, listVolumeUsers } from '../volumes/volume-users.ts'
import { ContainerVolumes } from '../volumes/volumes.ts'
import { ContainerdInspection } from './container-inspection.ts'
import { ContainerRoot } from './container-root.ts'
import { DiskGuard } from './disk-shares/guard.ts'
import { ExecProcesses } from './exec-processes.ts'
import { Execs } from './execs.ts'
import { ContainerPorts, checkOwnNetwork } from './forward/task-ports.ts'
import { type AppArmor, loadAppArmor } from './host/apparmor.ts'
import { Cgroups } from './host/cgroup.ts'
import { type Machine, readMachine } from './host/machine.ts'
import type { Priority } from './host/priority.ts'
import { isAlive, Lifecycle, notRunning } from './lifecycle.ts'
import { joinNetwork } from './namespaces.ts'
import { observeContainer } from './observe.ts'
import { Preparation } from './preparation.ts'
import { Probes } from './probes.ts'
import { Processes } from './processes.ts'
import { SecretFiles } from './secret-files.ts'
import { SharedMemory } from './shared-memory.ts'
import { ContainerdStandalone } from './standalone.ts'
import { listTaskFiles } from './task-files.ts'

export type ContainerdOptions = {
  readonly host: Host
  readonly priority?: Priority | undefined
  /** The node's state directory. It contains the volumes and the tasks' files. */
  readonly stateDirectory: string
  readonly log: Log
  /**
   * Registry mirrors, keyed by the registry name used in image references (`docker.io`). Each value
   * lists the mirror addresses in the order to try them.
   */
  readonly mirrors?: ReadonlyMap<string, readonly string[]>
  /** Registries that may use an invalid certificate or plain HTTP. */
  readonly insecureRegistries?: readonly string[]
  /**
   * Folders with per-registry certificates and mirror settings. They replace the default folders in
   * `/etc`.
   */
  readonly registryFolders?: readonly string[]
  /**
   * The airgap folder, for hosts without access to a registry. Image archives in this folder, in
   * OCI or Docker format, are imported automatically.
   */
  readonly imagesDirectory?: string
  /**
   * The path to a socket that serves this daemon's API. If a container mounts the Docker socket, it
   * gets this socket instead.
   */
  readonly apiSocket?: string
  /** The socket of a Docker Engine on this host, whose images and volumes the node may use. */
  readonly engineSocket?: string | undefined
  readonly imageLimits?: Partial<ImageLimits>
  readonly imageRetention?: Partial<Retention>
  /** Sends logs to log servers. If absent, logs are only written to files. */
  readonly logShipping?: LogShipping
  readonly programs: Programs
  /** Without these, no volume can have its home on this node. */
  readonly backups?: Backups
}

const IMAGE_LIMITS: ImageLimits = {
  freeBytesMin: 512 * 1024 ** 2,
  unpackedBytesMax: 64 * 1024 ** 3,
  unpackedFilesMax: 4_000_000,
}
const RETENTION: Retention = {
  lookMs: 10 * 60_000,
  unusedMsMax: 7 * 24 * 3_600_000,
  settledMs: 3_600_000,
  freeRatioMin: 0.15,
  freeRatioWanted: 0.2,
}
const READY_TIMEOUT_MS = 30_000
const READY_POLL_MS = 50
/** A task that writes beyond its share gets only this time to end, because it may write on. */
const OVER_SHARE_GRACE_MS = 2_000
const TASK_ID = /^[A-Za-z0-9]{1,64}$/

export class ContainerdRuntime implements Runtime {
  readonly findPlace: (taskId: string) => ContainerHostInfo
  readonly name = 'containerd'
  readonly volumes: VolumeStore
  readonly volumeData?: NodeVolumeData
  readonly volumeSharing?: NodeVolumeData
  readonly listBackups?: Backups['list']
  readonly images: LocalImages
  readonly sharing: ImageSharing
  readonly building: ImageBuilding
  readonly networks: Networks
  readonly diagnosis: Diagnosis
  readonly standalone: StandaloneRuntime
  readonly #options: ContainerdOptions
  readonly #client: ContainerdClient
  readonly #machine: Machine
  readonly #apparmor: AppArmor
  readonly #preparation: Preparation
  readonly #processes: Processes
  readonly #lifecycle: Lifecycle
  readonly #probes: Probes
  readonly #execs: Execs
  readonly inspection: ContainerInspection
  readonly ports: ContainerPorts
  readonly observe: NonNullable<Runtime['observe']>
  readonly #airgap: AirgapFolder | undefined
  readonly #pruner: Pruner
  readonly #freezer: Freezer
  readonly #joinNetwork: (id: string, otherId: string) => Promise<void>
  readonly #diskGuard: DiskGuard

  /**
   * Do not call this constructor directly. Use `openContainerd`, which first creates the necessary
   * folders and the containerd namespace.
   */
  constructor(
    options: ContainerdOptions,
    connection: ContainerdClient,
    { apparmor, mountHost }: { readonly apparmor: AppArmor; readonly mountHost: MountHost },
  ) {
    const { host, stateDirectory, log, logShipping } = options
    const { snapshotter, cgroupDriver: driver, cgroupParent: parent } = host.facts
    const cgroups = new Cgroups({ root: CGROUP_ROOT, driver, parent })
    const runDirectory = dirname(host.facts.runtimeRoot)
    const freezer = new Freezer({
      host,
      directory: join(runDirectory, 'frozen'),
      findSwitch: (id) => cgroups.findFreezer(id),
    })
    this.#freezer = freezer
    const client = { ...connection, tasks: freezer.guard(connection.tasks) }
    const machine = readMachine(cgroups, apparmor.profile)
    const limits = { ...IMAGE_LIMITS, ...options.imageLimits }
    const unpacker = new Unpacker(client, { snapshotter, limits })
    const registry = new Registry({
      mirrors: options.mirrors ?? new Map(),
      insecureRegistries: options.insecureRegistries ?? [],
      registryFolders: options.registryFolders,
    })
    const platform = machine.imagePlatform
    const retention = { ...RETENTION, ...options.imageRetention }
    const pruner = new Pruner(client, { retention, stateDirectory, log })
    this.#pruner = pruner
    const images = new Images(client, registry, {
      snapshotter,
      platform,
      unpacker,
      pruner,
      limits,
      log,
      directory: stateDirectory,
      takeFromEngine: async (name, signal) =>
        (await engineImages?.importIfNeeded(name, signal)) === true,
    })
    const imageStore = new ContainerdImageStore(client, images, {
      pruner,
      registry,
      snapshotter,
      limits,
      host,
      directory: join(stateDirectory, 'loading'),
    })
    this.images = imageStore
    const { engineSocket } = options
    const engine = engineSocket === undefined ? undefined : new DockerEngine(engineSocket)
    const engineImages: EngineImages | undefined =
      engine && new EngineImages({ client, engine, store: imageStore, log })
    // The folder in which tsswarm's own containerd instance stores image data (its content store).
    // The folder does not exist if the node uses an external containerd.
    const content = join(stateDirectory, 'containerd', 'io.containerd.content.v1.content')
    this.sharing = new SharedImages(client, images, content)
    const views = join(stateDirectory, 'views')
    const rootfs = new Rootfs(client, host, { snapshotter, directory: views })
    const taskDirectory = join(stateDirectory, 'tasks')
    this.findPlace = (taskId) => ({
      address: host.findLinkAddress(taskId) ?? '',
      files: listTaskFiles(join(taskDirectory, taskId)),
    })
    const directory = join(stateDirectory, 'volumes')
    const pools = new Pools(host, directory, log)
    const store = new VolumeStore(host, {
      directory,
      attach: (folder) => (this.volumeData ?? pools).attach(folder),
      beforeRemove: async (name, folder, wish) => this.volumeData?.beforeRemove(name, folder, wish),
      requireLocal: async (name) => this.volumeData?.requireLocal(name),
      expectChange: (name) => this.volumeData?.expectChange(name),
      listStored: async () => this.volumeData?.listStored(),
      isMarked: async (folder) => (await findMarker(folder)) !== undefined,
      listUsers: () => listVolumeUsers(client),
      killUser: (id, reason) => {
        log.warn({ container: id, reason }, 'killing a container')
        this.#lifecycle.blameHost(id, reason)
        return this.inspection.signal(id, constants.signals.SIGKILL)
      },
      engine,
    })
    const { programs, backups } = options
    if (backups !== undefined) {
      this.listBackups = (request, signal) => backups.list(request, signal)
      this.volumeData = new NodeVolumeData({
        programs,
        backups,
        host,
        directory,
        store,
        pools,
        engine,
        freezer,
        log,
        runDirectory,
        killContainer: (id) => this.inspection.signal(id, constants.signals.SIGKILL),
        exec: (taskId, exec) => this.exec(taskId, exec),
        findTaskFolder: (taskId, path) => findTaskFolder(client, taskId, path),
        provideImage: async (wanted, volumeId, signal) => {
          // The pruner keeps the last images of each service, and here the volume stands in for one.
          const request = { ...wanted, serviceId: volumeId }
          await images
            .ensure({ ...request, isStored: true }, signal)
            .catch(() => images.ensure(request, signal))
        },
      })
      this.volumeSharing = this.volumeData
    }
    const subpaths = new Subpaths(host, join(runDirectory, 'subpaths'))
    const volumes = new ContainerVolumes({
      host,
      rootfs,
      store,
      subpaths,
      mountHost,
    })
    const contents = new SecretFiles(host, join(runDirectory, 'contents'))
    const memory = new SharedMemory(host, join(runDirectory, 'shm'))
    const rootsDirectory = join(stateDirectory, 'roots')
    const roots = new LimitedRoots(host, rootsDirectory)
    this.#diskGuard = new DiskGuard({
      client,
      host,
      log,
      stateDirectory,
      rootsDirectory,
      store,
      freezer,
      listPids: (id) => cgroups.listPids(id),
      kill: (id) => cgroups.killAll(id),
      stop: (id, reason) => {
        this.#lifecycle.blameHost(id, reason)
        return this.#processes.stop(id, { signal: undefined, graceMs: OVER_SHARE_GRACE_MS })
      },
    })
    this.observe = (look) =>
      observeContainer(look, host.findLinkAddress(look.task.id), () =>
        cgroups.listPids(look.task.id),
      )
    this.ports = new ContainerPorts({
      programs,
      runDirectory,
      getPid: (id) => this.#getNetworkPid(id),
    })
    const lifecycle = new Lifecycle({
      ports: this.ports,
      client,
      host,
      cgroups,
      log,
      contents,
      memory,
      roots,
      volumes,
      logShipping,
    })
    this.building = new BuildImages({
      client,
      images,
      rootfs,
      programs,
      lifecycle,
      snapshotter,
      limits,
      directory: join(stateDirectory, 'loading'),
    })
    this.volumes = store
    this.networks = {
      set: (told) => host.setNetworks(told),
      watch: (onChange) => host.watchNetworks(onChange),
      followRouteUsage: (signal) => host.followRouteUsage(signal),
      probeRoutes: (probes) => host.probeRoutes(probes),
      leaveRouting: () => host.leaveRouting(),
      endRouting: () => host.endRouting(),
    }
    this.diagnosis = host.diagnosis
    this.#options = options
    this.#apparmor = apparmor
    this.#client = client
    this.#machine = machine
    this.#lifecycle = lifecycle
    const { apiSocket } = options
    const templateHost = { hostname: hostname(), platform: machine.platform, apiSocket }
    this.#joinNetwork = (id, otherId) => joinNetwork({ client, lifecycle }, id, otherId)
    this.#preparation = new Preparation({
      client,
      host,
      images,
      rootfs,
      volumes,
      cgroups,
      taskDirectory,
      contents,
      roots,
      specHost: machine.specHost,
      templateHost,
      log,
    })
    this.#processes = new Processes({
      client,
      host,
      cgroups,
      lifecycle,
      volumes,
      taskDirectory,
      contents,
      roots,
      templateHost,
      logShipping,
      preparation: this.#preparation,
      findImageId: async (reference) => {
        try {
          return (await this.images.get(reference)).image.id
        } catch {
          return ''
        }
      },
    })
    this.standalone = new ContainerdStandalone({
      client,
      host,
      lifecycle,
      volumes,
      imageMountHost: { client, snapshotter, rootfs, subpaths },
      memory,
      taskDirectory,
      specHost: machine.specHost,
      preparation: this.#preparation,
      // Start containers through `#start`, which first reloads the AppArmor profile if it has
      // been unloaded.
      processes: { start: (...args) => this.#start(...args) },
    })
    const processes = new ExecProcesses(client, cgroups)
    this.#probes = new Probes({ processes, host, lifecycle, taskDirectory })
    const { capabilitiesHeld: capabilities } = machine.specHost
    this.#execs = new Execs({
      client,
      processes,
      lifecycle,
      host,
      taskDirectory,
      capabilities,
    })
    this.inspection = new ContainerdInspection({
      client,
      processes,
      lifecycle,
      cgroups,
      host,
      rootfs,
      roots,
      taskDirectory,
      store,
      stopper: this.#processes,
      root: new ContainerRoot({ client, host, lifecycle, rootfs, roots }),
    })
    const folder = options.imagesDirectory
    this.#airgap =
      folder === undefined
        ? undefined
        : new AirgapFolder(client, images, { folder, stateDirectory, host, log })
  }

  get confinement(): Runtime['confinement'] {
    return {
      cgroupDriver: this.#options.host.facts.cgroupDriver,
      hasAppArmor: Boolean(this.#apparmor.profile),
    }
  }

  async describe(): Promise<RuntimeDescription> {
    const { version } = await this.#client.version.version({}, inNamespace())
    const { platform, resources, warnings } = this.#machine
    const { host } = this.#options
    const { networkWarning, containerdFault = '' } = host.facts
    const paths = host.describePaths()
    return {
      platform,
      resources,
      engineVersion: version,
      plugins: [
        ...LOG_DRIVERS.map((name) => ({ type: 'Log', name })),
        { type: 'Network', name: 'host' },
        { type: 'Network', name: 'macvlan' },
        { type: 'Network', name: 'overlay' },
        ...(host.facts.hasWireGuard ? [{ type: 'Network', name: 'wireguard' }] : []),
        ...host.plugins.available,
        ...['local', ...this.volumes.plugins].map((name) => ({ type: 'Volume', name })),
      ],
      dataPathMtu: host.facts.mtu,
      otherMtus: host.facts.otherMtus,
      routes: await host.readSiteRoutes(),
      pathKeys: paths.keys,
      ...(this.volumeData && { volumeSupport: await this.volumeData.describe() }),
      closedPorts: host.listClosedPorts(),
      router: host.describeRouter(),
      outdated: host.facts.outdated,
      warnings: [
        ...host.facts.warnings,
        ...(containerdFault ? [containerdFault] : []),
        ...paths.warnings,
        ...host.plugins.listWarnings(),
        ...(this.#options.logShipping?.warnings ?? []),
        ...this.#apparmor.warnings,
        ...warnings,
      ],
      warningReasons: newWarningReasons({
        'no-task-network': networkWarning,
        'broken-containerd': containerdFault,
      }),
    }
  }

  async ping(): Promise<void> {
    await this.#client.version.version({}, inNamespace({ deadlineMs: Infinity }))
  }

  list(): Promise<readonly Container[]> {
    return withRetriableErrors('list containers', () => this.#lifecycle.list())
  }

  listPriorityWarnings(): readonly string[] {
    return this.#options.priority?.listWarnings() ?? []
  }

  async listVolumeWarnings(): Promise<readonly string[]> {
    const ofBackups = this.#options.backups?.listWarnings() ?? []
    return [...((await this.volumeData?.listWarnings()) ?? []), ...ofBackups]
  }

  async listDiskWarnings(): Promise<readonly string[]> {
    const describe = async (): Promise<string | undefined> => {
      const idle = await this.#pruner.listIdleTags(Date.now())
      return idle.size === 0 ? undefined : describeIdleImages(await this.images.list(), idle)
    }
    const warning = await raceTimeout(describe(), MEASURE_MS)
    return [...(warning === undefined ? [] : [warning]), ...this.#diskGuard.listWarnings()]
  }

  async listDamaged(): Promise<readonly DamagedRecord[]> {
    const records = await listRecords(this.#client, CONTAINER_FILTERS)
    const containers = records.flatMap((record) => findRecordDamage(record) ?? [])
    return [...containers, ...(await this.volumes.listDamaged())]
  }

  prepare(
    task: Task,
    signal: AbortSignal,
    onPull?: (progress: PullProgress) => void,
  ): Promise<void> {
    return withRetriableErrors(`prepare task ${task.id}`, async () => {
      requireTaskId(task.id)
      // Wait until the image archives in the airgap folder are imported, because the task may need
      // one of these images. The airgap folder supplies images to nodes that cannot reach a
      // registry.
      await this.#airgap?.imported(signal)
      await this.#diskGuard.admit(task, (allocationBytesMax) =>
        this.#preparation.prepare(task, signal, { onPull, allocationBytesMax }),
      )
    })
  }

  async start(task: Task, contents?: Contents, lenderId?: string): Promise<Started> {
    if (lenderId !== undefined)
      await this.#joinNetwork(task.id, lenderId).catch((cause: unknown) => {
        // The lender has ended meanwhile, which is no fault of this task.
        throw new SwarmError('unavailable', messageOf(cause), { cause, retriable: true })
      })
    return await this.#start(task, contents)
  }

  async #start(task: Task, contents?: Contents, lastPorts?: readonly number[]): Promise<Started> {
    const { privileged = false, apparmorDisabled = false } = task.spec?.container ?? {}
    if (!privileged && !apparmorDisabled) await this.#apparmor.ensure()
    await this.#awaitContainerd()
    return await this.#processes.start(task, contents, lastPorts)
  }

  probe(task: Task, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome> {
    return withRetriableErrors(`check the health of task ${task.id}`, () => {
      requireTaskId(task.id)
      return this.#probes.run(task.id, probe, signal)
    })
  }

  exec(taskId: string, exec: Exec): Promise<Session> {
    return withRetriableErrors(`run a command in task ${taskId}`, () => {
      requireTaskId(taskId)
      return this.#execs.start(taskId, exec)
    })
  }

  /** Ends the pauses and the `docker exec` processes that a previous daemon left behind. */
  async endLeftovers(): Promise<void> {
    await this.#freezer.clean()
    try {
      await this.#execs.endLeftovers()
    } catch (error) {
      // Only log a warning if leftover `docker exec` processes cannot be killed. They will end when
      // their containers do.
      this.#options.log.warn({ error }, 'could not kill exec commands left by an earlier daemon')
    }
  }

  stop(task: Task, options?: { readonly isHostGoing: boolean }): Promise<void> {
    if (options?.isHostGoing) this.#lifecycle.blameHost(task.id, 'its host was shut down')
    const graceMs = task.spec?.container?.stopGraceMs
    const stop = { signal: undefined, graceMs }
    return withRetriableErrors(`stop task ${task.id}`, () => this.#processes.stop(task.id, stop))
  }

  readStopSignal(taskId: string): Promise<number> {
    return this.#processes.readStopSignal(taskId)
  }

  remove(taskId: string): Promise<void> {
    return withRetriableErrors(`remove task ${taskId}`, async () => {
      requireTaskId(taskId)
      await this.#processes.remove(taskId)
      this.#diskGuard.forget(taskId)
    })
  }

  watch(onExit: (exit: Exit) => void): void {
    this.#lifecycle.watch(onExit)
  }

  logs(taskId: string, options: LogOptions): AsyncIterable<LogPiece> {
    const folder = join(this.#options.host.facts.logDirectory, taskId)
    return readLogs({ folder, isOver: () => this.#isLogComplete(taskId) }, options)
  }

  async close(): Promise<void> {
    this.#airgap?.close()
    this.#pruner.close()
    this.#diskGuard.close()
    this.volumes.close()
    await this.volumeData?.close()
    await this.ports.close()
    this.#lifecycle.close()
    this.#client.close()
  }

  /** A start is never repeated, so it waits until an updated containerd runs and is connected. */
  async #awaitContainerd(): Promise<void> {
    await this.#options.host.renewContainerd()
    for (const untilMs = performance.now() + READY_TIMEOUT_MS; ; await delay(READY_POLL_MS))
      try {
        await this.#client.version.version({}, inNamespace())
        return
      } catch (error) {
        if (!isCode(error, 'unavailable') || performance.now() > untilMs) throw error
      }
  }

  async #getNetworkPid(taskId: string): Promise<number> {
    const process = await this.#lifecycle.findProcess(taskId)
    if (process === undefined || !isAlive(process)) throw notRunning(taskId)
    await checkOwnNetwork(process.pid)
    return process.pid
  }

  /**
   * Whether the container's log is complete, meaning that the container has exited or does not
   * exist.
   */
  async #isLogComplete(taskId: string): Promise<boolean> {
    if (this.#lifecycle.isLive(taskId)) return false
    try {
      const { container } = await this.#client.containers.get({ id: taskId }, inNamespace())
      return container === undefined || container.labels.has(EXIT_LABEL)
    } catch (error) {
      return isCode(error, 'not-found')
    }
  }
}

/**
 * Connects to the host's containerd and returns the container runtime. Throws SwarmError
 * `unavailable` if containerd does not answer.
 */
export async function openContainerd(options: ContainerdOptions): Promise<ContainerdRuntime> {
  const { stateDirectory } = options
  // Remove image archives that a previous daemon was still loading when it exited.
  await rm(join(stateDirectory, 'loading'), { recursive: true, force: true })
  await mkdir(join(stateDirectory, 'loading'), { recursive: true, mode: 0o700 })
  for (const name of ['tasks', 'views', 'volumes']) {
    // Mode 0711 lets any user traverse these folders, but not list them. A container's processes
    // can run as any user, and must be able to reach their own files below these folders.
    await mkdir(join(stateDirectory, name), { recursive: true, mode: 0o711 })
  }
  const client = newContainerdClient(options.host.facts.containerdAddress)
  try {
    const namespace = { name: NAMESPACE, labels: new Map() }
    await client.namespaces.create({ namespace }, inNamespace({ deadlineMs: READY_TIMEOUT_MS }))
  } catch (error) {
    if (!isCode(error, 'already-exists')) {
      client.close()
      throw error
    }
  }
  await cleanRecords(client, options.log)
  const apparmor = await loadAppArmor(options.host, stateDirectory)
  const mountHost = await readMountHost(options.host)
  const runtime = new ContainerdRuntime(options, client, { apparmor, mountHost })
  await runtime.volumes.clean()
  runtime.volumes.watchPlugins()
  void runtime.volumeData?.clean()
  await runtime.endLeftovers()
  return runtime
}

/**
 * Validates a task ID. The ID becomes part of file paths, so an invalid one could point to
 * unrelated files.
 */
function requireTaskId(taskId: string): void {
  if (TASK_ID.test(taskId)) return
  throw new SwarmError('invalid-argument', `invalid task id "${taskId}"`)
}

/**
 * Runs `work` and converts two kinds of errors into retriable SwarmErrors: operating system errors
 * and lost connections to containerd. Starting a container does not use this wrapper, because a
 * start must never be retried.
 */
async function withRetriableErrors<T>(what: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (cause) {
    const isSystem = cause instanceof Error && 'syscall' in cause
    const isAway = isCode(cause, 'unavailable') || isCode(cause, 'deadline-exceeded')
    if (!(isSystem || isAway) || (cause instanceof SwarmError && cause.retriable)) throw cause
    // The message of gRPC for a missed deadline is a list of its internal timings.
    const isLate = /^deadline exceeded after/i.test(cause.message)
    const message = `cannot ${what}: ${isLate ? 'containerd did not answer in time' : cause.message}`
    throw new SwarmError('unavailable', message, { cause, retriable: true })
  }
}
