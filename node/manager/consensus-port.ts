/**
 * Defines the messages between the main thread and the consensus thread, which runs Raft. The main
 * thread sends batches of inputs for Raft. The consensus thread sends events, such as committed
 * entries. Byte arrays are transferred instead of copied. The main thread uses the class
 * `ConsensusPort` to start the consensus thread and talk to it.
 */
import type { Worker } from 'node:worker_threads'
import { CODES, SwarmError } from '../../lib/errors.ts'
import { startThread } from '../../lib/io/thread.ts'
import type { Log } from '../../lib/log.ts'
import { AppliedNotifier } from '../../manager/consensus/applied-notifier.ts'
import type { ConsensusInput, MainEvent } from '../../manager/consensus/consensus-interface.ts'
import type { DataKeys } from '../../manager/wal/seal.ts'
import type { RoundTime } from '../io/main-loop.ts'
import type { TransportIdentity } from '../io/node-tls.ts'
import { findDamage } from './log-damage.ts'

export type ConsensusStart = {
  readonly raftId: number
  readonly clusterId: string
  readonly epoch: number
  /** The state directory. The Raft log is in the `raft` subdirectory. */
  readonly directory: string
  readonly listen: string
  readonly identity: TransportIdentity
  readonly keys: DataKeys
  readonly snapshotInterval: {
    readonly entries: number
    readonly bytes: number
    readonly keepEntries: number
  }
  /**
   * A 32-bit counter that the main thread increments in each iteration of its loop. If the counter
   * stops, the main thread is blocked.
   */
  readonly progress: SharedArrayBuffer
  readonly isDebug: boolean
}

export type ToThread =
  | { readonly kind: 'inputs'; readonly inputs: readonly ConsensusInput[] }
  | { readonly kind: 'identity'; readonly identity: TransportIdentity }
  /**
   * Blocks Raft connections from former managers. `nodes` pairs each node id with the expiry time
   * of its last known certificate, in milliseconds (0 lifts the block). A certificate from a new
   * promotion expires later and is accepted.
   */
  | { readonly kind: 'bar'; readonly nodes: readonly (readonly [string, number])[] }
  | { readonly kind: 'keys'; readonly keys: DataKeys }
  /**
   * Reports that the manager `nodeId` has moved to `host`, although the Raft configuration still
   * lists its old address.
   */
  | { readonly kind: 'found'; readonly nodeId: string; readonly host: string }
  | { readonly kind: 'close' }

export type ThreadMetrics = {
  readonly commit: number
  readonly applied: number
  readonly snapshotsInstalled: number
}

export type FromThread =
  | { readonly kind: 'events'; readonly events: readonly MainEvent[] }
  | { readonly kind: 'listening'; readonly port: number }
  | {
      readonly kind: 'log'
      readonly level: 'error' | 'warn' | 'info' | 'debug'
      readonly fields: Readonly<Record<string, unknown>>
      readonly message: string
    }
  | { readonly kind: 'metrics'; readonly metrics: ThreadMetrics }
  | { readonly kind: 'shut-out'; readonly epoch: number }
  | { readonly kind: 'fatal'; readonly reason: string }

export type ConsensusHandlers = {
  readonly onEvents: (events: readonly MainEvent[]) => void
  /** Called when the consensus thread fails. The daemon must then exit. */
  readonly onFatal: (reason: string) => void
  /**
   * Called when `force-new-cluster` has replaced this manager's Raft group with a new one. `epoch`
   * is the new group's generation number.
   */
  readonly onShutOut: (epoch: number) => void
  readonly log: Log
}

export class ConsensusPort {
  #worker: Worker
  #notifier = new AppliedNotifier()
  #metrics: ThreadMetrics = { commit: 0, applied: 0, snapshotsInstalled: 0 }
  #closed: Promise<void>
  #isClosing = false
  /** Resolves with the port on which Raft listens. Rejects if the thread could not start. */
  readonly listening: Promise<number>

  constructor(start: ConsensusStart, handlers: ConsensusHandlers) {
    this.#worker = startThread(new URL('./consensus-thread.ts', import.meta.url), {
      workerData: start,
      // A small young generation keeps garbage collection pauses short. The consensus thread needs
      // little memory.
      resourceLimits: { maxYoungGenerationSizeMb: 16 },
    })
    let isListening = false
    this.#closed = new Promise((resolve) => {
      this.#worker.once('exit', () => {
        if (isListening && !this.#isClosing) handlers.onFatal('the consensus thread exited')
        resolve()
      })
    })
    this.listening = new Promise((resolve, reject) => {
      // If the consensus thread fails during startup, the waiting caller gets the error. After
      // startup nobody is waiting, so a failure terminates the daemon.
      const fail = (error: Error, reason: string): void => {
        if (isListening && !this.#isClosing) handlers.onFatal(reason)
        else reject(restoreError(error, start.directory))
      }
      this.#worker.on('error', (error: Error) => fail(error, error.stack ?? error.message))
      this.#worker.on('message', (message: FromThread) => {
        switch (message.kind) {
          case 'events':
            handlers.onEvents(message.events)
            break
          case 'listening':
            isListening = true
            resolve(message.port)
            break
          case 'log':
            handlers.log[message.level](message.fields, message.message)
            break
          case 'metrics':
            this.#metrics = message.metrics
            break
          case 'shut-out':
            handlers.onShutOut(message.epoch)
            break
          case 'fatal':
            fail(new Error(message.reason), message.reason)
            break
          default:
            message satisfies never
        }
      })
    })
  }

  /**
   * Queues an input for the consensus thread. `flush` sends the whole queue as one message, once
   * per iteration of the main loop.
   */
  push(input: ConsensusInput): void {
    this.#notifier.add(input)
  }

  flush({ monotonicMs }: RoundTime): void {
    this.#postInputs(this.#notifier.take(monotonicMs))
  }

  setIdentity(identity: TransportIdentity): void {
    this.#post({ kind: 'identity', identity })
  }

  updateDenyList(nodes: readonly (readonly [string, number])[]): void {
    this.#post({ kind: 'bar', nodes })
  }

  overrideAddress(nodeId: string, host: string): void {
    this.#post({ kind: 'found', nodeId, host })
  }

  setDataKeys(keys: DataKeys): void {
    this.#post({ kind: 'keys', keys })
  }

  metrics(): ThreadMetrics {
    return this.#metrics
  }

  /** Stops the consensus thread. Resolves when the Raft log is closed and the thread has exited. */
  async close(): Promise<void> {
    this.#isClosing = true
    this.#postInputs(this.#notifier.flush(Number.POSITIVE_INFINITY))
    this.#post({ kind: 'close' })
    await this.#closed
  }

  #postInputs(inputs: readonly ConsensusInput[]): void {
    if (inputs.length > 0) this.#post({ kind: 'inputs', inputs })
  }

  #post(message: ToThread): void {
    this.#worker.postMessage(message)
  }
}

/**
 * Rebuilds a SwarmError that the consensus thread threw, because errors lose their class when they
 * cross threads. If the Raft log is damaged, the new error includes the damaged file's full path.
 */
function restoreError(error: Error, directory: string): Error {
  const fields = new Map<string, unknown>(Object.entries(error))
  const code = CODES.find((known) => known === fields.get('code'))
  if (error.name !== 'SwarmError' || code === undefined) return error
  return findDamage(error, directory) ?? new SwarmError(code, error.message)
}
