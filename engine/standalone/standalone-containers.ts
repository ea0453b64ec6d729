/**
 * Runs this node's `docker run` containers, using the same runtime as service tasks. It stores the
 * containers on disk, carries out user requests, and applies restart policies.
 * `engine/standalone/model/container-state.ts` defines the rules. Containers keep running while the
 * daemon is down, and the daemon adopts them when it restarts.
 */

import { newRandomName } from '../../lib/docker/random-name.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError, withErrorContext } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import {
  type Attachment,
  emptyTask,
  type Health,
  type Network,
  type NetworkAddress,
  type Task,
} from '../../proto/gen/objects.ts'
import type { Healthcheck, NetworkSpec } from '../../proto/gen/specs.ts'
import {
  emptyStandaloneContainer,
  emptyStandaloneEndpoint,
  emptyStandaloneOptions,
  type StandaloneContainer,
  type StandaloneLink,
  type StandaloneStatus,
} from '../../proto/gen/standalone.ts'
import { parseSignal, SIGKILL } from '../../rules/signal.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { DEFAULT_NETWORK } from '../runtime/container-interface.ts'
import { findCheck } from '../runtime/health.ts'
import type {
  Container,
  ContainerInspection,
  Exit,
  Runtime,
  StandaloneRuntime,
} from '../runtime/runtime.ts'
import type { Bridges } from './bridges.ts'
import { HealthChecks } from './health-checks.ts'
import { HeldContainer } from './held-container.ts'
import type { StandaloneContainers, StandaloneRun } from './local-containers.ts'
import { withAddresses, withJoinedNetworks, withoutAddresses } from './model/attachments.ts'
import { holdsAddress, newAddressConflict, withBridgeAddresses } from './model/bridge-rules.ts'
import {
  afterExit,
  afterFailure,
  afterStart,
  isAlive,
  mustRestart,
  mustStartWithDaemon,
  nextDelayMs,
  type Run,
  statusOf,
  toRestart,
  withHealth,
} from './model/container-state.ts'
import {
  checkSettings,
  newAddresses,
  refuseUsedMac,
  type WantedConnection,
  withSettings,
} from './model/interfaces.ts'
import { inStartOrder, withLinks, withLiveLinks, withoutLinkVariables } from './model/links.ts'
import type {
  StandaloneEvent,
  StandaloneExit,
  StandaloneStop,
  StandaloneUpdate,
  StandaloneWait,
  WantedEndpoint,
  WantedStandalone,
} from './model/requests.ts'
import { newStartFailure } from './model/start-failure.ts'
import { newContainer } from './new-container.ts'
import type { RecordFiles } from './record-files.ts'
import type { SwarmAttachments } from './swarm-attachments.ts'

export type StandaloneContainersOptions = {
  readonly runtime: Pick<Runtime, 'list' | 'probe' | 'remove'> & {
    readonly standalone: StandaloneRuntime
    readonly inspection: Pick<ContainerInspection, 'signal' | 'stop'>
  }
  /** Removes an anonymous volume, which was created together with a container. */
  readonly removeVolume: (name: string) => Promise<void>
  readonly files: RecordFiles<StandaloneContainer>
  readonly bridges: Bridges
  readonly places: SwarmAttachments
  readonly log: Log
}

const SHORT_ID_LENGTH = 12
const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/
/**
 * How long to wait for clients to read the output of an exited `--rm` container before removing it.
 */
const READ_MS = 10_000

export class NodeStandalone implements StandaloneContainers {
  readonly #options: StandaloneContainersOptions
  readonly #held = new Map<string, HeldContainer>()
  /**
   * Reserves names and addresses for two kinds of containers:
   * - containers that are being created or connected to a network
   * - running containers whose record file is damaged, because their addresses are still in use
   */
  readonly #planned = new Map<string, StandaloneContainer>()
  /** Serializes the start, stop, update and remove operations on each container. */
  readonly #lock = new KeyedLock()
  readonly #watchers = new Set<(event: StandaloneEvent) => void>()
  #isClosed = false

  constructor(options: StandaloneContainersOptions) {
    this.#options = options
  }

  get bridge(): StandaloneContainers['bridge'] {
    return this.#options.runtime.standalone.bridge
  }

  /**
   * Loads the containers from disk and asks the runtime which ones are running. Then applies their
   * restart policies, starting containers in the background.
   */
  async open(): Promise<void> {
    const { runtime, files, log } = this.#options
    // Buffer the exit events that arrive while the containers are being listed, and apply them
    // afterward. Otherwise a stale entry in the list could mark an exited container as running.
    const early: Exit[] = []
    let isLoaded = false
    runtime.standalone.watch((exit) => {
      if (isLoaded) void this.#ended(exit)
      else early.push(exit)
    })
    runtime.standalone.watchOomKills((id, atMs) => void this.#noteOomKill(id, atMs))
    const found = new Map((await runtime.list()).map((each) => [each.taskId, each]))
    const { records, damaged } = files.load()
    for (const container of records) {
      const held = new HeldContainer(container)
      this.#held.set(container.id, held)
      this.#adopt(held, found.get(container.id))
    }
    isLoaded = true
    for (const exit of early) void this.#ended(exit)
    // The daemon saves a record of each container in a file. Remove any container whose file is
    // missing. If the file is only damaged, leave the container running, because the file may be
    // restored.
    for (const id of found.keys())
      if (isStandaloneId(id) && !this.#held.has(id) && !damaged.has(id)) {
        log.info({ container: id }, 'incomplete container removed')
        await runtime.remove(id).catch((error: unknown) => {
          log.warn({ container: id, error }, 'could not remove an incomplete container')
        })
      }
    for (const container of this.list())
      if (isAlive(statusOf(container))) this.#options.places.hold(container)
    for (const id of damaged) {
      if (found.get(id)?.state !== 'running') continue
      const container = newUnreadable(id, runtime.standalone.listAddresses(id))
      this.#planned.set(id, container)
      this.#options.places.hold(container)
    }
    // Set up the local networks and tell the DNS resolver which name servers each container uses.
    // Skip this step only if the node has neither local networks nor `docker run` containers.
    const all = this.#listPlanned()
    if (this.listNetworks().length + all.length > 0)
      await this.#options.bridges.apply(all).catch((error: unknown) => {
        log.warn({ error }, 'could not set up the networks of this node')
      })
    void this.#startAll()
  }

  /** Stops all timers and health checks when the daemon shuts down. The containers keep running. */
  close(): void {
    this.#isClosed = true
    for (const held of this.#held.values()) held.stopTimers()
  }

  /**
   * Returns the specification (`Task`) of each running container, so that the daemon can stop them
   * at host shutdown.
   */
  listRunning(): readonly Task[] {
    return [...this.#held.values()].flatMap(({ container, status }) =>
      isAlive(status) && container.task !== undefined ? [container.task] : [],
    )
  }

  /**
   * Returns the containers that use swarm networks. The node reports them to the managers, which
   * assign their addresses.
   */
  listAttachments(): readonly Attachment[] {
    return this.#options.places.list()
  }

  watchAttachments(onChange: () => void): void {
    this.#options.places.watch(onChange)
  }

  /**
   * Disconnects the containers from swarm networks after this node has left the swarm. The
   * containers keep running. Those networks remain in their configuration, so the containers try to
   * connect to them again at their next start.
   */
  async leaveSwarm(): Promise<void> {
    for (const held of [...this.#held.values()]) {
      const { id } = held.container
      // If the container is waiting for an address from the managers, this cancels the wait.
      this.#options.places.leave(id)
      await this.#lock.run(id, async () => {
        if (isAlive(held.status)) await this.#unlink(held)
      })
    }
  }

  list(): readonly StandaloneContainer[] {
    return [...this.#held.values()].map(({ container }) => container)
  }

  async create(wanted: WantedStandalone): Promise<StandaloneContainer> {
    const { runtime, files } = this.#options
    const name = wanted.name || newRandomName(systemRandom, (each) => this.#hasName(each))
    this.#refuseName(name)
    const container = this.#allocateAddresses(
      newContainer({ ...wanted, name }, systemRandom, Date.now()),
      wanted.endpoints,
    )
    const { id, task = emptyTask, options = emptyStandaloneOptions } = container
    this.#planned.set(id, container)
    try {
      if (task.networks.length > 0) await this.#options.bridges.apply(this.#listPlanned())
      await runtime.standalone.prepare(withJoinedNetworks(task), options)
      files.save(container)
    } catch (error) {
      await runtime.remove(id).catch(() => undefined)
      await this.#removeVolumes(container)
      throw error
    } finally {
      this.#planned.delete(id)
    }
    const held = new HeldContainer(container)
    this.#held.set(id, held)
    this.#emit(held, 'create')
    return container
  }

  async start(id: string): Promise<boolean> {
    if (this.#get(id).isBeingRemoved)
      throw conflict('container is marked for removal and cannot be started')
    await this.#reclaim(id, this.#get(id).container.endpoints)
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const { state } = held.status
      if (state === 'paused') throw conflict('cannot start a paused container, try unpause instead')
      if (state === 'running') return false
      held.stopTimers()
      await this.#start(held, true)
      return true
    })
  }

  async stop(id: string, stop: StandaloneStop): Promise<boolean> {
    const held = this.#get(id)
    if (await this.#cancelRestart(held)) return true
    if (!isAlive(held.status)) return false
    await this.#end(held, stop)
    this.#emit(held, 'stop')
    return true
  }

  async restart(id: string, stop: StandaloneStop): Promise<void> {
    const held = this.#get(id)
    held.isRestarting = true
    try {
      await this.stop(id, stop)
      await this.start(id)
    } finally {
      held.isRestarting = false
    }
    this.#emit(held, 'restart')
  }

  async signal(id: string, number: number): Promise<void> {
    const held = this.#get(id)
    if (await this.#cancelRestart(held)) return
    if (!isAlive(held.status)) throw conflict(`container ${id} is not running`)
    const { stopSignal = '' } = held.container.task?.spec?.container ?? {}
    const isEnd = number === SIGKILL || stopSignal === '' || parseSignal(stopSignal) === number
    if (isEnd) {
      held.isEnding = true
      this.#setStatus(held, { ...held.status, stopped: true })
    }
    await this.#options.runtime.inspection.signal(id, number)
    // Resume a paused container so that it can act on the signal. If the signal was SIGKILL, the
    // container's processes may already be gone. Resuming then fails, and the error can be ignored.
    if (isEnd && held.status.state === 'paused') await this.resume(id).catch(() => undefined)
    this.#emit(held, 'kill', { signal: String(number) })
    if (number === SIGKILL) await untilEnded(held)
  }

  pause(id: string): Promise<void> {
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const { state } = held.status
      if (state === 'paused') throw conflict(`container ${id} is already paused`)
      if (state !== 'running') throw conflict(`container ${id} is not running`)
      await this.#options.runtime.standalone.pause(id)
      // Stop the health checks, because they cannot run while the container is paused.
      held.checks?.stop()
      this.#setStatus(held, { ...held.status, state: 'paused' })
      this.#emit(held, 'pause')
    })
  }

  resume(id: string): Promise<void> {
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      // Docker has no specific error code for resuming a container that is not paused, so the code
      // is `unknown`.
      if (held.status.state !== 'paused')
        throw new SwarmError('unknown', `container ${id} is not paused`)
      await this.#options.runtime.standalone.resume(id)
      this.#setStatus(held, { ...held.status, state: 'running' })
      await this.#watchHealth(held)
      this.#emit(held, 'unpause')
    })
  }

  rename(id: string, given: string): Promise<void> {
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const name = given.replace(/^\//, '')
      const { name: oldName, task = emptyTask } = held.container
      if (name === '')
        throw new SwarmError('invalid-argument', 'Neither old nor new names may be empty')
      if (name === oldName)
        throw new SwarmError(
          'invalid-argument',
          'Renaming a container with the same name as its current name',
        )
      withErrorContext('Error when allocating new name', () => this.#refuseName(name))
      const serviceAnnotations = { name, labels: new Map<string, string>() }
      const renamed = { ...held.container, name, task: { ...task, serviceAnnotations } }
      if (isOnSwarm(renamed)) this.#options.places.check(renamed)
      this.#change(held, renamed)
      if (isAlive(held.status)) await this.#updateNames(held)
      if (isAlive(held.status)) this.#options.places.hold(held.container)
      this.#emit(held, 'rename', { oldName: `/${oldName}` })
    })
  }

  update(id: string, { resources, options: given, hostConfig }: StandaloneUpdate): Promise<void> {
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const { spec } = held.container.task ?? emptyTask
      if (spec === undefined) return
      // An update can remove `--link` entries, but never adds or restores one.
      const { links } = held.container.options ?? emptyStandaloneOptions
      const removed = links.filter((link) => !given.links.some((each) => isEqual(each, link)))
      if (removed.length > 0) return this.#removeLinks(held, removed, hostConfig)
      const options = { ...given, links }
      const before = held.container.options?.resources?.blockLimits
      // runc cannot change the per-device I/O limits of a running container. It applies them only
      // at startup.
      if (isAlive(held.status) && !isEqual(before, options.resources?.blockLimits))
        throw new SwarmError(
          'invalid-argument',
          'the block device limits of a running container cannot change: stop it first',
        )
      const task = { ...emptyTask, ...held.container.task, spec: { ...spec, resources } }
      await this.#options.runtime.standalone.update(task, options)
      this.#change(held, { ...held.container, task, options, hostConfig })
      this.#emit(held, 'update')
    })
  }

  listWarnings(id: string): readonly string[] {
    const { task = emptyTask, options = emptyStandaloneOptions } = this.#get(id).container
    return this.#options.runtime.standalone.listWarnings(task, options)
  }

  async remove(
    id: string,
    { isForced, hasVolumes }: { readonly isForced: boolean; readonly hasVolumes: boolean },
  ): Promise<void> {
    const held = this.#get(id)
    if (held.isBeingRemoved) throw conflict(`removal of container ${id} is already in progress`)
    if (!isForced) refuseRemoval(held)
    held.isBeingRemoved = true
    try {
      await this.#cancelRestart(held)
      if (isAlive(held.status)) await this.#end(held, { signal: SIGKILL, graceMs: 0 })
      await this.#lock.run(id, async () => {
        // Only a forced removal can remove a running container. Check again, because the container
        // might have started since the first check.
        if (!isForced) refuseRemoval(held)
        await this.#remove(held, hasVolumes)
      })
    } finally {
      held.isBeingRemoved = false
    }
  }

  async wait(id: string, condition: StandaloneWait, signal: AbortSignal): Promise<StandaloneExit> {
    const held = this.#get(id)
    const { runs, finishedMs } = held.status
    const first = { runs, finishedMs, wasAlive: isAlive(held.status) }
    return held.until(() => {
      const { status, isRemoved } = held
      const { exitCode, error } = status
      const hasEnded = !isAlive(status) && (status.runs > first.runs || first.wasAlive)
      const isMet =
        isRemoved ||
        (condition === 'not-running' && !isAlive(status) && status.state !== 'restarting') ||
        (condition !== 'removed' && hasEnded)
      return isMet ? { exitCode, error } : undefined
    }, signal)
  }

  async waitForStart(id: string, runs: number, signal: AbortSignal): Promise<StandaloneRun> {
    const held = this.#get(id)
    held.visits += 1
    let isOver = false
    const end = (): void => {
      if (!isOver) held.visits -= 1
      isOver = true
      held.changed()
    }
    try {
      return await held.until(() => {
        if (held.isRemoved) throw newMissing(id)
        return held.status.runs > runs ? { startedMs: held.status.startedMs, end } : undefined
      }, signal)
    } catch (error) {
      end()
      throw error
    }
  }

  listNetworks(): readonly Network[] {
    return this.#options.bridges.list()
  }

  createNetwork(spec: NetworkSpec): Network {
    return this.#options.bridges.create(spec, this.#listPlanned())
  }

  async removeNetwork(id: string): Promise<void> {
    const { bridges } = this.#options
    const { spec } = bridges.get(id)
    const users = this.list().filter((each) => isOn(each, id) && isAlive(statusOf(each)))
    if (users.length > 0)
      throw new SwarmError(
        'permission-denied',
        `error while removing network: network ${spec?.annotations?.name} has active endpoints (${users.map(({ name }) => `name:"${name}"`).join(', ')})`,
      )
    for (const container of this.list())
      if (isOn(container, id)) await this.disconnect(container.id, id)
    bridges.remove(id)
    await bridges.apply(this.#listPlanned())
  }

  async connect(id: string, { settings, ...endpoint }: WantedConnection): Promise<void> {
    if (isAlive(this.#get(id).status)) await this.#reclaim(id, [endpoint])
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const { container } = held
      const { networkId } = endpoint
      const { network, onBridge } = container.options ?? emptyStandaloneOptions
      if (network !== 'bridge')
        throw new SwarmError(
          'invalid-argument',
          'container sharing network namespace with another container or host cannot be connected to any other network',
        )
      if (networkId === DEFAULT_NETWORK ? onBridge : isOn(container, networkId))
        throw new SwarmError(
          'permission-denied',
          `endpoint with name ${container.name} already exists in network ${this.#networkName(networkId)}`,
        )
      this.#refuseLiveMacvlan(held, networkId)
      const placed = this.#allocateAddresses(withSettings(container, networkId, settings), [
        endpoint,
      ])
      await this.#reconnect(held, isAlive(held.status) ? this.#withAllAddresses(placed) : placed)
      this.#emit(held, 'connect', { networkId, network: this.#networkName(networkId) })
    })
  }

  disconnect(id: string, networkId: string): Promise<void> {
    return this.#lock.run(id, async () => {
      const held = this.#get(id)
      const container = withSettings(held.container, networkId, undefined)
      const { task = emptyTask, options = emptyStandaloneOptions } = container
      if (networkId === DEFAULT_NETWORK ? !options.onBridge : !isOn(container, networkId))
        throw new SwarmError(
          'permission-denied',
          `container ${id} is not connected to network ${this.#networkName(networkId)}`,
        )
      this.#refuseLiveMacvlan(held, networkId)
      const isOther = (each: { readonly networkId: string }): boolean =>
        each.networkId !== networkId
      await this.#reconnect(held, {
        ...container,
        task: { ...task, networks: task.networks.filter(isOther) },
        endpoints: container.endpoints.filter(isOther),
        options: { ...options, onBridge: options.onBridge && networkId !== DEFAULT_NETWORK },
      })
      this.#emit(held, 'disconnect', { networkId, network: this.#networkName(networkId) })
    })
  }

  watch(onEvent: (event: StandaloneEvent) => void): () => void {
    this.#watchers.add(onEvent)
    return () => this.#watchers.delete(onEvent)
  }

  /** Removes `--link` entries from a container, with their /etc/hosts lines and variables. */
  async #removeLinks(
    held: HeldContainer,
    removed: readonly StandaloneLink[],
    hostConfig: string,
  ): Promise<void> {
    const { container } = held
    const { id, options = emptyStandaloneOptions } = container
    const links = options.links.filter((link) => !removed.includes(link))
    await this.#options.runtime.standalone.changeEnvironment(id, (env) =>
      withoutLinkVariables(env, removed, container),
    )
    await this.#reconnect(held, { ...container, hostConfig, options: { ...options, links } })
  }

  #networkName(id: string): string {
    const network = this.listNetworks().find((each) => each.id === id)
    return network?.spec?.annotations?.name ?? id
  }

  #refuseLiveMacvlan(held: HeldContainer, networkId: string): void {
    const network = this.listNetworks().find(({ id }) => id === networkId)
    if (network?.spec?.driver === 'macvlan' && isAlive(held.status))
      throw conflict('a running container cannot join or leave a macvlan network: stop it first')
  }

  /**
   * If container `id` requests a static IP address that a stopped container holds, this method
   * releases the address. As in Docker, a stopped container does not reserve its address. The
   * method locks such stopped containers, so the caller must not hold any container's lock.
   */
  async #reclaim(id: string, endpoints: readonly WantedEndpoint[]): Promise<void> {
    for (const endpoint of endpoints.filter(({ ofSwarm }) => !ofSwarm))
      for (const held of [...this.#held.values()]) {
        if (held.container.id === id || !holdsAddress(held.container, endpoint)) continue
        await this.#lock.run(held.container.id, async () => {
          if (held.isRemoved || isAlive(held.status) || held.status.state === 'restarting') return
          const none = { networkId: endpoint.networkId, addresses: [] }
          await this.#reconnect(held, withBridgeAddresses(held.container, none))
        })
      }
  }

  /**
   * Allocates addresses on each local network where the container has none. Throws if a static
   * address is taken.
   */
  #withAllAddresses(container: StandaloneContainer): StandaloneContainer {
    const others = this.#listPlanned().filter(({ id }) => id !== container.id)
    const placed = container.endpoints.reduce((known, { networkId, ofSwarm, ...wanted }) => {
      const own = known.task?.networks.find((each) => each.networkId === networkId)
      if (ofSwarm || own === undefined || own.addresses.length > 0) return known
      const addresses = newAddresses(this.#options.bridges.get(networkId), others, wanted)
      if (addresses.length === 0) throw newAddressConflict()
      return withBridgeAddresses(known, { networkId, addresses })
    }, container)
    refuseUsedMac(placed, this.list())
    return placed
  }

  /**
   * Allocates the container's addresses on the networks in `endpoints`. A requested static address
   * that is in use stays unallocated for now. It is tried again when the container starts.
   */
  #allocateAddresses(
    container: StandaloneContainer,
    endpoints: readonly WantedEndpoint[],
  ): StandaloneContainer {
    const others = this.#listPlanned().filter(({ id }) => id !== container.id)
    const { task = emptyTask, options = emptyStandaloneOptions } = container
    const own = endpoints.filter(({ networkId }) => networkId !== DEFAULT_NETWORK)
    const networks = own.map(({ networkId, ofSwarm, ...wanted }) => {
      // No address is allocated locally for a swarm network. The managers assign one each time the
      // container starts.
      if (ofSwarm) return { networkId, addresses: [] }
      const network = this.#options.bridges.get(networkId)
      checkSettings(network, options.interfaces.get(networkId))
      return { networkId, addresses: newAddresses(network, others, wanted) }
    })
    const onBridge = options.onBridge || own.length < endpoints.length
    const joined = new Set(own.map(({ networkId }) => networkId))
    return {
      ...container,
      options: { ...options, onBridge },
      task: { ...task, networks: [...task.networks, ...networks] },
      endpoints: [...container.endpoints.filter(({ networkId }) => !joined.has(networkId)), ...own],
    }
  }

  /**
   * Changes which networks a container is connected to. On failure, the container keeps its
   * previous networks.
   */
  async #reconnect(held: HeldContainer, wanted: StandaloneContainer): Promise<void> {
    const { runtime, bridges, places } = this.#options
    this.#planned.set(wanted.id, wanted)
    try {
      const container = isAlive(held.status) ? await this.#join(wanted) : wanted
      const { options = emptyStandaloneOptions } = container
      const task = withLiveLinks(container, this.list())
      this.#planned.set(container.id, container)
      // The container is changing networks. Create its new networks on the host before it joins
      // them. Keep its old networks until it has left them.
      await bridges.apply(this.#listPlanned())
      await runtime.standalone.connect(withJoinedNetworks(task), options)
      this.#change(held, { ...container, status: held.status })
    } finally {
      this.#planned.delete(wanted.id)
      if (isAlive(held.status)) places.hold(held.container)
    }
  }

  /**
   * Gets an address from the managers for each of the container's swarm networks. Returns the
   * container with those addresses filled in.
   */
  async #join(container: StandaloneContainer): Promise<StandaloneContainer> {
    if (!isOnSwarm(container)) return container
    return withAddresses(container, await this.#options.places.join(container))
  }

  /** Tells the managers to release the container's addresses on swarm networks. */
  #leave(held: HeldContainer): void {
    const { container } = held
    if (!isOnSwarm(container)) return
    this.#options.places.leave(container.id)
    this.#change(held, withoutAddresses(container))
  }

  /**
   * Detaches the container from its swarm networks, and only then releases its addresses, because
   * the managers may reassign them immediately.
   */
  async #unlink(held: HeldContainer): Promise<void> {
    if (!isOnSwarm(held.container)) return
    this.#change(held, withoutAddresses(held.container))
    const { id, options = emptyStandaloneOptions } = held.container
    const task = withLiveLinks(held.container, this.list())
    await this.#options.runtime.standalone
      .connect(withJoinedNetworks(task), options)
      .catch((error: unknown) => {
        this.#options.log.warn({ container: id, error }, 'container still has a link to the swarm')
      })
    this.#options.places.leave(id)
  }

  /** Updates the DNS names on the container's networks after it starts or exits. */
  async #updateNames({ container }: HeldContainer): Promise<void> {
    if ((container.task?.networks.length ?? 0) === 0) return
    await this.#options.bridges.apply(this.#listPlanned()).catch((error: unknown) => {
      this.#options.log.warn({ container: container.id, error }, 'could not update DNS names')
    })
  }

  /**
   * Brings a container's status up to date at daemon startup. `found` is its state in the runtime,
   * which may have changed while the daemon was down.
   */
  #adopt(held: HeldContainer, found: Container | undefined): void {
    const { status } = held
    if (found === undefined) {
      const error = 'its files are gone: remove it, and create it again'
      this.#options.log.error({ container: held.container.id }, 'files of a container are gone')
      this.#setStatus(held, afterFailure(status, { exitCode: status.exitCode, error }))
    } else if (found.state === 'running') {
      // The container may be running although its record says otherwise. This happens if the daemon
      // exited after starting the container, but before saving the record. In that case, record the
      // start now.
      if (!isAlive(status)) {
        const hasCheck = findCheckOf(held.container, found.imageCheck) !== undefined
        const run = { wallMs: Date.now(), isByUser: false, hasCheck }
        this.#setStatus(held, afterStart(status, { ...found, address: '' }, run))
      }
      if (found.oomKilled === true) this.#setStatus(held, { ...held.status, oomKilled: true })
      void this.#watchHealth(held, found.imageCheck)
    } else if (isAlive(status) && found.exit !== undefined)
      this.#setStatus(held, afterExit(status, found.exit))
  }

  async #startAll(): Promise<void> {
    const all = [...this.#held.values()]
    const due = all.filter(({ container }) => mustStartWithDaemon(container))
    // `due` lists the containers that must start with the daemon. They start one at a time, which
    // can take a while. Mark them all as `restarting` first, so that a user can stop or remove a
    // container that is still waiting for its turn.
    for (const held of due)
      this.#setStatus(held, { ...held.status, state: 'restarting', stopped: false })
    for (const { id } of inStartOrder(due.map(({ container }) => container))) {
      const held = this.#held.get(id)
      if (held?.status.state !== 'restarting') continue
      if (isOnSwarm(held.container)) this.#planRestart(held)
      else
        await this.#startAgain(held).catch((error: unknown) => {
          this.#options.log.warn({ container: id, error }, 'could not restart a container')
        })
    }
    for (const held of all) {
      const { autoRemove } = held.container.options ?? emptyStandaloneOptions
      if (autoRemove && held.status.state === 'exited') await this.#autoRemove(held)
    }
  }

  /**
   * Restarts a container under its restart policy, unless a user has stopped or removed it in the
   * meantime.
   */
  #startAgain(held: HeldContainer): Promise<void> {
    return this.#lock.run(held.container.id, async () => {
      if (held.status.state === 'restarting' && !this.#isClosed) await this.#start(held, false)
    })
  }

  async #start(held: HeldContainer, isByUser: boolean): Promise<void> {
    const { standalone } = this.#options.runtime
    const { options = emptyStandaloneOptions } = held.container
    held.isEnding = false
    if (isByUser) held.delayMs = 0
    const wallMs = Date.now()
    try {
      const before = held.container
      const placed = this.#withAllAddresses(before)
      if (placed !== before) {
        this.#change(held, placed)
        await this.#options.bridges.apply(this.#listPlanned())
      }
      const container = await this.#join(placed)
      const task = withJoinedNetworks(withLinks(container, this.list()))
      if (container !== before) {
        this.#change(held, container)
        await standalone.connect(task, options)
      }
      const started = await standalone.start(task, options)
      const hasCheck = findCheckOf(container, started.imageCheck) !== undefined
      this.#setStatus(held, afterStart(held.status, started, { wallMs, isByUser, hasCheck }))
      await this.#updateNames(held)
      await this.#watchHealth(held, started.imageCheck)
      this.#emit(held, 'start')
    } catch (cause) {
      const failure = newStartFailure(cause, held.container, this.list())
      // Record the failed start, unless a user interrupted it. A user can stop or remove a
      // container that is still waiting for the managers to assign its address on a swarm network.
      if (!held.isEnding) this.#setStatus(held, afterFailure(held.status, failure))
      await this.#unlink(held)
      if (held.isEnding) return
      if (options.autoRemove) await this.#remove(held, true)
      throw failure.refusal
    }
  }

  /** Stops the container at a user's request. Resolves once it has exited. */
  async #end(held: HeldContainer, { signal, graceMs }: StandaloneStop): Promise<void> {
    const { id, task } = held.container
    held.isEnding = true
    this.#setStatus(held, { ...held.status, stopped: true })
    if (held.status.state === 'paused') await this.resume(id)
    const own = task?.spec?.container?.stopGraceMs
    const { stopSignal = '' } = task?.spec?.container ?? {}
    this.#emit(held, 'kill', { signal: String(signal ?? parseSignal(stopSignal)) })
    await this.#options.runtime.inspection.stop(id, { signal, graceMs: graceMs ?? own })
    await untilEnded(held)
  }

  /**
   * Cancels a container's scheduled restart. Returns false if no restart was scheduled, or if the
   * container has already started again.
   */
  async #cancelRestart(held: HeldContainer): Promise<boolean> {
    if (held.status.state !== 'restarting') return false
    held.stopTimers()
    held.isEnding = true
    this.#setStatus(held, { ...held.status, state: 'exited', stopped: true })
    this.#leave(held)
    await this.#lock.run(held.container.id, async () => undefined)
    return !isAlive(held.status)
  }

  /** Reports that the kernel killed a process for lack of memory. The container may still run. */
  async #noteOomKill(id: string, atMs: number): Promise<void> {
    const held = this.#held.get(id)
    if (held === undefined || this.#isClosed) return
    await this.#lock.run(id, async () => {
      const { status } = held
      const isReported = status.oomKilled && !isAlive(status)
      if (held.isRemoved || isReported || atMs < status.startedMs) return
      this.#setStatus(held, { ...status, oomKilled: true })
      this.#emit(held, 'oom')
    })
  }

  /**
   * Handles a container's exit. If the container is still starting, waits for the start to complete
   * first.
   */
  async #ended(exit: Exit): Promise<void> {
    const held = this.#held.get(exit.taskId)
    if (held === undefined || this.#isClosed) return
    await this.#lock.run(exit.taskId, async () => {
      if (held.isRemoved || !isAlive(held.status)) return
      held.stopTimers()
      if (exit.oomKilled && !held.status.oomKilled) this.#emit(held, 'oom')
      const status = afterExit(held.status, exit)
      const container = { ...held.container, status }
      const isAgain = !held.isRestarting && mustRestart(container, held.isEnding)
      this.#setStatus(held, isAgain ? toRestart(status) : status)
      const seconds = Math.max(0, Math.floor((status.finishedMs - status.startedMs) / 1_000))
      this.#emit(held, 'die', {
        execDuration: String(seconds),
        exitCode: String(status.exitCode),
      })
      if (isAgain) this.#planRestart(held)
      else if (!held.isRestarting) this.#leave(held)
      await this.#updateNames(held)
    })
    const { autoRemove } = held.container.options ?? emptyStandaloneOptions
    if (autoRemove && !held.isRestarting && !isAlive(held.status)) await this.#autoRemove(held)
  }

  /**
   * Schedules another attempt after a container on a swarm network has failed to start. The
   * container needs an address from the managers, and they may be unreachable for a while.
   */
  #retry(held: HeldContainer): void {
    this.#setStatus(held, { ...held.status, state: 'restarting', stopped: false })
    // The restart backoff depends on how long the container ran. A failed start counts as zero run
    // time.
    this.#planRestart(held, { startedMs: 0, finishedMs: 0 })
  }

  #planRestart(held: HeldContainer, run: Run = held.status): void {
    held.delayMs = nextDelayMs(held.delayMs, run)
    held.timer = setTimeout(() => {
      this.#startAgain(held).catch((error: unknown) => {
        const { id } = held.container
        this.#options.log.warn({ container: id, error }, 'could not restart a container')
        const isOver = this.#isClosed || held.isRemoved || held.status.stopped
        if (isOnSwarm(held.container) && !isOver) this.#retry(held)
      })
    }, held.delayMs)
  }

  /** Removes a `--rm` container once it has exited and clients have read its output. */
  async #autoRemove(held: HeldContainer): Promise<void> {
    if (held.isBeingRemoved) return
    held.isBeingRemoved = true
    try {
      await held.until(() => (held.visits === 0 ? true : undefined), AbortSignal.timeout(READ_MS))
    } catch {
      // After the timeout, a `--rm` container is removed even if a client is still reading its
      // output. A slow client could otherwise block the removal forever.
    }
    try {
      await this.#lock.run(held.container.id, () => this.#remove(held, true))
    } catch (error) {
      this.#options.log.warn(
        { container: held.container.id, error },
        'could not remove a container',
      )
    } finally {
      held.isBeingRemoved = false
    }
  }

  async #remove(held: HeldContainer, hasVolumes: boolean): Promise<void> {
    const { container } = held
    if (held.isRemoved) return
    held.stopTimers()
    this.#options.places.leave(container.id)
    await this.#options.runtime.remove(container.id)
    this.#options.files.remove(container.id)
    this.#held.delete(container.id)
    held.isRemoved = true
    if (hasVolumes) await this.#removeVolumes(container)
    this.#emit(held, 'destroy')
    held.changed()
  }

  /** Removes the container's anonymous volumes, except those that another container uses. */
  async #removeVolumes({ anonymousVolumes }: StandaloneContainer): Promise<void> {
    for (const name of anonymousVolumes)
      await this.#options.removeVolume(name).catch(() => undefined)
  }

  async #watchHealth(held: HeldContainer, imageCheck?: Healthcheck): Promise<void> {
    const { task } = held.container
    held.checks?.stop()
    const check = findCheckOf(held.container, imageCheck ?? (await this.#findImageCheck(held)))
    if (check === undefined || task === undefined || held.status.state !== 'running') return
    held.checks = new HealthChecks({
      check,
      health: held.status.health,
      startedMs: held.status.startedMs,
      probe: (probe, signal) => this.#options.runtime.probe(task, probe, signal),
      onHealth: (health) => this.#setHealth(held, health),
    })
  }

  async #findImageCheck(held: HeldContainer): Promise<Healthcheck | undefined> {
    // Asks the runtime for the health check defined in the container's image. If the request fails,
    // the image is treated as having no health check.
    const list = await this.#options.runtime.list().catch(() => [])
    return list.find(({ taskId }) => taskId === held.container.id)?.imageCheck
  }

  #setHealth(held: HeldContainer, health: Health): void {
    const before = held.status.health?.state
    this.#setStatus(held, withHealth(held.status, health))
    if (health.state !== before) this.#emit(held, `health_status: ${health.state}`)
  }

  #setStatus(held: HeldContainer, status: StandaloneStatus): void {
    this.#change(held, { ...held.container, status })
  }

  /**
   * Updates the container's record in memory and on disk. If saving fails, the change is lost when
   * the daemon exits. After a restart, the daemon gets the container's state from the runtime.
   */
  #change(held: HeldContainer, container: StandaloneContainer): void {
    held.container = container
    try {
      if (!held.isRemoved) this.#options.files.save(container)
    } catch (error) {
      this.#options.log.warn(
        { container: container.id, error },
        'could not save the state of a container',
      )
    }
    held.changed()
  }

  #get(id: string): HeldContainer {
    const held = this.#held.get(id)
    if (held === undefined) throw newMissing(id)
    return held
  }

  #hasName(name: string): boolean {
    return this.#listPlanned().some((container) => container.name === name)
  }

  /**
   * Returns all containers as they will be after the operations in progress (`#planned`). For
   * example, a container that is being created appears with its future name and addresses.
   */
  #listPlanned(): readonly StandaloneContainer[] {
    const current = this.list().map((container) => [container.id, container] as const)
    return [...new Map([...current, ...this.#planned]).values()]
  }

  #refuseName(name: string): void {
    if (!NAME.test(name))
      throw new SwarmError(
        'invalid-argument',
        `Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`,
      )
    if (!this.#hasName(name)) return
    const id = this.list().find((container) => container.name === name)?.id ?? ''
    throw conflict(
      `Conflict. The container name "/${name}" is already in use by container "${id}". You have to remove (or rename) that container to be able to reuse that name.`,
    )
  }

  #emit(
    held: HeldContainer,
    action: string,
    attributes: Readonly<Record<string, string>> = {},
  ): void {
    const event = { action, container: held.container, attributes, wallMs: Date.now() }
    for (const onEvent of this.#watchers) onEvent(event)
  }
}

/**
 * Builds a placeholder for a container whose saved state is damaged. Only the container's id, the
 * ids of its networks and its addresses are known.
 */
function newUnreadable(id: string, networks: readonly NetworkAddress[]): StandaloneContainer {
  const endpoints = networks.map(({ networkId }) => {
    return { ...emptyStandaloneEndpoint, networkId, ofSwarm: !isStandaloneId(networkId) }
  })
  const name = id.slice(0, SHORT_ID_LENGTH)
  const task = { ...emptyTask, id, networks }
  return { ...emptyStandaloneContainer, id, name, endpoints, task }
}

function isOnSwarm({ endpoints }: StandaloneContainer): boolean {
  return endpoints.some(({ ofSwarm }) => ofSwarm)
}

function isOn({ task }: StandaloneContainer, id: string): boolean {
  return task?.networks.some(({ networkId }) => networkId === id) ?? false
}

/** Throws a SwarmError if the container can only be removed by force. */
function refuseRemoval({ container: { id }, status }: HeldContainer): void {
  const { state } = status
  if (!isAlive(status) && state !== 'restarting') return
  const advice =
    state === 'paused'
      ? 'Unpause and then stop the container before attempting removal or force remove'
      : 'Stop the container before attempting removal or force remove'
  throw conflict(`You cannot remove a ${state} container ${id}. ${advice}`)
}

async function untilEnded(held: HeldContainer): Promise<void> {
  await held.until(() => (isAlive(held.status) && !held.isRemoved ? undefined : true))
}

function findCheckOf(
  { task }: StandaloneContainer,
  imageCheck: Healthcheck | undefined,
): Healthcheck | undefined {
  return findCheck(task?.spec?.container?.healthcheck, imageCheck)
}

function newMissing(id: string): SwarmError {
  return new SwarmError('not-found', `No such container: ${id}`)
}

/** Returns an error that the API maps to HTTP status 409, as Docker does. */
function conflict(message: string): SwarmError {
  return new SwarmError('already-exists', message)
}
