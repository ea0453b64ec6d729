/**
 * Clients that record their requests while managers fail. Each host has three kinds of client,
 * which update, read or create configs. Each client sends one request at a time.
 *
 * The recorded history has the simulator's format, in which each config is a read/write register.
 * `judgement.ts` checks this history.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { type ApiResponse, callApi } from '../../../deploy/quickstart/api.ts'
import type { Host } from '../../../deploy/quickstart/cluster.ts'
import { type Answer, History, type Request } from '../../sim/checkers/history.ts'
import { asJson, asList, type Cluster, messageOf } from '../cluster.ts'

/**
 * The request timeout. It is longer than the test ever pauses a daemon, so that a paused daemon's
 * late responses are still recorded.
 */
const ANSWER_MS = 40_000
const THINK_MS = 8
/** How long a client backs off after an error or a broken connection, in milliseconds. */
const BACKOFF_MS = 100
/**
 * The number of configs that clients update. It is small, so that the clients compete for the same
 * configs.
 */
const REGISTERS = 5
const CREATE_MS = 150

type Register = { readonly name: string; readonly id: string; readonly text: string }
type Seen = { readonly label: string; readonly version: number }

export class Clients {
  readonly history: History = new History()
  /** The `performance.now()` timestamp of each acknowledged write. */
  readonly acknowledgedMs: number[] = []
  /** Names of the configs whose creation was acknowledged. */
  readonly created: string[] = []
  readonly #cluster: Cluster
  readonly #prefix: string
  #registers: readonly Register[] = []
  #running: Promise<void>[] = []
  #isStopped = false

  constructor(cluster: Cluster, prefix: string) {
    this.#cluster = cluster
    this.#prefix = prefix
  }

  /** Creates the configs that the clients read and update, and starts clients on every host. */
  async start(): Promise<void> {
    const registers: Register[] = []
    for (let at = 0; at < REGISTERS; at++) registers.push(await this.#createRegister(at))
    this.#registers = registers
    for (const [at, host] of this.#cluster.hosts.entries()) {
      this.#run((count) => this.#update(host, this.#registerAt(at + count)))
      this.#run((count) => this.#read(host, this.#registerAt(2 * at + count)))
      this.#run(() => this.#list(host))
    }
    this.#run((count) =>
      this.#create(this.#cluster.hosts[count % this.#cluster.hosts.length], count),
    )
  }

  /** Stops the clients. Resolves when every request has been answered or has timed out. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#running)
  }

  /** Reads all of the test's configs through the given host. Returns false if any read fails. */
  async readAll(host: Host): Promise<boolean> {
    const seen = await Promise.all(this.#registers.map((register) => this.#read(host, register)))
    return !seen.includes(undefined)
  }

  get writes(): number {
    return this.acknowledgedMs.length
  }

  #registerAt(at: number): Register {
    const register = this.#registers[at % this.#registers.length]
    if (register === undefined) throw new Error('there are no registers')
    return register
  }

  #run(step: (count: number) => Promise<unknown>): void {
    const work = async (): Promise<void> => {
      for (let count = 0; !this.#isStopped; count++) {
        const done = await step(count)
        await delay(done === undefined ? BACKOFF_MS : THINK_MS)
      }
    }
    this.#running.push(work())
  }

  async #createRegister(at: number): Promise<Register> {
    const name = `${this.#prefix}-register-${at}`
    const host = this.#cluster.host(1)
    const label = this.history.newLabel()
    const call = this.history.begin('config', name, { kind: 'create', label })
    const text = Buffer.from(name).toString('base64')
    const body = { Name: name, Labels: { label }, Data: text }
    const created = await this.#cluster.call(host, 'POST', '/configs/create', body)
    this.history.end(call, { kind: 'done' })
    return { name, id: String(asJson(created)['ID']), text }
  }

  /**
   * Reads a config, and then sets its Docker label `label` to a new value. The update includes the
   * version that was read, so the managers refuse it if the config has changed in between.
   */
  async #update(host: Host, register: Register): Promise<true | undefined> {
    const seen = await this.#read(host, register)
    if (seen === undefined) return undefined
    const to = this.history.nextLabel(seen.label)
    const answer = await this.#ask(register.name, { kind: 'update', from: seen.label, to }, () =>
      callApi({
        socket: host.socket,
        method: 'POST',
        path: `/configs/${register.id}/update?version=${seen.version}`,
        body: { Name: register.name, Labels: { label: to }, Data: register.text },
        timeoutMs: ANSWER_MS,
      }),
    )
    if (answer.kind === 'done') this.acknowledgedMs.push(performance.now())
    return answer.kind === 'unknown' ? undefined : true
  }

  async #ask(name: string, request: Request, send: () => Promise<ApiResponse>): Promise<Answer> {
    const call = this.history.begin('config', name, request)
    try {
      const answer = answerOf(await send())
      this.history.end(call, answer)
      return answer
    } catch (error) {
      if (wasNeverSent(error)) this.history.drop('config', name, call)
      return { kind: 'unknown' }
    }
  }

  async #read(host: Host, { name, id }: Register): Promise<Seen | undefined> {
    const call = this.history.begin('config', name, { kind: 'read' })
    const answer = await get(host, `/configs/${id}`)
    const seen = answer?.status === 200 ? seenOf(answer.body) : undefined
    const label = answer?.status === 404 ? '' : seen?.label
    if (label === undefined) this.history.drop('config', name, call)
    else this.history.end(call, { kind: 'value', label })
    return seen
  }

  /**
   * Lists all configs. The linearizability check treats the list as one atomic read of every
   * config.
   */
  async #list(host: Host): Promise<true | undefined> {
    const calls = this.#registers.map(({ name }) => ({
      name,
      call: this.history.begin('config', name, { kind: 'read' }),
    }))
    const answer = await get(host, '/configs')
    if (answer?.status !== 200) {
      for (const { name, call } of calls) this.history.drop('config', name, call)
      return undefined
    }
    const labels = new Map(
      asList(answer.body).map((config) => [nameOf(config), seenOf(config).label]),
    )
    for (const { name, call } of calls)
      this.history.end(call, { kind: 'value', label: labels.get(name) ?? '' })
    return true
  }

  async #create(host: Host | undefined, count: number): Promise<true | undefined> {
    if (host === undefined) return undefined
    await delay(CREATE_MS)
    const name = `${this.#prefix}-${count}`
    const answer = await callApi({
      socket: host.socket,
      method: 'POST',
      path: '/configs/create',
      timeoutMs: ANSWER_MS,
      body: { Name: name, Data: Buffer.from(name).toString('base64') },
    }).catch(() => undefined)
    if (answer?.status !== 201) return undefined
    this.created.push(name)
    this.acknowledgedMs.push(performance.now())
    return true
  }
}

/**
 * Returns the names of all configs that the host's API lists. Throws if the host does not respond.
 */
export async function listNames(host: Host): Promise<ReadonlySet<string>> {
  const answer = await get(host, '/configs')
  if (answer?.status !== 200) throw new Error(`configs cannot be listed on ${host.name}`)
  return new Set(asList(answer.body).map(nameOf))
}

function get(host: Host, path: string): Promise<ApiResponse | undefined> {
  return callApi({ socket: host.socket, path, timeoutMs: ANSWER_MS }).catch(() => undefined)
}

function seenOf(config: unknown): Seen {
  const { Spec, Version } = asJson(config)
  return {
    label: String(asJson(asJson(Spec)['Labels'])['label'] ?? ''),
    version: Number(asJson(Version)['Index']),
  }
}

function nameOf(config: unknown): string {
  return String(asJson(asJson(config)['Spec'])['Name'])
}

function answerOf({ status, body }: ApiResponse): Answer {
  if (status < 300) return { kind: 'done' }
  if (status === 404) return { kind: 'missing' }
  return messageOf(body).includes('update out of sequence')
    ? { kind: 'changed' }
    : { kind: 'unknown' }
}

/** Whether the error is a refused connection, which proves that the request had no effect. */
function wasNeverSent(error: unknown): boolean {
  const code = error instanceof Error && 'code' in error ? error.code : ''
  return code === 'ECONNREFUSED' || code === 'ENOENT'
}
