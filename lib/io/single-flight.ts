/**
 * Single-flight: if several callers need the same work at the same time, it runs only once and all
 * of them get its result. The run is cancelled when all callers have aborted their calls.
 */
import { SwarmError } from '../errors.ts'

type Run<T> = {
  readonly result: Promise<T>
  readonly controller: AbortController
  /**
   * The number of callers that are waiting for the result. The operation is cancelled when this
   * drops to zero.
   */
  waiting: number
}

export class SingleFlight<T> {
  /** The operations in flight, by key. A cancelled operation stays in the map until it finishes. */
  readonly #runs = new Map<string, Run<T>>()

  /**
   * Returns the result of the work with this key. If the work is already running, the call waits
   * for its result. Otherwise the work is started.
   */
  async join(
    key: string,
    signal: AbortSignal,
    start: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const run = await this.#findOrStart(key, signal, start)
    run.waiting += 1
    try {
      return await unlessAborted(run.result, signal)
    } finally {
      run.waiting -= 1
      if (run.waiting === 0) run.controller.abort()
    }
  }

  async #findOrStart(
    key: string,
    signal: AbortSignal,
    start: (signal: AbortSignal) => Promise<T>,
  ): Promise<Run<T>> {
    for (;;) {
      throwIfAborted(signal)
      const known = this.#runs.get(key)
      if (known !== undefined && !known.controller.signal.aborted) return known
      if (known === undefined) return this.#start(key, start)
      await unlessAborted(
        known.result.catch(() => undefined),
        signal,
      )
    }
  }

  #start(key: string, start: (signal: AbortSignal) => Promise<T>): Run<T> {
    const controller = new AbortController()
    const result = start(controller.signal).finally(() => this.#runs.delete(key))
    // Prevent an unhandled rejection in case the operation fails after all callers have stopped
    // waiting. Callers that are still waiting get the error as usual.
    result.catch(() => undefined)
    const run = { result, controller, waiting: 0 }
    this.#runs.set(key, run)
    return run
  }
}

/**
 * Returns the promise's result, but throws SwarmError `cancelled` as soon as `signal` is aborted.
 */
export async function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  throwIfAborted(signal)
  const { promise: aborted, reject } = Promise.withResolvers<never>()
  const onAbort = (): void => reject(cancelled(signal))
  signal.addEventListener('abort', onAbort, { once: true })
  try {
    return await Promise.race([promise, aborted])
  } finally {
    signal.removeEventListener('abort', onAbort)
  }
}

export function throwIfAborted(signal: AbortSignal): void {
  if (signal.aborted) throw cancelled(signal)
}

function cancelled(signal: AbortSignal): SwarmError {
  return new SwarmError('cancelled', 'no longer wanted', { cause: signal.reason })
}
