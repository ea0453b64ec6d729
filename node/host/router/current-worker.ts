/**
 * Keeps the tasks and certificates of HAProxy's current worker up to date. HAProxy reports errors as
 * free text, so this file reads the worker's state again after each change, instead of its answers.
 * Old workers need no changes, because they pass new requests on (`engine/router/frontends.ts`).
 */
import { readFile } from 'node:fs/promises'
import {
  CERTIFICATES_COMMAND,
  findWorkerState,
  parseCertificateNames,
  STATE_COMMANDS,
} from '../../../engine/router/answers.ts'
import type { CertificateFile } from '../../../engine/router/certificates.ts'
import {
  listCertificateCommands,
  listTaskCommands,
  needsReload,
  slowsHttp2,
  type WorkerState,
} from '../../../engine/router/runtime-commands.ts'
import type { ServerPlan } from '../../../engine/router/servers.ts'
import type { Log } from '../../../lib/log.ts'
import type { MasterSocket } from './master-socket.ts'

export class CurrentWorker {
  readonly pid: number
  readonly #master: MasterSocket
  readonly #log: Log
  #state: WorkerState | undefined
  #certificates: ReadonlySet<string> | undefined
  /** Whether runtime commands were not enough to bring the worker up to date. */
  #isOutdated = false

  constructor(pid: number, master: MasterSocket, log: Log) {
    this.pid = pid
    this.#master = master
    this.#log = log
  }

  async setTasks(plan: ServerPlan): Promise<void> {
    const before = await this.#findState()
    const commands = before === undefined ? [] : listTaskCommands(before, plan)
    if (before === undefined || commands.length === 0) return
    this.#state = undefined
    const answers = await this.#master.tell(this.pid, commands)
    this.#isOutdated ||= slowsHttp2(before, commands)
    const after = await this.#findState()
    const [command] = after === undefined ? [] : listTaskCommands(after, plan)
    if (command === undefined) return
    const answer = answers[commands.indexOf(command)]
    this.#log.warn({ command, answer }, 'HAProxy did not carry out a command')
    this.#isOutdated = true
  }

  async setCertificates(wanted: readonly CertificateFile[]): Promise<void> {
    const commands = listCertificateCommands(await this.listCertificates(), wanted)
    if (commands?.length === 0) return
    this.#certificates = undefined
    await this.#master.tell(this.pid, commands ?? [])
    // A certificate that is too large for a command arrives with the next reload.
    const left = listCertificateCommands(await this.listCertificates(), wanted)
    this.#isOutdated ||= left?.length !== 0
  }

  async listCertificates(): Promise<ReadonlySet<string>> {
    if (this.#certificates !== undefined) return this.#certificates
    const [answer = ''] = await this.#master.tell(this.pid, [CERTIFICATES_COMMAND])
    this.#certificates = parseCertificateNames(answer)
    return this.#certificates
  }

  /** Returns whether the worker must be replaced to serve the configuration of `version`. */
  async needsReload(version: string): Promise<boolean> {
    const state = await this.#findState()
    return state === undefined || this.#isOutdated || needsReload(state, version)
  }

  /** Returns whether a package upgrade has replaced the worker's program or one of its libraries. */
  async runsOldCode(): Promise<boolean> {
    const maps = await readFile(`/proc/${this.pid}/maps`, 'utf8').catch(() => '')
    return /(?:\/haproxy|\.so[\d.]*)(?:;\w+)? \(deleted\)$/m.test(maps)
  }

  async #findState(): Promise<WorkerState | undefined> {
    this.#state ??= findWorkerState(await this.#master.tell(this.pid, STATE_COMMANDS))
    return this.#state
  }
}
