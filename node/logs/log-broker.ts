/**
 * LogBroker serves a client's request for a service's logs. It runs on the manager that received
 * the request, asks the agents for the logs, and passes their lines to the client. Its queues are
 * bounded, so a slow client applies backpressure to the agents. The `Logs` state machine
 * (`manager/dispatcher/logs.ts`) decides which agents to ask and when the logs are complete.
 */

import type { LogEvent, LogsRequest } from '../../api/backend.ts'
import { newId } from '../../lib/id.ts'
import { noteStreamed } from '../../lib/io/buffer-garbage.ts'
import { systemRandom } from '../../lib/io/random.ts'
import {
  KEPT_LOGS,
  Logs,
  type LogsInput,
  type LogsOutput,
  subscriptionOf,
} from '../../manager/dispatcher/logs.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { AgentCommand } from '../../proto/gen/dispatcher.ts'
import type { LogLines, LogMessage } from '../../proto/gen/logs.ts'
import type { LoopPart, MainLoop, RoundTime } from '../io/main-loop.ts'
import { LogReader } from './log-reader.ts'

const NAME = /^[\w.-]{1,255}$/

export type LogBrokerOptions = {
  readonly addr: () => string
  readonly loop: Pick<MainLoop, 'now'>
  readonly view: () => View
  readonly command: (nodeId: string, command: AgentCommand) => Promise<boolean>
}

export class LogBroker implements LoopPart {
  #options: LogBrokerOptions
  #logs: Logs
  #readers = new Map<string, LogReader>()
  /** When each reader started reading logs, in wall-clock milliseconds. */
  #startsMs = new Map<string, number>()

  constructor(options: LogBrokerOptions) {
    this.#options = options
    this.#logs = new Logs({
      view: options.view(),
      addr: options.addr,
      nowMs: options.loop.now().monotonicMs,
      newId: () => newId(systemRandom),
      findReadMs: (id, taskId, { tail, sinceMs }) =>
        this.#readers.get(id)?.positions.resume(taskId) ??
        (tail === 0 ? (this.#startsMs.get(id) ?? sinceMs) : sinceMs),
    })
  }

  round(time: RoundTime): void {
    this.#logs.tick(time.monotonicMs)
    this.#pump()
  }

  /**
   * Checks whether a service has new tasks whose logs are needed. Call it whenever the cluster
   * state changes. If `changes` is undefined, anything may have changed.
   */
  applied(changes: readonly Change[] | undefined, view: View): void {
    this.#step(changes === undefined ? { kind: 'reset', view } : { kind: 'applied', view, changes })
  }

  /**
   * Receives a stream of log lines from an agent. The first message carries the id of the manager's
   * request. Lines are accepted only from the node that was asked, and only for the requested
   * tasks.
   */
  async publish(nodeId: string, messages: AsyncIterable<LogMessage>): Promise<void> {
    const stream = messages[Symbol.asyncIterator]()
    const first = await stream.next()
    const start = first.done === true ? undefined : first.value.body
    const ask = start?.kind === 'start' ? start.start.subscriptionId : ''
    const taskIds = this.#logs.findRequested(ask, nodeId)
    const reader = this.#readers.get(subscriptionOf(ask))
    // The log request id is unknown, because either the client disconnected or the agent made it
    // up. End the stream the same way in both cases, so that agents cannot probe for valid ids.
    if (taskIds === undefined || reader === undefined) return
    this.#step({ kind: 'started', ask })
    try {
      for await (const { body } of { [Symbol.asyncIterator]: () => stream }) {
        if (!this.#readers.has(subscriptionOf(ask))) return
        if (body?.kind === 'lines' && taskIds.has(KEPT_LOGS)) {
          const { taskId, lines, origin } = body.lines
          if (!this.#isOwnRemoved(nodeId, body.lines)) continue
          for (const line of lines) {
            noteStreamed(line.text.length)
            await reader.push(ask, { kind: 'line', nodeId, taskId, line, origin })
          }
        } else if (body?.kind === 'lines' && taskIds.has(body.lines.taskId)) {
          const { taskId, lines } = body.lines
          for (const line of lines) {
            noteStreamed(line.text.length)
            if (reader.positions.isDuplicate(taskId, line)) continue
            reader.positions.note(taskId, line)
            await reader.push(ask, { kind: 'line', nodeId, taskId, line })
          }
        } else if (body?.kind === 'end') {
          reader.positions.forget(body.end.taskId)
          this.#step({ kind: 'task-ended', ask, taskId: body.end.taskId, error: body.end.error })
        }
      }
    } finally {
      this.#step({ kind: 'stream-ended', ask })
    }
  }

  /**
   * Yields the log lines of the requested tasks. With `follow`, it also yields new lines as they
   * appear, including those of tasks added to the service later.
   */
  async *subscribe(request: LogsRequest): AsyncGenerator<LogEvent> {
    const id = newId(systemRandom)
    const reader = new LogReader(request.follow)
    this.#readers.set(id, reader)
    this.#startsMs.set(id, this.#options.loop.now().wallMs)
    const { taskIds, serviceId, follow, stdout, stderr, tail, sinceMs, untilMs, search } = request
    const serviceIds = search?.serviceIds ?? (serviceId === '' ? [] : [serviceId])
    const wanted = { follow, stdout, stderr, tail, sinceMs, untilMs }
    try {
      this.#step({
        kind: 'subscribe',
        id,
        selector: { serviceIds, nodeIds: [], taskIds },
        request: search ? { ...wanted, grep: search.grep, kept: search.kept } : wanted,
      })
      yield* reader.events(request.signal)
    } finally {
      this.#readers.delete(id)
      this.#startsMs.delete(id)
      reader.cancel()
      this.#step({ kind: 'cancel', id })
    }
  }

  /** Ends all client log streams. Called when this node's manager stops. */
  close(): void {
    for (const reader of this.#readers.values()) reader.end('this node is no longer a manager')
  }

  /** A node must not speak for another node's task, or put odd names into a line's details. */
  #isOwnRemoved(nodeId: string, { taskId, origin }: LogLines): boolean {
    if (origin === undefined) return false
    const { serviceId, serviceName, place } = origin
    const isNamed = [taskId, serviceId, serviceName, place].every((name) => NAME.test(name))
    return isNamed && (this.#options.view().tasks.get(taskId)?.nodeId ?? nodeId) === nodeId
  }

  #step(input: LogsInput): void {
    this.#logs.step(input)
    this.#pump()
  }

  #pump(): void {
    for (let outputs = this.#logs.ready(); outputs !== undefined; outputs = this.#logs.ready()) {
      for (const output of outputs) this.#apply(output)
      this.#logs.advance(outputs)
    }
  }

  #apply(output: LogsOutput): void {
    if (output.kind === 'end') {
      this.#readers.get(output.id)?.end(output.warning)
      return
    }
    if (output.kind === 'warning') {
      this.#readers.get(output.id)?.warn(output.warning)
      return
    }
    const reader = this.#readers.get(subscriptionOf(output.ask))
    if (output.kind === 'closed') {
      reader?.close(output.ask)
      return
    }
    const { ask, nodeId, command } = output
    if (command.body?.kind === 'logs') reader?.open(ask)
    this.#options.command(nodeId, command).then(
      (isDelivered) => {
        if (!isDelivered) this.#step({ kind: 'command-failed', ask })
      },
      () => this.#step({ kind: 'command-failed', ask }),
    )
  }
}
