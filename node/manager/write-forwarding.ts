/**
 * Forwards users' write requests from a manager to the leader. `ForwardCall` is the sender's end,
 * and `serveForwards` is the leader's end.
 *
 * All requests share one streaming gRPC call, and answers may arrive in any order. Opening a call
 * for each request would cost several times as much as handling it
 * (docs/contributing/performance.md).
 *
 * If a request gets no answer, its outcome is unknown, because the leader may have received it.
 * `manager/forwarded-writes.ts` decides whether a retry is safe.
 */
import { CODES, SwarmError } from '../../lib/errors.ts'
import type {
  ForwardedWrite,
  ForwardOutcome,
  WriteReply,
  WriteRequest,
} from '../../proto/gen/control.ts'
import type { BidiStream, ClientStream } from '../../proto/rpc.ts'
import { StreamSender } from '../io/stream-sender.ts'

/** If a request is not answered within this time, its outcome counts as unknown. */
const DEADLINE_MS = 10_000
/**
 * The maximum number of unanswered requests on one gRPC stream to the leader. At this limit, the
 * leader stops reading requests until it has answered one.
 */
const UNANSWERED_MAX = 1_024

type Outcome = WriteReply | SwarmError

export type ForwardCallOptions = {
  /** The Raft id of the leader that receives the requests. */
  readonly to: number
  readonly stream: ClientStream<ForwardOutcome, ForwardedWrite>
  /** Called exactly once for each request, with its outcome. */
  readonly onDone: (id: number, outcome: Outcome) => void
  /** Called once the gRPC call to the leader has ended and every request has an outcome. */
  readonly onEnd: () => void
}

export class ForwardCall {
  readonly #options: ForwardCallOptions
  readonly #sender: StreamSender<ForwardedWrite>
  /**
   * The deadline of each forwarded write that the leader has not answered yet, keyed by request id,
   * oldest first.
   */
  readonly #waiting = new Map<number, number>()
  #isOpen = true
  #reason: SwarmError | undefined

  constructor(options: ForwardCallOptions) {
    this.#options = options
    // The send queue needs no limit. Each request in it has a waiting caller, and the number of
    // callers is limited.
    this.#sender = new StreamSender(options.stream, () => undefined)
    this.#read().then(
      () => this.#finish(undefined),
      (error: unknown) => this.#finish(error),
    )
  }

  get to(): number {
    return this.#options.to
  }

  /** Whether this gRPC call accepts more requests. False after `end`, `cancel` or a failure. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  /**
   * Sends a request. `id` must be unique among the unanswered requests. `nowMs` is the current
   * monotonic time.
   */
  send(id: number, request: WriteRequest, nowMs: number): void {
    this.#waiting.set(id, nowMs + DEADLINE_MS)
    this.#sender.send({ id, request })
  }

  tick(nowMs: number): void {
    for (const [id, untilMs] of this.#waiting) {
      if (untilMs > nowMs) return
      this.#done(id, newDeadlineError())
    }
  }

  /**
   * Ends the gRPC stream to the leader as soon as all requests on it are answered. The caller must
   * not send any more requests.
   */
  end(): void {
    this.#isOpen = false
    this.#options.stream.end()
  }

  /**
   * Ends the call immediately. Each unanswered request gets the error `reason`, and its outcome is
   * unknown.
   */
  cancel(reason: SwarmError): void {
    this.#isOpen = false
    this.#reason = reason
    this.#options.stream.cancel()
  }

  async #read(): Promise<void> {
    for await (const { id, outcome } of this.#options.stream) this.#done(id, outcomeOf(outcome))
  }

  #done(id: number, outcome: Outcome): void {
    if (this.#waiting.delete(id)) this.#options.onDone(id, outcome)
  }

  #finish(error: unknown): void {
    this.#isOpen = false
    const reason = this.#reason ?? (error instanceof SwarmError ? error : newUnknownOutcome(error))
    for (const id of this.#waiting.keys()) this.#done(id, reason)
    this.#options.onEnd()
  }
}

export type ForwardHandlers = {
  /** Carries out a request on the leader. Rejects with a SwarmError if the request is refused. */
  readonly write: (request: WriteRequest) => Promise<WriteReply>
  /** Called for every error that is not a SwarmError. Such errors are bugs. */
  readonly onBug: (error: unknown) => void
}

/**
 * Runs on the leader, and answers the requests that another manager forwards through this stream.
 * Resolves when that manager has ended the stream and all requests are answered.
 */
export async function serveForwards(
  stream: BidiStream<ForwardedWrite, ForwardOutcome>,
  served: ForwardHandlers,
): Promise<void> {
  let unanswered = 0
  let wake = (): void => undefined
  const untilFewer = async (count: number): Promise<void> => {
    while (unanswered >= count)
      await new Promise<void>((resolve) => {
        wake = resolve
      })
  }
  for await (const { id, request } of stream) {
    unanswered++
    answer(request, served)
      .then((outcome) => stream.send({ id, outcome }))
      // Sending the reply fails if the call has ended. This is harmless, because the forwarding
      // manager is no longer waiting for it.
      .catch(() => undefined)
      .finally(() => {
        unanswered--
        wake()
      })
    await untilFewer(UNANSWERED_MAX)
  }
  await untilFewer(1)
}

async function answer(
  request: WriteRequest | undefined,
  { write, onBug }: ForwardHandlers,
): Promise<ForwardOutcome['outcome']> {
  try {
    if (request === undefined)
      throw new SwarmError('invalid-argument', 'a forwarded message contains no request')
    return { kind: 'reply', reply: await write(request) }
  } catch (error) {
    if (!(error instanceof SwarmError)) onBug(error)
    const { code, message, retriable } =
      error instanceof SwarmError ? error : new SwarmError('internal', 'internal error')
    return { kind: 'refusal', refusal: { code: CODES.indexOf(code), message, retriable } }
  }
}

function outcomeOf(outcome: ForwardOutcome['outcome']): Outcome {
  if (outcome?.kind === 'reply') return outcome.reply
  if (outcome === undefined) return newUnknownOutcome(undefined)
  const { code, message, retriable } = outcome.refusal
  return new SwarmError(CODES[code] ?? 'unknown', message, { retriable })
}

function newDeadlineError(): SwarmError {
  return new SwarmError(
    'deadline-exceeded',
    `the leader did not answer within ${DEADLINE_MS / 1_000} s, outcome unknown`,
  )
}

function newUnknownOutcome(cause: unknown): SwarmError {
  return new SwarmError('unavailable', 'the leader did not answer, outcome unknown', { cause })
}
