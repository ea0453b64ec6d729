/**
 * The node's router: it makes HAProxy serve the swarm's routes (docs/contributing/routes.md).
 * `engine/router` computes the configuration and the commands, and the keeper runs the process.
 *
 * Each pass first gives the running worker its tasks, because a task's stop waits for that. Then
 * it checks and writes the files, starts HAProxy, and reloads it if that is needed and due.
 */
import type { RouteTable } from '../../../engine/network/swarm/route-table.ts'
import { findProgramFault, type Processes } from '../../../engine/router/answers.ts'
import type { CertificateFile } from '../../../engine/router/certificates.ts'
import { formatFiles, type RouterConfig } from '../../../engine/router/config.ts'
import { planServers, type ServerPlan } from '../../../engine/router/servers.ts'
import { isCode, messageOf, SwarmError } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { Log } from '../../../lib/log.ts'
import type { Endpoint } from '../../../proto/gen/dispatcher.ts'
import type { RouteUsage } from '../../../proto/gen/routes.ts'
import type { KeeperClient } from '../../keeper/client/keeper-client.ts'
import type { HostPaths } from '../../keeper/host-paths.ts'
import { CheckedPlans } from './checked-plans.ts'
import { CurrentWorker } from './current-worker.ts'
import { MasterSocket } from './master-socket.ts'
import { RouteMeter } from './route-meter.ts'
import { RouterFiles } from './router-files.ts'

/** The shortest time between the starts of two reloads. Each one leaves an old worker behind. */
const RELOAD_PAUSE_MS = 2_000
/** An HAProxy that hangs delays the node's networks for no longer than this. */
const WAIT_MS_MAX = 5_000
/** Each old worker holds a copy of all certificates in memory. */
const OLD_WORKERS_MAX = 32
const ERROR_LENGTH_MAX = 900
const NO_SANDBOX =
  'the node has no address on an ingress network: create one with "tsswarm network create --ingress", or give it a larger subnet'

export type RouterOptions = {
  readonly paths: HostPaths
  readonly keeper: Pick<KeeperClient, 'run' | 'startRouter' | 'stopRouter'>
  /** The ports of the HAProxy that the previous daemon has left running. */
  readonly ports: readonly number[]
  /** Returns who uses a TCP port of the host, or undefined if the port is free. */
  readonly findPortUser: (port: number) => Promise<string | undefined>
  /** Called with the ports that HAProxy listens on, whenever they change. */
  readonly onPorts: (ports: readonly number[]) => Promise<void>
  /** Called whenever `error` changes. */
  readonly onChange: () => void
  readonly log: Log
}

export type RouterInput = {
  readonly table: RouteTable
  /** The endpoints of the ingress network. */
  readonly endpoints: readonly Endpoint[]
  /** The network namespace that reaches them. Undefined if the node has no ingress sandbox. */
  readonly namespace: string | undefined
}

export class Router {
  readonly #options: RouterOptions
  readonly #master: MasterSocket
  readonly #files: RouterFiles
  readonly #plans: CheckedPlans
  readonly #meter: RouteMeter
  readonly #passes = new CoalescedRuns(() => this.#pass())
  /** Undefined until the managers have told this daemon whether the node routes anything. */
  #wanted: { readonly input: RouterInput | undefined } | undefined
  /** The configuration in HAProxy's files. */
  #written: RouterConfig | undefined
  #worker: CurrentWorker | undefined
  #ports: readonly number[]
  #isStopped = false
  #reloadDueMs = 0
  #timer: NodeJS.Timeout | undefined
  #error = ''

  constructor(options: RouterOptions) {
    const { paths, keeper, log } = options
    this.#options = options
    this.#ports = options.ports
    this.#master = new MasterSocket(paths.routerDirectory)
    this.#files = new RouterFiles(paths.routerDirectory, keeper)
    this.#plans = new CheckedPlans(this.#files, paths.hash)
    this.#meter = new RouteMeter(this.#master, log)
  }

  /** Why the node does not serve all of its routes, with the next step. Empty if it does. */
  get error(): string {
    return this.#error
  }

  /**
   * Resolves once no worker sends requests to a task that is not in `input`. New routes may follow
   * later. Without `input`, HAProxy ends. A failure is reported in `error`, and never thrown.
   */
  async set(input: RouterInput | undefined): Promise<void> {
    this.#wanted = { input }
    const pass = this.#passes.request()
    // An HAProxy that cannot start sends no requests, so nothing needs to wait for it.
    const isBroken = input !== undefined && this.#error !== '' && this.#worker === undefined
    if (!isBroken) await raceTimeout(pass, WAIT_MS_MAX)
  }

  /** Tries again whatever has failed, and notices what has changed in HAProxy. */
  repair(): void {
    void this.#passes.request()
  }

  followUsage(signal: AbortSignal): AsyncIterable<RouteUsage> {
    return this.#meter.follow(signal)
  }

  async #pass(): Promise<void> {
    if (this.#wanted === undefined) return
    const { input } = this.#wanted
    clearTimeout(this.#timer)
    try {
      if (input === undefined) await this.#stop()
      this.#report(input === undefined ? [] : await this.#serve(input))
    } catch (error) {
      this.#report([messageOf(error)])
    }
  }

  async #stop(): Promise<void> {
    if (this.#isStopped) return
    await this.#setPorts([])
    await this.#options.keeper.stopRouter()
    this.#written = undefined
    this.#isStopped = true
  }

  /** Returns why some routes or certificates are not served. */
  async #serve(input: RouterInput): Promise<readonly string[]> {
    const { table, namespace } = input
    this.#isStopped = false
    const running = this.#findWorker(await this.#master.findProcesses())
    await running?.setTasks(planFor(this.#plans.plan(table), input))
    if (this.#written !== undefined) this.#write(this.#written, input)
    const { plan, version } = this.#plans.plan(table)
    const { httpPort, httpsPort } = plan.settings
    this.#meter.setRoutes(plan)
    if (namespace === undefined) throw new SwarmError('failed-precondition', NO_SANDBOX)
    if (running === undefined) await this.#checkProgram()
    await this.#checkPorts([httpPort, httpsPort])
    await this.#files.open()
    const loaded = (await running?.listCertificates()) ?? new Set()
    const certificates = await this.#plans.checkCertificates(table, loaded)
    this.#files.writeCertificates(certificates.files)
    const isDue = running === undefined || performance.now() >= this.#reloadDueMs
    if (isDue && this.#written?.version !== version)
      this.#write(await this.#plans.checkRoutes(table), input)
    await this.#options.keeper.startRouter({ namespace, httpPort, httpsPort })
    await this.#setPorts([httpPort, httpsPort])
    await this.#update(input, certificates.files, isDue)
    return [...this.#plans.plan(table).plan.faults, ...certificates.faults]
  }

  /** Brings the running HAProxy in line with its files. */
  async #update(
    input: RouterInput,
    certificates: readonly CertificateFile[],
    mayReload: boolean,
  ): Promise<void> {
    const config = this.#plans.plan(input.table)
    const processes = await this.#master.awaitProcesses()
    const worker = this.#findWorker(processes)
    if (processes === undefined || worker === undefined) throw this.#newFailure('has ended')
    await worker.setTasks(planFor(config, input))
    await worker.setCertificates(certificates)
    if (!(await worker.needsReload(config.version))) {
      if (!(await worker.runsOldCode())) return
      // The master becomes the new program at a reload, and would end if that could not start.
      await this.#checkProgram()
    }
    if (!mayReload) {
      const waitMs = Math.max(0, this.#reloadDueMs - performance.now())
      this.#timer = setTimeout(() => this.repair(), waitMs)
      return
    }
    this.#reloadDueMs = performance.now() + RELOAD_PAUSE_MS
    const after = await this.#master.reload(processes, () => this.#meter.read())
    if (after === undefined || after.current === worker.pid)
      throw this.#newFailure('could not reload')
    for (const pid of after.old.slice(OLD_WORKERS_MAX)) this.#endOldWorker(pid)
  }

  #findWorker(processes: Processes | undefined): CurrentWorker | undefined {
    const pid = processes?.current
    if (pid === undefined) this.#worker = undefined
    else if (this.#worker?.pid !== pid)
      this.#worker = new CurrentWorker(pid, this.#master, this.#options.log)
    return this.#worker
  }

  #write(config: RouterConfig, input: RouterInput): void {
    this.#files.write(formatFiles(config, planFor(config, input)))
    this.#written = config
  }

  #endOldWorker(pid: number): void {
    this.#options.log.warn({ pid }, 'closed the connections of the oldest worker of HAProxy')
    try {
      process.kill(pid, 'SIGTERM')
    } catch {
      // The worker has ended by itself.
    }
  }

  #newFailure(what: string): SwarmError {
    const path = this.#options.paths.routerLog
    return new SwarmError('unavailable', `HAProxy ${what}: see the reason in ${path}`)
  }

  async #checkProgram(): Promise<void> {
    const fault = await this.#options.keeper.run(['haproxy', '-vv']).then(
      ({ stdout }) => findProgramFault(stdout),
      (error: unknown) => {
        if (!isCode(error, 'not-found')) throw error
        return 'HAProxy is not installed: install the package haproxy'
      },
    )
    if (fault !== undefined) throw new SwarmError('failed-precondition', fault)
  }

  /** The check comes before a change of ports, so that a conflict leaves the old ports open. */
  async #checkPorts(ports: readonly number[]): Promise<void> {
    for (const port of ports.filter((each) => !this.#ports.includes(each))) {
      const user = await this.#options.findPortUser(port)
      if (user !== undefined)
        throw new SwarmError(
          'already-exists',
          `port ${port} cannot be opened because ${user} uses it: free the port, or choose another one with "tsswarm route update"`,
        )
    }
  }

  async #setPorts(ports: readonly number[]): Promise<void> {
    if (ports.join() === this.#ports.join()) return
    this.#ports = ports
    await this.#options.onPorts(ports)
  }

  #report([first = '', ...others]: readonly string[]): void {
    // The managers refuse a description with a long text or with control characters.
    const reason = first.replace(/\p{Cc}+/gu, ' ').slice(0, ERROR_LENGTH_MAX)
    const error = others.length === 0 ? reason : `${reason} (and ${others.length} more)`
    if (error === this.#error) return
    this.#error = error
    if (error !== '') this.#options.log.warn({ error }, 'the router does not serve all routes')
    this.#options.onChange()
  }
}

function planFor({ plan }: RouterConfig, { table, endpoints }: RouterInput): ServerPlan {
  return planServers(plan, table, endpoints)
}
