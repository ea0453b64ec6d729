/**
 * Implements `LogShipping`, which sends container logs to the servers configured in their log
 * drivers. It writes a file describing each container's log driver, and runs the thread that sends
 * and compresses logs. The thread starts when the first container needs it, and its reports go to
 * the node's log. Problems that need an operator also appear in the node's warnings, which `tsswarm
 * doctor` shows.
 */
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import { startThread } from '../../../lib/io/thread.ts'
import type { Log } from '../../../lib/log.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { formatTag, type LogOrigin, listAttributes } from '../../../rules/log-attributes.ts'
import { isShipped } from '../../../rules/log-driver.ts'
import { formatLogAddress, type LogAddress } from '../../../rules/log-target.ts'
import type { LogShipping } from '../log-shipping.ts'
import { DRIVER_FILE, writeDriverFile } from './driver-file.ts'
import { ENDED_FILE, type ShipmentReport } from './shipment.ts'
import { ShippingWarnings } from './shipping-warnings.ts'

export type ShippingStart = { readonly logDirectory: string }

export type FromShipping =
  | ({
      readonly kind: 'news'
      readonly taskId: string
      readonly address: LogAddress
    } & ShipmentReport)
  | { readonly kind: 'failed'; readonly taskId: string; readonly reason: string }
  | { readonly kind: 'ended'; readonly taskId: string }

const RESTART_MS = 5_000
const MEMORY_MB = 64
/** How long the log shipping thread gets to finish sending when the daemon stops. */
const END_MS = 1_000

export class NodeLogShipping implements LogShipping {
  readonly #logDirectory: string
  readonly #log: Log
  readonly #news = new ShippingWarnings()
  #thread: Worker | undefined
  #hasEnded = false

  /** Starts the log shipping thread immediately if a previous daemon left unsent container logs. */
  constructor(logDirectory: string, log: Log) {
    this.#logDirectory = logDirectory
    this.#log = log
    mkdirSync(logDirectory, { recursive: true, mode: 0o700 })
    const hasWork = readdirSync(logDirectory).some((taskId) =>
      existsSync(join(logDirectory, taskId, DRIVER_FILE)),
    )
    if (hasWork) this.#requestScan()
  }

  get warnings(): readonly string[] {
    return this.#news.listWarnings(Date.now())
  }

  begin({ id, spec, logDriver }: Task, origin: LogOrigin): void {
    const driver = spec?.logDriver ?? logDriver
    if (driver === undefined || !isShipped(driver)) return
    const { options } = driver
    const { env: _, labels: __, ...known } = origin
    const source = {
      ...known,
      tag: formatTag(options, origin, '{{.ID}}'),
      attributes: listAttributes(options, origin),
    }
    const folder = join(this.#logDirectory, id)
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    writeDriverFile(folder, { driver, source })
    this.#requestScan()
  }

  end(taskId: string): void {
    const folder = join(this.#logDirectory, taskId)
    if (existsSync(join(folder, DRIVER_FILE))) writeFileSync(join(folder, ENDED_FILE), '')
  }

  /** Stops the log shipping thread. Unsent log lines are sent after the daemon restarts. */
  async close(): Promise<void> {
    this.#hasEnded = true
    const thread = this.#thread
    if (thread === undefined) return
    const ended = new Promise((resolve) => thread.once('exit', resolve))
    thread.postMessage('end')
    await Promise.race([ended, delay(END_MS)])
    await thread.terminate()
  }

  #requestScan(): void {
    if (this.#thread === undefined) this.#start()
    else this.#thread.postMessage('look')
  }

  #start(): void {
    const start: ShippingStart = { logDirectory: this.#logDirectory }
    const thread = startThread(new URL('./shipping-thread.ts', import.meta.url), {
      workerData: start,
      resourceLimits: { maxOldGenerationSizeMb: MEMORY_MB },
    })
    this.#thread = thread
    thread.on('message', (message: FromShipping) => this.#receive(message))
    thread.on('error', (error) => this.#log.error({ error }, 'log drivers failed'))
    thread.on('exit', () => {
      this.#thread = undefined
      if (!this.#hasEnded)
        setTimeout(() => !this.#hasEnded && this.#requestScan(), RESTART_MS).unref()
    })
  }

  #receive(message: FromShipping): void {
    const { taskId: task } = message
    if (message.kind === 'ended') this.#news.forget(task)
    else if (message.kind === 'failed')
      this.#log.error({ task, reason: message.reason }, 'log driver of a task failed')
    else {
      const { error, dropped } = message
      const server = formatLogAddress(message.address)
      const before = this.#news.note(task, { server, error, dropped }, Date.now())
      const fields = { task, server, dropped, ...(error === '' ? {} : { error }) }
      if (error !== '') this.#log.warn(fields, 'log server is unreachable')
      else if (before?.error) this.#log.info(fields, 'log server is reachable again')
      else if (dropped > (before?.dropped ?? 0)) this.#log.warn(fields, 'log lines dropped')
    }
  }
}
