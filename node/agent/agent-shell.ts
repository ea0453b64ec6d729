/**
 * Connects the agent's state machine to the outside world. It holds the gRPC session with a
 * manager, starts and stops tasks through a Runtime, stores the agent's encrypted state on disk,
 * and reads log files on request. All decisions are made by the state machine (in `agent/`).
 */

import { Agent, type AgentInput, type AgentOutput } from '../../agent/agent.ts'
import type { NetworkUpdate } from '../../agent/networks.ts'
import type { Operation, OperationResult } from '../../agent/task.ts'
import type { KeptLogs } from '../../engine/logs/kept/kept-logs.ts'
import type { ProbeResult } from '../../engine/runtime/health.ts'
import { type Look, NOTHING_OBSERVED } from '../../engine/runtime/observation.ts'
import type { Exit, PullProgress, Runtime } from '../../engine/runtime/runtime.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { readBootMs } from '../../lib/io/clock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import { readText } from '../../lib/io/read-text.ts'
import type { Log } from '../../lib/log.ts'
import { isRemovalRefusal } from '../../manager/ca/authorize.ts'
import {
  type AgentCommand,
  type AgentMessage,
  dispatcherService,
  type ManagerAddress,
  type NodeChange,
  type SessionMessage,
} from '../../proto/gen/dispatcher.ts'
import type { Health, Network, NodeDescription, Task } from '../../proto/gen/objects.ts'
import { type Channel, newChannel, newClient, SESSION_BYTES_MAX } from '../../proto/grpc.ts'
import type { ClientStream } from '../../proto/rpc.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { isNoSpace } from '../io/disk-space.ts'
import type { LoopPart, MainLoop, RoundTime } from '../io/main-loop.ts'
import {
  credentialsOf,
  MANAGER_SERVER_NAME,
  type TlsCredentials,
  type TransportIdentity,
} from '../io/node-tls.ts'
import { toDialAddress } from '../io/own-address.ts'
import type { StateFile } from '../io/state-file.ts'
import { LogPublisher } from '../logs/log-publisher.ts'
import type { HealthMonitor } from '../problems/health-monitor.ts'
import { ContainerStreams } from './container-streams.ts'
import type { FenceLeases } from './fence-leases.ts'
import { VolumeJobs } from './volume-jobs.ts'

const KEEPALIVE_MS = 5_000
const PERSIST_RETRY_MS = 1_000

export type AgentShellOptions = {
  readonly nodeId: string
  readonly health?: HealthMonitor
  readonly runtime: Runtime
  readonly loop: MainLoop
  readonly log: Log
  readonly stateFile: StateFile
  readonly stateDirectory: string
  /** Undefined if there is no keeper, as in benchmarks. */
  readonly leases?: FenceLeases
  readonly keptLogs?: KeptLogs
  /** The unix socket of this node's HTTP API. Undefined if the API has no unix socket. */
  readonly apiSocket: string | undefined
  readonly identity: () => TransportIdentity
  readonly managers: readonly ManagerAddress[]
  readonly onNodeChange: (change: NodeChange) => void
  readonly onManagers: (managers: readonly ManagerAddress[]) => void
  /** Called when a manager reports that this node was removed from the swarm. */
  readonly onRemoved: () => void
}

type SessionStream = ClientStream<SessionMessage, AgentMessage>
type Connection = { readonly channel: Channel; readonly stream: SessionStream }

export class AgentShell implements LoopPart {
  #options: AgentShellOptions
  #agent: Agent
  #connections = new Map<number, Connection>()
  /** In-flight runtime operations, including health checks. Each can be aborted. */
  #operations = new Map<number, AbortController>()
  #logs: LogPublisher
  #volumeJobs: VolumeJobs
  readonly streams: ContainerStreams
  #credentials: TlsCredentials | undefined
  #done: PromiseWithResolvers<void> | undefined
  #isEnded = false

  constructor(options: AgentShellOptions) {
    this.#options = options
    const time = options.loop.now()
    this.#agent = new Agent({
      nodeId: options.nodeId,
      bootId: readBootId(),
      instance: newId(systemRandom),
      random: systemRandom,
      log: options.log,
      state: options.stateFile.load(),
      now: { nowMs: time.monotonicMs, wallMs: time.wallMs, bootMs: readBootMs() },
    })
    this.#logs = new LogPublisher({
      nodeId: options.nodeId,
      runtime: options.runtime,
      keptLogs: options.keptLogs,
      listTasks: () => this.listContainers(),
      log: options.log,
      dial: (addr) => this.#dialChannel(addr),
    })
    this.#volumeJobs = new VolumeJobs({
      data: options.runtime.volumeData,
      log: options.log,
      report: (jobId, report) => this.#step({ kind: 'volume-report', jobId, report }),
    })
    this.streams = new ContainerStreams({
      runtime: options.runtime,
      stateDirectory: options.stateDirectory,
      keptLogs: options.keptLogs,
      apiSocket: options.apiSocket,
      health: options.health,
      listTasks: () => this.listContainers(),
      log: options.log,
      dial: (addr) => this.#dialChannel(addr),
    })
  }

  /** Discovers the tasks that are already running on this node, and then connects to a manager. */
  async start(description: NodeDescription): Promise<void> {
    const { runtime, loop, leases } = this.#options
    const explain = (exit: Exit): Exit => leases?.explain(exit) ?? exit
    runtime.watch((exit) => this.#step({ kind: 'exited', exit: explain(exit) }))
    const list = (await runtime.list())
      .filter(({ taskId }) => !isStandaloneId(taskId))
      .map((container) => ({ ...container, exit: container.exit && explain(container.exit) }))
    this.#agent.step({ kind: 'managers', managers: this.#options.managers })
    this.#agent.step({ kind: 'containers', list })
    this.#agent.step({ kind: 'described', description })
    loop.add(this)
    loop.wake()
  }

  describe(description: NodeDescription): void {
    this.#step({ kind: 'described', description })
  }

  setManagers(managers: readonly ManagerAddress[]): void {
    this.#step({ kind: 'managers', managers })
  }

  /** Makes the agent try this manager next, unless it has a session. */
  preferManager(manager: ManagerAddress): void {
    this.#step({ kind: 'manager-found', manager })
  }

  listManagers(): readonly ManagerAddress[] {
    return this.#agent.listManagers()
  }

  status(): ReturnType<Agent['status']> {
    return this.#agent.status()
  }

  listRunning(): readonly Task[] {
    return this.#agent.listRunning()
  }

  listSoleHomes(): readonly string[] {
    return this.#agent.listSoleHomes()
  }

  listFailingOver(): readonly string[] {
    return this.#agent.listFailingOver()
  }

  listContainers(): readonly Task[] {
    return this.#agent.listContainers()
  }

  listNetworks(): readonly Network[] {
    return this.#agent.listNetworks()
  }

  findHealth(taskId: string): Health | undefined {
    return this.#agent.findHealth(taskId)
  }

  round(time: RoundTime): void {
    const { monotonicMs: nowMs, wallMs } = time
    this.#agent.tick({ nowMs, wallMs, bootMs: readBootMs() })
    for (let outputs = this.#agent.ready(); outputs !== undefined; outputs = this.#agent.ready()) {
      this.#renewLeases()
      for (const output of outputs) this.#apply(output)
      this.#agent.advance(outputs)
    }
    this.#renewLeases()
  }

  /**
   * Closes the session with the manager, after telling it how soon this node expects to reconnect.
   * Tasks keep running.
   */
  async stop(returnMs: number): Promise<void> {
    await this.#end({ kind: 'stop', returnMs })
  }

  /** Hands the volumes over and ends the fenced tasks, because the host shuts down. */
  async shutDown(): Promise<void> {
    await this.#end({ kind: 'shut-down' })
  }

  /** Leaves the managers alone for at most `returnMs`, with extended fences. 0 ends the pause. */
  pause(returnMs: number): void {
    this.#step(returnMs > 0 ? { kind: 'pause', returnMs, quietMs: returnMs } : { kind: 'resume' })
  }

  /** Stops and removes all of this node's tasks when the node leaves the swarm. */
  async leave(): Promise<void> {
    await this.#end({ kind: 'leave' })
  }

  async #end(
    input: Extract<AgentInput, { readonly kind: 'stop' | 'shut-down' | 'leave' }>,
  ): Promise<void> {
    // The API stays open during a shutdown of the host, so `leave` can come on top of it.
    if (this.#done === undefined) this.#step(input)
    this.#done ??= Promise.withResolvers()
    await this.#done.promise
    this.#isEnded = true
    this.#options.loop.remove(this)
    this.#logs.close()
    this.#volumeJobs.close()
    this.streams.close()
    for (const { channel } of this.#connections.values()) channel.close()
    this.#connections = new Map()
  }

  #renewLeases(): void {
    this.#options.leases?.set(this.#agent.listFenced())
  }

  /** Passes an input to the agent, and wakes the main loop to carry out the result. */
  #step(input: AgentInput): void {
    this.#agent.step(input)
    this.#options.loop.wake()
  }

  #apply(output: AgentOutput): void {
    switch (output.kind) {
      case 'dial':
        this.#dial(output.session, output.addr)
        break
      case 'send':
        this.#send(output.session, output.message)
        break
      case 'hangup':
        this.#hangup(output.session)
        break
      case 'operation':
        this.#operate(output)
        break
      case 'probe':
        this.#probe(output)
        break
      case 'look':
        void this.#look(output.look)
        break
      case 'cancel':
        this.#operations.get(output.id)?.abort()
        break
      case 'volume-job':
      case 'volume-cancel':
      case 'volume-homes':
        this.#volumeJobs.apply(output)
        break
      case 'persist':
        this.#persist(output)
        break
      case 'command':
        this.#command(output.command)
        break
      case 'node-changed':
        this.#options.onNodeChange(output.change)
        break
      case 'networks':
        void this.#setNetworks(output)
        break
      case 'managers-changed':
        this.#options.onManagers(output.managers)
        break
      case 'done':
        this.#done?.resolve()
        break
      default:
        output satisfies never
    }
  }

  /**
   * Configures the node's networks. A failure is only logged, because the periodic repair pass will
   * retry.
   */
  async #setNetworks({ told, mark }: NetworkUpdate): Promise<void> {
    try {
      await this.#options.runtime.networks?.set(told)
    } catch (error) {
      this.#options.log.warn({ error }, 'networks could not be set up')
    }
    // Acknowledge the network update to the managers even if it failed. Before they stop a task,
    // they wait for all nodes to acknowledge the task's removal from load balancing. Silence would
    // delay the stop.
    this.#step({ kind: 'networks-held', mark })
  }

  /**
   * Saves the agent's state to disk, retrying if the disk is full. Operations that depend on the
   * state do not start until it is saved.
   */
  #persist(output: Extract<AgentOutput, { readonly kind: 'persist' }>): void {
    if (this.#isEnded) return
    const { stateFile, log } = this.#options
    try {
      stateFile.save(output.state)
    } catch (error) {
      if (!isNoSpace(error)) throw error
      log.warn({ path: stateFile.path }, 'could not save the agent state because the disk is full')
      const reason = `no space left on the disk of ${this.#options.stateDirectory}`
      this.#step({ kind: 'not-persisted', error: `${reason}: free up space on this node` })
      setTimeout(() => this.#persist(output), PERSIST_RETRY_MS).unref()
      return
    }
    this.#step({ kind: 'persisted', version: output.version })
  }

  #dialChannel(addr: string): Channel {
    return newChannel(toDialAddress(addr), {
      messageBytesMax: SESSION_BYTES_MAX,
      credentials: this.#findCredentials(),
      keepaliveTimeMs: KEEPALIVE_MS,
      keepaliveTimeoutMs: KEEPALIVE_MS,
    })
  }

  /**
   * Returns the TLS credentials for connecting to managers. The same object is returned until the
   * node's certificate changes, so that gRPC can reuse connections.
   */
  #findCredentials(): TlsCredentials {
    const identity = this.#options.identity()
    const known = this.#credentials
    if (known?.identity?.cert === identity.certificatePem && known.ca === identity.rootPem)
      return known
    // The agent may connect to any manager, so check the server's certificate for the name that all
    // managers share.
    this.#credentials = credentialsOf(identity, MANAGER_SERVER_NAME)
    return this.#credentials
  }

  #dial(session: number, addr: string): void {
    const channel = this.#dialChannel(addr)
    const stream = newClient(channel, dispatcherService).session()
    this.#connections.set(session, { channel, stream })
    channel.whenConnected().then(
      () => this.#step({ kind: 'connected', session }),
      // Ignore a connection error here. The same error makes `#receive` below fail, and is handled
      // there.
      () => undefined,
    )
    this.#receive(session, stream).then(
      () => this.#disconnected(session, undefined),
      (error: unknown) => this.#disconnected(session, error),
    )
  }

  async #receive(session: number, stream: SessionStream): Promise<void> {
    for await (const message of stream) this.#step({ kind: 'received', session, message })
  }

  #disconnected(session: number, error: unknown): void {
    const connection = this.#connections.get(session)
    if (connection === undefined) return
    this.#connections.delete(session)
    connection.channel.close()
    const reason =
      error === undefined || error instanceof SwarmError
        ? error
        : new SwarmError('unavailable', 'the session broke', { cause: error })
    if (isRemovalRefusal(reason)) this.#options.onRemoved()
    this.#step({ kind: 'disconnected', session, error: reason })
  }

  #send(session: number, message: AgentMessage): void {
    const connection = this.#connections.get(session)
    // Ignore a failed send. It ends the stream, and the stream's reader reports the error.
    connection?.stream.send(message).catch(() => undefined)
  }

  #hangup(session: number): void {
    const connection = this.#connections.get(session)
    if (connection === undefined) return
    this.#connections.delete(session)
    // End the stream before closing the channel, so that messages already sent still reach the
    // manager. One of them may announce that this node is restarting.
    connection.stream.end()
    setTimeout(() => connection.channel.close(), 100)
  }

  #operate({ id, operation }: Extract<AgentOutput, { readonly kind: 'operation' }>): void {
    const abort = new AbortController()
    this.#operations.set(id, abort)
    const done = (result: OperationResult): void => {
      this.#operations.delete(id)
      this.#step({ kind: 'operation-done', id, result })
    }
    const onPull = (progress: PullProgress): void =>
      this.#step({ kind: 'pull-progress', id, progress })
    this.#run(operation, { signal: abort.signal, onPull }).then(done, (error: unknown) => {
      if (!(error instanceof SwarmError))
        this.#options.log.error(
          { task: operation.task.id, operation: operation.kind, error },
          'operation failed because of a bug',
        )
      done({ kind: 'failed', error: toSwarmError(error) })
    })
  }

  #probe({ id, task, probe }: Extract<AgentOutput, { readonly kind: 'probe' }>): void {
    const abort = new AbortController()
    this.#operations.set(id, abort)
    const done = (result: ProbeResult): void => {
      this.#operations.delete(id)
      if (this.#isEnded) return
      this.#step({ kind: 'probe-done', id, result })
    }
    this.#options.runtime.probe(task, probe, abort.signal).then(done, (error: unknown) => {
      const refusal = toSwarmError(error)
      this.#options.log.warn(
        { task: task.id, error: refusal.message },
        'could not run a health check',
      )
      done({ kind: 'failed', error: refusal })
    })
  }

  async #look(look: Look): Promise<void> {
    const { runtime, log } = this.#options
    const taskId = look.task.id
    const seen = await (runtime.observe?.(look) ?? Promise.resolve(NOTHING_OBSERVED)).catch(
      (error: unknown) => void log.warn({ task: taskId, error }, 'could not look at a task'),
    )
    if (!this.#isEnded) this.#step({ kind: 'observed', taskId, seen })
  }

  async #run(
    { kind, task, contents, homes = [], lenderId }: Operation,
    options: {
      readonly signal: AbortSignal
      readonly onPull: (progress: PullProgress) => void
    },
  ): Promise<OperationResult> {
    const { runtime } = this.#options
    for (const home of homes) await runtime.volumeData?.open(home)
    switch (kind) {
      case 'prepare':
        await runtime.prepare(task, options.signal, options.onPull)
        return { kind: 'done' }
      case 'start':
        return { kind: 'started', started: await runtime.start(task, contents, lenderId) }
      case 'stop':
        await runtime.stop(task)
        return { kind: 'done' }
      default:
        await this.#options.keptLogs?.keep(task)
        await runtime.remove(task.id)
        this.#options.leases?.forget(task.id)
        return { kind: 'done' }
    }
  }

  #command(command: AgentCommand): void {
    switch (command.body?.kind) {
      case 'logs':
        this.#logs.subscribe(command.body.logs)
        break
      case 'logCancel':
        this.#logs.cancel(command.body.logCancel.id)
        break
      case 'openStream':
        this.streams.dial(command.body.openStream)
        break
      // The agent obeys this command itself.
      case 'pause':
        break
      case undefined:
        this.#options.log.warn({}, 'ignored a command from a newer version')
        break
      default:
        command.body satisfies never
    }
  }
}

function toSwarmError(error: unknown): SwarmError {
  if (error instanceof SwarmError) return error
  return new SwarmError('internal', messageOf(error), { cause: error })
}

/** Returns an id that changes with each boot, or an empty string if the kernel has none. */
function readBootId(): string {
  return readText('/proc/sys/kernel/random/boot_id').trim()
}
