/**
 * ContainerStreams is the agent's side of interactive container requests, such as exec and attach.
 * When a manager asks for a stream, the agent connects to that manager, reads the request and
 * passes it to the runtime. The agent then copies bytes in both directions with backpressure. A
 * process started for a request ends with the request, unless the process was detached.
 */

import { setTimeout as delay } from 'node:timers/promises'
import type {
  ContainerInspection,
  Exec,
  OutputPiece,
  Runtime,
  Session,
} from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import {
  type ContainerAttach,
  type ContainerExec,
  containerStreamsService,
  type FileStat,
  type FromContainer,
  type ListBackups,
  type ToContainer,
} from '../../proto/gen/container-streams.ts'
import type { OpenStream } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { type Channel, newClient } from '../../proto/grpc.ts'
import type { BidiStream, ClientStream } from '../../proto/rpc.ts'
import { newStreamPair } from '../io/stream-pair.ts'
import type { HealthMonitor } from '../problems/health-monitor.ts'
import { REPORT_MS, UsageMeter } from '../usage/usage-meter.ts'
import { type ExamineOptions, examine } from './examinations.ts'
import { connectApi, forwardPort } from './socket-streams.ts'
import { lookAtCopy, mergeIntoVolume, uploadToVolume } from './volume-jobs.ts'

export type ContainerStreamsOptions = ExamineOptions & {
  readonly runtime: Pick<Runtime, 'exec' | 'inspection' | 'listBackups' | 'networks' | 'ports'> &
    Parameters<typeof lookAtCopy>[0]
  readonly log: Log
  readonly dial: (addr: string) => Channel
  /** The unix socket of this node's HTTP API. Undefined if the API has no unix socket. */
  readonly apiSocket: string | undefined
  readonly listTasks: () => readonly Task[]
  /** Absent outside a swarm. */
  readonly health?: HealthMonitor | undefined
}

type Stream = BidiStream<ToContainer, FromContainer>
type ClientMessages = AsyncIterator<ToContainer>

/**
 * The maximum number of changed files listed in one message. Longer lists are split to stay under
 * the message size limit.
 */
const CHANGES_MAX = 1_000
const BACKUPS_MAX = 10_000
/** Each restic takes up to 100 MB of memory to check the password. */
const LISTINGS_MAX = 4
const MEASURE_MS = 1_000
const DONE: FromContainer = { body: { kind: 'exit', exit: { exitCode: 0 } } }

export class ContainerStreams {
  readonly #options: ContainerStreamsOptions
  readonly #open = new Set<ClientStream<ToContainer, FromContainer>>()
  readonly #meter: UsageMeter
  #listings = 0

  constructor(options: ContainerStreamsOptions) {
    this.#options = options
    this.#meter = new UsageMeter({ ...options, inspection: options.runtime.inspection })
  }

  dial({ id, addr }: OpenStream): void {
    const channel = this.#options.dial(addr)
    const stream = newClient(channel, containerStreamsService).open()
    stream
      .send({ body: { kind: 'hello', hello: { streamId: id } } })
      .then(() => this.#serve(stream))
      .catch((error: unknown) => {
        this.#options.log.debug({ stream: id, error: String(error) }, 'stream to a manager failed')
      })
      .finally(() => channel.close())
  }

  /**
   * Returns a stream for a request that a client has sent to this node's own API. Both ends of the
   * stream are in this process, so no connection to a manager is needed.
   */
  openLocal(): ClientStream<FromContainer, ToContainer> {
    const { near, far } = newStreamPair<FromContainer, ToContainer>()
    this.#serve(far).catch((error: unknown) => {
      this.#options.log.debug({ error: String(error) }, 'local container stream failed')
    })
    return near
  }

  close(): void {
    for (const stream of this.#open) stream.cancel()
  }

  async #serve(stream: ClientStream<ToContainer, FromContainer>): Promise<void> {
    this.#open.add(stream)
    try {
      await this.#answer(stream)
      stream.end()
      // Wait for the manager to close the stream. Closing it from this side could discard output
      // that the manager has not read yet.
      if (!stream.signal.aborted)
        await new Promise((resolve) => stream.signal.addEventListener('abort', resolve))
    } finally {
      this.#open.delete(stream)
    }
  }

  async #answer(stream: Stream): Promise<void> {
    const messages = stream[Symbol.asyncIterator]()
    try {
      const { value, done } = await messages.next()
      if (done === true) return
      await this.#runRequest(value.body, stream, messages)
    } catch (error) {
      if (stream.signal.aborted) return
      if (!(error instanceof SwarmError))
        this.#options.log.error({ error }, 'stream of a container failed because of a bug')
      const refusal =
        error instanceof SwarmError
          ? { code: error.code, message: error.message }
          : {
              code: 'internal',
              message: "the request failed because of a bug in tsswarm, see the node's log",
            }
      await stream.send({ body: { kind: 'refusal', refusal } })
    }
  }

  async #runRequest(
    wanted: ToContainer['body'],
    stream: Stream,
    messages: ClientMessages,
  ): Promise<void> {
    if (wanted?.kind === 'exec') return this.#exec(wanted.exec, stream, messages)
    if (wanted?.kind === 'connectApi') return connectApi(this.#options.apiSocket, stream, messages)
    if (wanted?.kind === 'forwardPort')
      return forwardPort(this.#options.runtime.ports, wanted.forwardPort, { stream, messages })
    if (wanted?.kind === 'followNodeUsage') {
      await Promise.all([this.#reportUsage(stream), this.#reportHealth(stream)])
      return
    }
    if (wanted?.kind === 'followRouteUsage') return this.#reportRouteUsage(stream)
    if (wanted?.kind === 'probeRoutes') {
      const { networks } = this.#options.runtime
      const probes = (await networks?.probeRoutes?.(wanted.probeRoutes.probes)) ?? []
      return stream.send({ body: { kind: 'probedRoutes', probedRoutes: { probes } } })
    }
    if (wanted?.kind === 'lookAtCopy')
      return lookAtCopy(this.#options.runtime, wanted.lookAtCopy, stream)
    if (wanted?.kind === 'uploadToVolume') {
      await uploadToVolume(this.#options.runtime, wanted.uploadToVolume, inputOf(messages))
      return stream.send(DONE)
    }
    if (wanted?.kind === 'mergeIntoVolume')
      return mergeIntoVolume(
        this.#options.runtime,
        wanted.mergeIntoVolume,
        inputOf(messages),
        stream,
      )
    if (wanted?.kind === 'listBackups') return this.#listBackups(wanted.listBackups, stream)
    if (await examine(wanted, this.#options, { stream, messages })) return
    const { inspection } = this.#options.runtime
    if (inspection === undefined)
      throw new SwarmError(
        'unimplemented',
        'tasks on this node are plain processes, so there are no containers to access: use the containerd runtime',
      )
    const sendData = (data: Uint8Array): Promise<void> =>
      stream.send({ body: { kind: 'output', output: { kind: 'stdout', data } } })
    switch (wanted?.kind) {
      case 'attach':
        return this.#attach(inspection, wanted.attach, stream, messages)
      case 'signalContainer': {
        const { taskId, number } = wanted.signalContainer
        await inspection.signal(taskId, number)
        return stream.send(DONE)
      }
      case 'stopContainer': {
        const { taskId, signal, graceMs } = wanted.stopContainer
        await inspection.stop(taskId, { signal, graceMs })
        return stream.send(DONE)
      }
      case 'readFiles': {
        const { taskId, path, onlyLook } = wanted.readFiles
        const found = (file: FileStat): Promise<void> =>
          stream.send({ body: { kind: 'file', file } })
        if (onlyLook) return found(await inspection.findFile(taskId, path))
        await inspection.readFiles(taskId, path, { found, data: sendData })
        return stream.send(DONE)
      }
      case 'exportContainer': {
        await inspection.exportFiles(wanted.exportContainer.taskId, sendData)
        return stream.send(DONE)
      }
      case 'readChanges': {
        const changes = await inspection.listChanges(wanted.readChanges.taskId)
        for (let at = 0; at < changes.length; at += CHANGES_MAX)
          await stream.send({
            body: { kind: 'changes', changes: { changes: changes.slice(at, at + CHANGES_MAX) } },
          })
        return stream.send(DONE)
      }
      case 'writeFiles': {
        const { taskId, ...writing } = wanted.writeFiles
        await inspection.writeFiles(taskId, writing, inputOf(messages))
        return stream.send(DONE)
      }
      case 'checkUser':
        await inspection.checkUser(wanted.checkUser.taskId, wanted.checkUser.user)
        return stream.send(DONE)
      case 'readUsage':
        return measure(inspection, wanted.readUsage.taskId, stream)
      case 'readProcesses': {
        const { taskId, psArgs } = wanted.readProcesses
        const processes = await inspection.listProcesses(taskId, psArgs)
        return stream.send({ body: { kind: 'processes', processes } })
      }
      default:
        throw new SwarmError('unimplemented', 'this node runs an older version: upgrade it first')
    }
  }

  async #reportUsage(stream: Stream): Promise<void> {
    for (;;) {
      await stream.send({ body: { kind: 'nodeUsage', nodeUsage: await this.#meter.measure() } })
      await delay(REPORT_MS, undefined, { signal: stream.signal })
    }
  }

  async #reportHealth(stream: Stream): Promise<void> {
    for await (const hostHealth of this.#options.health?.follow(stream.signal) ?? [])
      await stream.send({ body: { kind: 'hostHealth', hostHealth } })
  }

  async #reportRouteUsage(stream: Stream): Promise<void> {
    const reports = this.#options.runtime.networks?.followRouteUsage?.(stream.signal)
    if (reports === undefined)
      throw new SwarmError('unimplemented', 'this node has no router: use the containerd runtime')
    for await (const routeUsage of reports)
      await stream.send({ body: { kind: 'routeUsage', routeUsage } })
  }

  async #listBackups({ name, access }: ListBackups, stream: Stream): Promise<void> {
    const { listBackups } = this.#options.runtime
    if (listBackups === undefined || access === undefined)
      throw new SwarmError('unimplemented', 'this node has no volumes: use the containerd runtime')
    if (this.#listings >= LISTINGS_MAX)
      throw new SwarmError(
        'resource-exhausted',
        `${LISTINGS_MAX} lists of backups are being read: try again`,
      )
    this.#listings++
    const backups = await listBackups({ name, access }, stream.signal).finally(
      () => this.#listings--,
    )
    await stream.send({
      body: { kind: 'backups', backups: { backups: backups.slice(-BACKUPS_MAX) } },
    })
  }

  async #exec(wanted: ContainerExec, stream: Stream, messages: ClientMessages): Promise<void> {
    const session = await this.#options.runtime.exec(wanted.taskId, toExec(wanted))
    await this.#bridgeSession(session, stream, {
      messages,
      isDetached: wanted.detached,
      isKept: true,
    })
  }

  async #attach(
    inspection: ContainerInspection,
    wanted: ContainerAttach,
    stream: Stream,
    messages: ClientMessages,
  ): Promise<void> {
    const { taskId, hasInput, hasStdout, hasStderr, fromStart: isFromStart, size, sinceMs } = wanted
    const session = await inspection.attach(taskId, {
      hasInput,
      hasStdout,
      hasStderr,
      isFromStart,
      isInputOnce: wanted.inputOnce,
      ...(sinceMs > 0 && { sinceMs }),
    })
    if (size !== undefined) await session.resize(size)
    await this.#bridgeSession(session, stream, { messages, isDetached: false, isKept: false })
  }

  /**
   * Connects the client's stream to a process in a container. When the client detaches, the process
   * is terminated unless `isKept` is true.
   */
  async #bridgeSession(
    session: Session,
    stream: Stream,
    given: {
      readonly messages: ClientMessages
      readonly isDetached: boolean
      readonly isKept: boolean
    },
  ): Promise<void> {
    const { signal } = stream
    let { isDetached } = given
    const onOver = (): void => {
      if (!isDetached) this.#kill(session)
    }
    if (signal.aborted) onOver()
    else signal.addEventListener('abort', onOver, { once: true })
    const send = async (body: FromContainer['body']): Promise<void> => {
      // Ignore a failure to send to a disconnected client. This method must still wait until the
      // container's process exits.
      if (!signal.aborted) await stream.send({ body }).catch(() => undefined)
    }
    const take = ({ kind, data }: OutputPiece): Promise<void> =>
      isDetached ? Promise.resolve() : send({ kind: 'output', output: { kind, data } })
    try {
      await send({ kind: 'started', started: { pid: session.pid } })
      void forwardInput(given.messages, session, () => {
        isDetached = true
        if (!given.isKept) this.#kill(session)
      })
      await session.copyOutput(take)
      const exitCode = await session.waitForExit()
      await send({ kind: 'exit', exit: { exitCode } })
    } finally {
      signal.removeEventListener('abort', onOver)
      session.close().catch((error: unknown) => {
        this.#options.log.warn({ error }, 'could not remove a finished command')
      })
    }
  }

  #kill(session: Session): void {
    session.kill().catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not kill an abandoned command')
    })
  }
}

/** Sends the container's resource usage once a second until the container or the stream ends. */
async function measure(
  inspection: ContainerInspection,
  taskId: string,
  stream: Stream,
): Promise<void> {
  for (;;) {
    const usage = await inspection.measure(taskId)
    if (usage === undefined) return stream.send(DONE)
    await stream.send({ body: { kind: 'usage', usage } })
    await delay(MEASURE_MS, undefined, { signal: stream.signal })
  }
}

/** Yields the client's input for the process until EOF. Throws if the connection is lost first. */
async function* inputOf(messages: ClientMessages): AsyncGenerator<Uint8Array> {
  for (;;) {
    const { value, done } = await messages.next()
    if (done === true) throw new SwarmError('cancelled', 'the connection was lost')
    if (value.body?.kind !== 'input') continue
    if (value.body.input.data.length > 0) yield value.body.input.data
    if (value.body.input.end) return
  }
}

/**
 * Forwards the client's input, signals and terminal resizes to the process, in order, until the
 * stream ends.
 */
async function forwardInput(
  messages: ClientMessages,
  session: Session,
  detach: () => void,
): Promise<void> {
  try {
    for (;;) {
      const { value, done } = await messages.next()
      if (done === true) return
      const { body } = value
      if (body?.kind === 'input') {
        if (body.input.data.length > 0) await session.write(body.input.data)
        if (body.input.end) await session.endInput()
      } else if (body?.kind === 'resize') await session.resize(body.resize)
      else if (body?.kind === 'signal') await session.signal(body.signal.number)
      else if (body?.kind === 'detach') detach()
    }
  } catch {
    // The client has disconnected, so there is nobody to report the error to. `#bridgeSession`
    // notices the disconnect and terminates the process in the container.
  }
}

function toExec(wanted: ContainerExec): Exec {
  const { args, env, user, directory, hasInput, hasOutput } = wanted
  const size = wanted.size ?? { width: 0, height: 0 }
  return {
    args,
    env,
    user,
    directory,
    hasInput,
    hasOutput,
    isPrivileged: wanted.privileged,
    terminal: wanted.terminal ? size : undefined,
  }
}
