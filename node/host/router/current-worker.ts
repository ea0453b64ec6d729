/**
 * Keeps the tasks, routes and certificates of HAProxy's current worker up to date. HAProxy reports
 * errors as free text, so this file reads the changed backends again after each change, instead of
 * the answers. Old workers need no changes, because they pass new requests on
 * (`engine/router/frontends.ts`).
 */

import {
  CERTIFICATES_COMMAND,
  findRereadState,
  findWorkerState,
  listRereadCommands,
  parseCertificateNames,
  STATE_COMMANDS,
} from '../../../engine/router/answers.ts'
import type { CertificateFile } from '../../../engine/router/certificates.ts'
import type { RouterConfig } from '../../../engine/router/config.ts'
import type { RoutePlan } from '../../../engine/router/route-plan.ts'
import {
  listCertificateCommands,
  listTaskCommands,
  narrowWorker,
  needsReload,
  slowsHttp2,
  type WorkerState,
} from '../../../engine/router/runtime-commands.ts'
import type { ServerPlan } from '../../../engine/router/servers.ts'
import {
  findPlainPart,
  lendSpares,
  renameLent,
  type Served,
} from '../../../engine/router/spares.ts'
import type { Log } from '../../../lib/log.ts'
import { runsOldCode } from '../../io/old-code.ts'
import type { MasterSocket } from './master-socket.ts'

/** For more backends than this, one command for all of them is faster. */
const REREAD_MAX = 50

export class CurrentWorker {
  readonly pid: number
  /** Whether the master is reading the files for this worker's successor, and passes nothing on. */
  isReloading = false
  readonly #master: MasterSocket
  readonly #log: Log
  #state: WorkerState | undefined
  /** The plan that `#state` is known to match. */
  #settled: ServerPlan | undefined
  /** Undefined until the worker's version has matched a configuration. */
  #served: (Served & Pick<RouterConfig, 'version' | 'frame'> & { renamed: RoutePlan }) | undefined
  #renamed: (Served & { readonly result: RoutePlan }) | undefined
  #certificates: ReadonlySet<string> | undefined
  #givenCertificates: readonly CertificateFile[] | undefined
  /** Whether runtime commands were not enough to bring the worker up to date. */
  #isOutdated = false

  constructor(pid: number, master: MasterSocket, log: Log) {
    this.pid = pid
    this.#master = master
    this.#log = log
  }

  async setTasks(plan: ServerPlan): Promise<void> {
    const before = await this.#findState()
    if (before === undefined) return
    const settled = this.#settled
    const open = narrowWorker(before, plan, settled)
    const commands = listTaskCommands(open, plan)
    this.#settled = commands.length === 0 ? plan : undefined
    if (commands.length === 0) return
    this.#state = undefined
    const answers = await this.#tell(commands)
    this.#isOutdated ||= slowsHttp2(before, commands)
    const names = [...open.backends.keys()]
    if (names.length <= REREAD_MAX) {
      const read = await this.#tell(listRereadCommands(names))
      this.#state = findRereadState(before, names, read)
    }
    const after = await this.#findState()
    if (after === undefined) return
    const [command] = listTaskCommands(narrowWorker(after, plan, settled), plan)
    if (command === undefined) {
      this.#settled = plan
      return
    }
    const answer = answers[commands.indexOf(command)]
    this.#log.warn({ command, answer }, 'HAProxy did not carry out a command')
    this.#isOutdated = true
  }

  async setCertificates(wanted: readonly CertificateFile[]): Promise<void> {
    if (wanted === this.#givenCertificates) return
    const commands = listCertificateCommands(await this.listCertificates(), wanted)
    this.#givenCertificates = commands?.length === 0 ? wanted : undefined
    if (commands?.length === 0) return
    this.#certificates = undefined
    await this.#tell(commands ?? [])
    // A certificate that is too large for a command arrives with the next reload.
    const left = listCertificateCommands(await this.listCertificates(), wanted)
    this.#isOutdated ||= left?.length !== 0
  }

  async listCertificates(): Promise<ReadonlySet<string>> {
    if (this.#certificates !== undefined) return this.#certificates
    const [answer = ''] = await this.#tell([CERTIFICATES_COMMAND])
    this.#certificates = parseCertificateNames(answer)
    return this.#certificates
  }

  get servedVersion(): string | undefined {
    return this.#isOutdated ? undefined : this.#served?.version
  }

  /** The routes that the worker has, with the names of their backends, if they are known. */
  get servedPlan(): RoutePlan | undefined {
    return this.#served?.renamed
  }

  /** Returns the plan with the names of the backends that serve its routes in this worker. */
  rename(plan: RoutePlan): RoutePlan {
    const lent = this.#served?.lent
    if (lent === undefined) return plan
    if (this.#renamed?.plan !== plan || this.#renamed.lent !== lent)
      this.#renamed = { plan, lent, result: renameLent({ plan, lent }) }
    return this.#renamed.result
  }

  /**
   * Serves the routes without options that `config` adds from spare backends. Returns whether
   * nothing else has changed.
   */
  async addRoutes(config: RouterConfig, plan: (of: RoutePlan) => ServerPlan): Promise<boolean> {
    const served = this.#served
    if (served === undefined || served.version === config.version || this.#isOutdated) return false
    const whole = served.frame === config.frame ? lendSpares(served, config.plan) : undefined
    const part = whole ? undefined : findPlainPart(served.plan, config.plan)
    const loan = whole ?? (part && lendSpares(served, part))
    if (loan === undefined) return false
    const version = whole ? config.version : ''
    this.#served = { ...loan, version, frame: served.frame, renamed: renameLent(loan) }
    await this.setTasks(plan(this.rename(config.plan)))
    const answers = await this.#tell(loan.commands)
    // HAProxy does not know a map that no rule uses.
    this.#isOutdated ||= answers.some((each) => !/^\s*$|^Unknown map/.test(each))
    return whole !== undefined
  }

  /** Returns whether the worker must be replaced to serve this configuration. */
  async needsReload(config: RouterConfig): Promise<boolean> {
    const state = await this.#findState()
    if (state?.version === config.version)
      this.#served ??= { ...config, lent: new Map(), renamed: config.plan }
    const version = this.#served?.version ?? ''
    return (
      state === undefined || this.#isOutdated || needsReload({ ...state, version }, config.version)
    )
  }

  /** Has the next pass reload HAProxy, which ends kept connections after their next response. */
  retire(): void {
    this.#isOutdated = true
  }

  /** Returns whether a package upgrade has replaced the worker's program or one of its libraries. */
  runsOldCode(): Promise<boolean> {
    return runsOldCode(this.pid, 'haproxy')
  }

  #tell(commands: readonly string[]): Promise<readonly string[]> {
    const master = this.#master
    return this.isReloading ? master.tellDirectly(commands) : master.tell(this.pid, commands)
  }

  async #findState(): Promise<WorkerState | undefined> {
    this.#state ??= findWorkerState(await this.#tell(STATE_COMMANDS))
    return this.#state
  }
}
