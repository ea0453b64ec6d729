/**
 * Connects the state machine of this node's `docker run` containers to the outside world. It turns
 * method calls, exits and its one timer into inputs, and carries out the machine's effects. All
 * decisions are made by the state machine (`lifecycle/machine.ts`). `calls.ts` makes the calls to
 * the runtime.
 */

import { TIMER_MS_MAX } from '../../lib/clock.ts'
import { newRandomName } from '../../lib/docker/random-name.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { type Attachment, emptyTask, type Network, type Task } from '../../proto/gen/objects.ts'
import type { NetworkSpec } from '../../proto/gen/specs.ts'
import { emptyStandaloneOptions, type StandaloneContainer } from '../../proto/gen/standalone.ts'
import type { ProbeResult } from '../runtime/health.ts'
import { type CallTargets, makeCall } from './calls.ts'
import { ContainerMachine } from './lifecycle/machine.ts'
import type { Answer, Effect, Input, Request } from './lifecycle/messages.ts'
import type { MachineOptions } from './lifecycle/table.ts'
import type { StandaloneContainers, StandaloneRun } from './local-containers.ts'
import { isAlive, statusOf } from './model/container-state.ts'
import type { WantedConnection } from './model/interfaces.ts'
import type {
  StandaloneEvent,
  StandaloneExit,
  StandaloneStop,
  StandaloneUpdate,
  StandaloneWait,
  WantedStandalone,
} from './model/requests.ts'
import { newContainer } from './new-container.ts'

export type StandaloneContainersOptions = CallTargets &
  Pick<MachineOptions, 'checkDescription' | 'log'>

export class NodeStandalone implements StandaloneContainers {
  readonly #options: StandaloneContainersOptions
  readonly #machine: ContainerMachine
  /** The effects that are still to be begun. An effect can cause an input, and so more effects. */
  readonly #effects: Effect[] = []
  readonly #requests = new Map<number, PromiseWithResolvers<Answer>>()
  readonly #probes = new Map<number, AbortController>()
  readonly #watchers = new Set<(event: StandaloneEvent) => void>()
  #onAttachments: () => void = () => undefined
  #lastNumber = 0
  #timer: NodeJS.Timeout | undefined

  constructor(options: StandaloneContainersOptions) {
    this.#options = options
    const { bridges, checkDescription, log } = options
    this.#machine = new ContainerMachine({
      listNetworks: () => bridges.list(),
      checkDescription,
      log,
    })
  }

  get bridge(): StandaloneContainers['bridge'] {
    return this.#options.runtime.standalone.bridge
  }

  get plugins(): StandaloneContainers['plugins'] {
    return this.#options.runtime.standalone.plugins.available
  }

  /**
   * Loads the containers from disk and asks the runtime which ones are running. Then applies their
   * restart policies, starting containers in the background.
   */
  async open(): Promise<void> {
    const { runtime, files } = this.#options
    runtime.standalone.watch((exit) => this.#step({ kind: 'exited', exit }))
    runtime.standalone.watchOomKills((id, atMs) => this.#step({ kind: 'oom-killed', id, atMs }))
    await this.#options.bridges.tidy()
    const containers = await runtime.list()
    const { records, damaged: ids } = files.load()
    const damaged = new Map([...ids].map((id) => [id, runtime.standalone.listAddresses(id)]))
    await this.#ask({ kind: 'recover', found: { records, damaged, containers } })
  }

  /** Stops all restarts and health checks when the daemon shuts down. Containers keep running. */
  close(): void {
    this.#step({ kind: 'close' })
  }

  /**
   * Returns the specification (`Task`) of each running container, so that the daemon can stop them
   * at host shutdown.
   */
  listRunning(): readonly Task[] {
    return this.list().flatMap((each) => (isAlive(statusOf(each)) ? (each.task ?? []) : []))
  }

  /**
   * Returns the containers that use swarm networks. The node reports them to the managers, which
   * assign their addresses.
   */
  listAttachments(): readonly Attachment[] {
    return this.#machine.listAttachments()
  }

  watchAttachments(onChange: () => void): void {
    this.#onAttachments = onChange
  }

  /**
   * Disconnects the containers from swarm networks after this node has left the swarm. The
   * containers keep running. Those networks remain in their configuration, so the containers try to
   * connect to them again at their next start.
   */
  async leaveSwarm(): Promise<void> {
    await this.#ask({ kind: 'leave-swarm' })
  }

  list(): readonly StandaloneContainer[] {
    return this.#machine.listShown()
  }

  async create(wanted: WantedStandalone): Promise<StandaloneContainer> {
    const isTaken = (name: string): boolean =>
      this.#machine.listPlanned().some((each) => each.name === name)
    const name = wanted.name || newRandomName(systemRandom, isTaken)
    const container = newContainer({ ...wanted, name }, systemRandom, Date.now())
    return (await this.#ask({ kind: 'create', container, endpoints: wanted.endpoints })).container
  }

  async start(id: string): Promise<boolean> {
    return (await this.#ask({ kind: 'start', id })).isChanged
  }

  async stop(id: string, stop: StandaloneStop): Promise<boolean> {
    return (await this.#ask({ kind: 'stop', id, stop })).isChanged
  }

  async restart(id: string, stop: StandaloneStop): Promise<void> {
    await this.#ask({ kind: 'restart', id, stop })
  }

  async signal(id: string, signal: number): Promise<void> {
    await this.#ask({ kind: 'signal', id, signal })
  }

  async pause(id: string): Promise<void> {
    await this.#ask({ kind: 'pause', id })
  }

  async resume(id: string): Promise<void> {
    await this.#ask({ kind: 'resume', id })
  }

  async rename(id: string, name: string): Promise<void> {
    await this.#ask({ kind: 'rename', id, name })
  }

  async update(id: string, update: StandaloneUpdate): Promise<void> {
    await this.#ask({ kind: 'update', id, update })
  }

  listWarnings(id: string): readonly string[] {
    const { task = emptyTask, options = emptyStandaloneOptions } = this.#machine.get(id)
    return this.#options.runtime.standalone.listWarnings(task, options)
  }

  async remove(
    id: string,
    { isForced, hasVolumes }: { readonly isForced: boolean; readonly hasVolumes: boolean },
  ): Promise<void> {
    await this.#ask({ kind: 'remove', id, isForced, hasVolumes })
  }

  async wait(id: string, condition: StandaloneWait, signal: AbortSignal): Promise<StandaloneExit> {
    const { container } = await this.#askUntil({ kind: 'wait', id, condition }, signal)
    const { exitCode, error } = statusOf(container)
    return { exitCode, error }
  }

  async waitForStart(id: string, runs: number, signal: AbortSignal): Promise<StandaloneRun> {
    const { container, end } = await this.#askUntil({ kind: 'attach', id, runs }, signal)
    return { startedMs: statusOf(container).startedMs, end }
  }

  listNetworks(): readonly Network[] {
    return this.#options.bridges.list()
  }

  createNetwork(spec: NetworkSpec): Promise<Network> {
    return this.#options.bridges.create(spec, this.#machine.listPlanned())
  }

  async removeNetwork(networkId: string): Promise<void> {
    await this.#ask({ kind: 'remove-network', networkId })
  }

  async connect(id: string, connection: WantedConnection): Promise<void> {
    await this.#ask({ kind: 'connect', id, connection })
  }

  async disconnect(id: string, networkId: string): Promise<void> {
    await this.#ask({ kind: 'disconnect', id, networkId })
  }

  watch(onEvent: (event: StandaloneEvent) => void): () => void {
    this.#watchers.add(onEvent)
    return () => this.#watchers.delete(onEvent)
  }

  #ask(request: Request, number: number = ++this.#lastNumber): Promise<Answer> {
    const answer = Promise.withResolvers<Answer>()
    this.#requests.set(number, answer)
    this.#step({ kind: 'request', number, request })
    return answer.promise
  }

  /** Makes a request that `signal` can end before the answer, and `end` after it. */
  async #askUntil(
    request: Request & { readonly kind: 'wait' | 'attach' },
    signal: AbortSignal,
  ): Promise<Answer & { readonly end: () => void }> {
    signal.throwIfAborted()
    const number = ++this.#lastNumber
    const end = (): void => this.#step({ kind: 'request-closed', number, id: request.id })
    const abort = (): void => this.#takeRequest(number)?.reject(signal.reason)
    signal.addEventListener('abort', abort)
    try {
      return { ...(await this.#ask(request, number)), end }
    } catch (error) {
      end()
      throw error
    } finally {
      signal.removeEventListener('abort', abort)
    }
  }

  #takeRequest(number: number): PromiseWithResolvers<Answer> | undefined {
    const request = this.#requests.get(number)
    this.#requests.delete(number)
    return request
  }

  #step(input: Input): void {
    const nowMs = performance.now()
    this.#effects.push(...this.#machine.step(input, { nowMs, wallMs: Date.now() }))
    clearTimeout(this.#timer)
    const delayMs = Math.max(0, Math.ceil(this.#machine.findDueMs() - nowMs))
    if (Number.isFinite(delayMs))
      this.#timer = setTimeout(
        () => this.#step({ kind: 'tick' }),
        Math.min(delayMs, TIMER_MS_MAX),
      ).unref()
    for (let effect = this.#effects.shift(); effect !== undefined; effect = this.#effects.shift())
      this.#carryOut(effect)
  }

  #carryOut(effect: Effect): void {
    switch (effect.kind) {
      case 'call':
        void makeCall(this.#options, effect.call).then((result) =>
          this.#step({ kind: 'call-done', job: effect.job, result }),
        )
        break
      case 'probe':
        void this.#probe(effect)
        break
      case 'cancel-probe':
        this.#probes.get(effect.probeId)?.abort()
        break
      case 'save':
        this.#save(effect.container)
        break
      case 'event':
        for (const onEvent of this.#watchers) onEvent(effect.event)
        break
      case 'attachments-changed':
        this.#onAttachments()
        break
      case 'answered':
        this.#takeRequest(effect.number)?.resolve(effect.answer)
        break
      case 'refused':
        this.#takeRequest(effect.number)?.reject(effect.error)
        break
      default:
        effect satisfies never
    }
  }

  async #probe({ id, probeId, task, probe }: Effect & { readonly kind: 'probe' }): Promise<void> {
    const cancel = new AbortController()
    this.#probes.set(probeId, cancel)
    const result = await this.#options.runtime.probe(task, probe, cancel.signal).catch(toFailure)
    this.#probes.delete(probeId)
    this.#step({ kind: 'probe-done', id, probeId, result })
  }

  #save(container: StandaloneContainer): void {
    const { files, log } = this.#options
    try {
      files.save(container)
    } catch (error) {
      log.warn({ container: container.id, error }, 'could not save the state of a container')
    }
  }
}

function toFailure(cause: unknown): ProbeResult {
  if (cause instanceof SwarmError) return { kind: 'failed', error: cause }
  return { kind: 'failed', error: new SwarmError('internal', String(cause), { cause }) }
}
