/**
 * Sends a request while another caller keeps reading from the same manager. A reading also covers the
 * control loops that follow the reply, until the main thread is quiet again.
 */
import { readFileSync } from 'node:fs'
import { request } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { OVER_BUDGET } from '../../manager/store/work-budget.ts'

export type Ask = {
  /** The method and the URL. */
  readonly line: string
  readonly body?: unknown
  readonly token?: string | undefined
}
export type Reply = { readonly status: number; readonly text: string }
export type Reading = Reply & {
  readonly operation: string
  readonly name: string
  readonly waitMs: number
  /** The most processor time of the main thread within one wait. Other programs barely change it. */
  readonly waitCpuMs: number
  readonly totalCpuMs: number
  readonly isEnded: boolean
}

/** This read needs the leader, and so several turns of the event loop. */
const PROBE: Ask = { line: 'GET /secrets/key' }
const PAUSE_MS = 5
/** After `totalCpuMs`, the next request follows even if the thread is still busy. */
const QUIET = { cpuMs: 10, probes: 2, totalCpuMs: 3_000 }
const PRINTED_CPU_MS = 400
const TEXT_LENGTH_MAX = 200

export class Meter {
  readonly readings: Reading[] = []
  readonly #host: Host
  readonly #printsAll: boolean

  constructor(host: Host, printsAll: boolean) {
    this.#host = host
    this.#printsAll = printsAll
  }

  /** Rejects if the daemon has ended. */
  send({ line, body, token }: Ask): Promise<Reply> {
    const [method, path] = line.split(' ')
    const data = body instanceof Buffer || body === undefined ? body : JSON.stringify(body)
    const headers = {
      'content-type': 'application/json',
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    }
    return new Promise((resolve, reject) => {
      const call = request({ socketPath: this.#host.socket, method, path, headers }, (reply) => {
        const chunks: Buffer[] = []
        reply.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', reject)
        reply.on('end', () =>
          resolve({ status: reply.statusCode ?? 0, text: Buffer.concat(chunks).toString() }),
        )
      })
      call.on('error', (error) => reject(new Error(`${line}: ${error.message}`))).end(data)
    })
  }

  async measure(operation: string, name: string, ask: Ask): Promise<Reading> {
    const body = ask.body === undefined ? undefined : Buffer.from(JSON.stringify(ask.body))
    const startMs = this.#readCpuMs()
    const worst = { waitMs: 0, waitCpuMs: 0 }
    let isAnswered = false
    let isRefused = false
    const probe = async (): Promise<void> => {
      for (let quiet = 0, lastMs = startMs; quiet < QUIET.probes; await delay(PAUSE_MS)) {
        const askedMs = performance.now()
        await this.send(PROBE)
        const cpuMs = this.#readCpuMs() - lastMs
        lastMs += cpuMs
        worst.waitMs = Math.max(worst.waitMs, performance.now() - askedMs)
        worst.waitCpuMs = Math.max(worst.waitCpuMs, cpuMs)
        const isQuiet = cpuMs < QUIET.cpuMs || lastMs - startMs > QUIET.totalCpuMs
        quiet = isAnswered && isQuiet ? quiet + 1 : 0
        if (isRefused) return
      }
    }
    const sending = this.send({ ...ask, body }).finally(() => {
      isAnswered = true
    })
    // No control loop follows a refusal.
    const noteStatus = (reply: Reply): Reply => {
      isRefused = reply.status >= 400
      return reply
    }
    const [{ status, text }] = await Promise.all([sending.then(noteStatus), probe()])
    const totalCpuMs = this.#readCpuMs() - startMs
    const isEnded = text.includes(OVER_BUDGET) || text.includes('the change is stored, but')
    // A slice would keep the whole reply in memory.
    const start = Buffer.from(text.slice(0, TEXT_LENGTH_MAX)).toString().trim()
    const reading = { operation, name, status, text: start, ...worst, totalCpuMs, isEnded }
    this.readings.push(reading)
    if (this.#printsAll || isEnded || worst.waitCpuMs > PRINTED_CPU_MS || worst.waitMs > 1_000)
      process.stdout.write(format(reading))
    return reading
  }

  #readCpuMs(): number {
    return Number.parseInt(readFileSync(`/proc/${this.#host.pid}/schedstat`, 'utf8'), 10) / 1e6
  }
}

function format({
  operation,
  name,
  status,
  text,
  waitMs,
  waitCpuMs,
  totalCpuMs,
  isEnded,
}: Reading): string {
  const figures = `wait ${waitMs.toFixed(0)} ms, CPU ${waitCpuMs.toFixed(0)} of ${totalCpuMs.toFixed(0)} ms`
  return `${figures}${isEnded ? ', ENDED' : ''}: ${operation} ${name}: ${status} ${status < 400 ? '' : text}\n`
}
