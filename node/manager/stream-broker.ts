/**
 * StreamBroker connects a manager to a container on another node, on behalf of a user. It sends a
 * random stream id to that node's agent. The agent then connects to this manager and presents the
 * id, which is valid only for that node. The data flows directly between the agent and this
 * manager, without passing through any other manager.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { ContainerStream } from '../../api/backend.ts'
import { SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { AgentCommand } from '../../proto/gen/dispatcher.ts'
import type { BidiStream } from '../../proto/rpc.ts'
import { FOLLOWED_NODES_MAX } from '../usage/node-followers.ts'

/**
 * How long a manager waits for an agent to connect back after asking it to open a stream, in
 * milliseconds. This leaves time for a leader election.
 */
const CONNECT_BACK_MS = 10_000
const RETRY_MS = 200
/**
 * The maximum number of open streams between this manager and agents. It allows 5,000 streams for
 * user requests, which is more than one caller may have, plus two for each node, on which it
 * reports its resource usage and its requests.
 */
const STREAMS_MAX = 5_000 + 2 * FOLLOWED_NODES_MAX

export type StreamBrokerOptions = {
  readonly addr: () => string
  readonly command: (nodeId: string, command: AgentCommand) => Promise<boolean>
  readonly comingMs?: number
}

type Stream = BidiStream<FromContainer, ToContainer>
type Waiting = { readonly nodeId: string; readonly come: (stream: ContainerStream) => void }

export class StreamBroker {
  readonly #options: StreamBrokerOptions
  /**
   * The streams that this manager has asked agents to open, and that are not open yet. The key is
   * the stream id, which the agent must present when it connects.
   */
  readonly #waiting = new Map<string, Waiting>()
  readonly #open = new Set<ContainerStream>()

  constructor(options: StreamBrokerOptions) {
    this.#options = options
  }

  /**
   * Asks a node's agent to connect to this manager, and returns the stream. Throws an `unavailable`
   * SwarmError if the agent does not connect in time.
   */
  async open(nodeId: string): Promise<ContainerStream> {
    if (this.#open.size + this.#waiting.size >= STREAMS_MAX)
      throw new SwarmError(
        'resource-exhausted',
        `this manager already has ${STREAMS_MAX} streams to containers`,
      )
    const id = newId(systemRandom)
    const coming = Promise.withResolvers<ContainerStream | undefined>()
    this.#waiting.set(id, { nodeId, come: coming.resolve })
    const late = new AbortController()
    try {
      const isTold = this.#sendOpenCommand(nodeId, id, late.signal)
      const stream = await Promise.race([
        coming.promise,
        delay(this.#options.comingMs ?? CONNECT_BACK_MS, undefined, { signal: late.signal }),
      ])
      if (stream !== undefined) return stream
      late.abort()
      throw new SwarmError(
        'unavailable',
        (await isTold)
          ? `node ${nodeId} got the request but did not connect: it cannot reach ${this.#options.addr()}`
          : `node ${nodeId} cannot be reached: it is down, or there is no leader`,
      )
    } finally {
      late.abort()
      this.#waiting.delete(id)
    }
  }

  /**
   * Accepts a stream that an agent opens at the manager's request. Resolves when the manager closes
   * the stream.
   */
  async accept(nodeId: string, stream: Stream): Promise<void> {
    const messages = stream[Symbol.asyncIterator]()
    const first = await messages.next()
    const body = first.done === true ? undefined : first.value.body
    const id = body?.kind === 'hello' ? body.hello.streamId : ''
    const waiting = this.#waiting.get(id)
    // An unknown stream id and another node's stream id cause the same error, so that a node cannot
    // discover the stream ids of other nodes.
    if (waiting === undefined || waiting.nodeId !== nodeId)
      throw new SwarmError('not-found', 'this stream is unknown')
    this.#waiting.delete(id)
    const done = Promise.withResolvers<void>()
    const opened: ContainerStream = {
      signal: stream.signal,
      send: (message) => stream.send(message),
      close: () => done.resolve(),
      [Symbol.asyncIterator]: () => messages,
    }
    this.#open.add(opened)
    stream.signal.addEventListener('abort', () => done.resolve(), { once: true })
    waiting.come(opened)
    await done.promise
    this.#open.delete(opened)
  }

  /** Closes all streams. Called when this node's manager stops. */
  close(): void {
    for (const stream of this.#open) stream.close()
  }

  /**
   * Tells the agent to connect to this manager, retrying until the command is delivered. Returns
   * false if `signal` is aborted first.
   */
  async #sendOpenCommand(nodeId: string, id: string, signal: AbortSignal): Promise<boolean> {
    const { addr, command } = this.#options
    while (!signal.aborted) {
      const body = { kind: 'openStream', openStream: { id, addr: addr() } } as const
      if (await command(nodeId, { body }).catch(() => false)) return true
      await delay(RETRY_MS, undefined, { signal }).catch(() => undefined)
    }
    return false
  }
}
