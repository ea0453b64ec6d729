/**
 * The node's router: it makes HAProxy serve the swarm's routes (docs/contributing/routes.md).
 * `engine/router` computes the configuration and the commands, and the keeper runs the process.
 *
 * A pass checks and writes the files, starts HAProxy, and reloads it if that is needed and due.
 * The running worker gets its tasks beside the passes, because a task's stop waits for that. Between
 * the passes, the router watches the floating address, new host names, and upgrades.
 */

import type { Socket } from 'node:net'
import { totalmem } from 'node:os'
import type { RouteTable } from '../../../engine/network/swarm/route-table.ts'
import { findProgramFault, type Processes } from '../../../engine/router/answers.ts'
import type { CertificateFile } from '../../../engine/router/certificates.ts'
import { formatFiles, type RouterConfig } from '../../../engine/router/config.ts'
import { listWaiting, WAITS } from '../../../engine/router/new-guards.ts'
import {
  getReloadPauseMs,
  listSurplus,
  RELOAD_PAUSE_MS,
} from '../../../engine/router/old-workers.ts'
import { findApprover } from '../../../engine/router/on-demand.ts'
import type { RoutePlan } from '../../../engine/router/route-plan.ts'
import { planServers, type ServerPlan } from '../../../engine/router/servers.ts'
import { groupTasks, NO_TASKS, type ServiceTasks } from '../../../engine/router/service-tasks.ts'
import { when } from '../../../engine/router/syntax.ts'
import { isEqual } from '../../../lib/equal.ts'
import { isCode, SwarmError } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { Log } from '../../../lib/log.ts'
import type { Endpoint } from '../../../proto/gen/dispatcher.ts'
import { emptyRouterStatus, type RouterStatus } from '../../../proto/gen/objects.ts'
import type { RouteUsage } from '../../../proto/gen/routes.ts'
import type { RouteProbe } from '../../../proto/gen/verification.ts'
import { OUTDATED } from '../../../rules/node-reports.ts'
import {
  type CodedError,
  keepReasons,
  newError,
  toCodedError,
} from '../../../rules/reasons/codes.ts'
import { API_SERVICE_ID } from '../../../rules/routes/route.ts'
import { runsOldCode } from '../../io/old-code.ts'
import type { KeeperClient } from '../../keeper/client/keeper-client.ts'
import type { HostPaths } from '../../keeper/host-paths.ts'
import { ApiClients } from './api-clients.ts'
import { Approvals } from './approvals.ts'
import { CheckedPlans } from './checked-plans.ts'
import { CurrentWorker } from './current-worker.ts'
import { awaitHandover, awaitOpenRequests, isUpgrading, tellUpgrade } from './departure.ts'
import { FloatingAddress } from './floating-address.ts'
import { MasterSocket } from './master-socket.ts'
import { probeRoutes } from './probes.ts'
import { RouteMeter } from './route-meter.ts'
import { RouterFiles } from './router-files.ts'

/** An HAProxy that hangs delays the node's networks for no longer than this. */
const WAIT_MS_MAX = 5_000
const WATCH_MS = 500
const ERROR_LENGTH_MAX = 900
const NO_SANDBOX =
  'the node has no address on an ingress network: create one with "tsswarm network create --ingress", or give it a larger subnet'

export type RouterOptions = {
  readonly paths: HostPaths
  readonly keeper: Pick<KeeperClient, 'run' | 'startRouter' | 'stopRouter' | 'float'>
  /** The ports of the HAProxy that the previous daemon has left running. */
  readonly ports: readonly number[]
  /** Returns who uses a TCP port of the host, or undefined if the port is free. */
  readonly findPortUser: (port: number) => Promise<string | undefined>
  /** Called with the ports that HAProxy listens on, whenever they change. */
  readonly onPorts: (ports: readonly number[]) => Promise<void>
  /** Called whenever `status` changes. */
  readonly onChange: () => void
  /** Gets each connection to the API's host. It begins with a line of the PROXY protocol. */
  readonly onApiClient: (client: Socket) => void
  readonly log: Log
}

export type RouterInput = {
  readonly nodeId: string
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
  readonly #floating: FloatingAddress
  readonly #approvals: Approvals
  readonly #apiClients: ApiClients
  readonly #passes = new CoalescedRuns(() => this.#pass())
  readonly #taskUpdates = new CoalescedRuns(() => this.#alone(() => this.#updateTasks()))
  readonly #lock = new KeyedLock()
  /** Undefined until the managers have told this daemon whether the node routes anything. */
  #wanted: { readonly input: RouterInput | undefined } | undefined
  /** The configuration in HAProxy's files. */
  #written: RouterConfig | undefined
  #tasks: ServiceTasks = NO_TASKS
  /** The last plan of servers, with all that it was computed from. */
  #planned: { readonly key: readonly unknown[]; readonly servers: ServerPlan } | undefined
  #worker: CurrentWorker | undefined
  #ports: readonly number[]
  #isStopped = false
  #reloadDueMs = 0
  #timer: NodeJS.Timeout | undefined
  #watchTimer: NodeJS.Timeout | undefined
  /** The certificates that the worker has got. */
  #loaded: RouteTable['certificates'] = new Map()
  #faults: readonly CodedError[] = []
  #status: RouterStatus = emptyRouterStatus
  #isUpgrading = isUpgrading()
  #shutdown: 'none' | 'leaving' | 'over' = 'none'

  constructor(options: RouterOptions) {
    const { paths, keeper, log } = options
    this.#options = options
    this.#ports = options.ports
    this.#master = new MasterSocket(paths.routerDirectory)
    this.#files = new RouterFiles(paths.routerDirectory, keeper)
    this.#plans = new CheckedPlans(this.#files, paths.hash)
    this.#meter = new RouteMeter(this.#master, log)
    this.#floating = new FloatingAddress(keeper)
    this.#approvals = new Approvals(paths.routerDirectory)
    this.#apiClients = new ApiClients(paths.routerDirectory, options.onApiClient)
  }

  /** Why the node does not serve all of its routes, with the next step. Empty if it does. */
  get error(): string {
    return this.#status.error
  }

  /** The version of the configuration whose routes the worker serves, and that the files have. */
  get servedVersion(): string | undefined {
    const version = this.#worker?.servedVersion
    return version === this.#written?.version ? version : undefined
  }

  get status(): RouterStatus {
    return this.#status
  }

  /** Returns the programs that an update has replaced, and that still run in their old version. */
  async listOutdated(): Promise<readonly string[]> {
    const isOld = await runsOldCode(this.#floating.status.pid, 'keepalived')
    return [
      ...when((await this.#worker?.runsOldCode()) === true, OUTDATED.haproxy),
      ...when(isOld, OUTDATED.keepalived),
    ]
  }

  /**
   * Resolves once no worker sends requests to a task that is not in `input`. New routes may follow
   * later. Without `input`, HAProxy ends. A failure is reported in `error`, and never thrown.
   */
  async set(input: RouterInput | undefined): Promise<void> {
    this.#wanted = { input }
    const pass = this.#passes.request()
    // An HAProxy that cannot start sends no requests, so nothing needs to wait for it.
    if (input !== undefined && this.error !== '' && this.#worker === undefined) return
    // The pass meets the same failure, and reports it.
    const tasks = this.#taskUpdates.request().catch(() => undefined)
    const done = tasks.then(() => (input && this.#worker ? undefined : pass))
    await raceTimeout(done, WAIT_MS_MAX)
  }

  /** Tries again whatever has failed, and notices what has changed in HAProxy. */
  repair(): void {
    void this.settle()
  }

  /** Resolves after the next pass. A reload that is not due yet may follow later. */
  settle(): Promise<void> {
    return this.#passes.request()
  }

  /** Sends new clients to other routers, and waits until the open requests have finished. */
  async leave(): Promise<void> {
    this.#shutdown = 'leaving'
    if (this.#worker === undefined) return
    await this.#handOver()
    this.#worker?.retire()
    this.#reloadDueMs = 0
    await this.#passes.request()
    await awaitOpenRequests(this.#master)
  }

  /** Ends HAProxy for good, so that its idle clients learn of it while the network is still up. */
  close(): Promise<void> {
    this.#shutdown = 'over'
    return this.#passes.request()
  }

  followUsage(signal: AbortSignal): AsyncIterable<RouteUsage> {
    return this.#meter.follow(signal)
  }

  async probe(probes: readonly RouteProbe[]): Promise<readonly RouteProbe[]> {
    const input = this.#wanted?.input
    if (input === undefined || this.#worker === undefined) return []
    const { plan } = this.#plans.plan(input.table)
    const canaryIds = new Set(input.endpoints.filter(({ canary }) => canary).map(({ id }) => id))
    const served = { plan, servers: this.#planServers(plan, input), canaryIds }
    return probeRoutes(this.#options.paths.routerDirectory, served, probes)
  }

  #findInput(): RouterInput | undefined {
    return this.#shutdown === 'over' ? undefined : this.#wanted?.input
  }

  /** Runs work that reads or changes the worker's tasks. Checks and reloads must stay outside. */
  #alone<T>(work: () => Promise<T>): Promise<T> {
    return this.#lock.run('', work)
  }

  async #updateTasks(): Promise<void> {
    if (this.#findInput() === undefined) return
    if (this.#worker?.isReloading !== true) this.#findWorker(await this.#master.findProcesses())
    const [input, worker] = [this.#findInput(), this.#worker]
    if (input === undefined) return
    const config = this.#plans.plan(input.table)
    // This also tells a worker that has just started, or that the previous daemon has left, what it serves.
    const isCurrent = (await worker?.needsReload(this.#written ?? config)) === false
    await worker?.setTasks(this.#planTasks(worker, worker.rename(config.plan), input))
    if (this.#written !== undefined) this.#write(this.#written)
    // A configuration that the previous daemon has left running needs no check.
    else if (isCurrent) this.#write(config)
  }

  async #pass(): Promise<void> {
    if (this.#wanted === undefined) return
    const input = this.#findInput()
    clearTimeout(this.#timer)
    try {
      if (input === undefined) await this.#stop()
      this.#faults = input === undefined ? [] : await this.#serve(input)
    } catch (error) {
      this.#faults = [toCodedError(error)]
    }
    const settings = input && {
      ...this.#plans.plan(input.table).plan.settings,
      ...this.#leaving(input),
    }
    await this.#floating.set(settings, input?.nodeId ?? '').catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not set the floating address up')
    })
    this.#report()
    if (input !== undefined) this.#watchTimer ??= setTimeout(() => this.#watch(), WATCH_MS).unref()
  }

  #leaving({ table }: RouterInput): { readonly isLeaving: boolean } {
    return { isLeaving: table.settings.isLeaving || this.#isUpgrading || this.#shutdown !== 'none' }
  }

  async #handOver(): Promise<void> {
    await this.#passes.request()
    await awaitHandover({
      hasBalancer: (this.#wanted?.input?.table.settings.trustedProxies.length ?? 0) > 0,
      canHandOver: () => this.#floating.canHandOver,
    })
  }

  async #watch(): Promise<void> {
    const input = this.#wanted?.input
    try {
      if (input !== undefined) await this.#look(input)
    } catch (error) {
      this.#options.log.debug({ error }, 'could not watch the router')
    }
    this.#report()
    this.#watchTimer = this.#isStopped
      ? undefined
      : setTimeout(() => this.#watch(), WATCH_MS).unref()
  }

  async #look({ table }: RouterInput): Promise<void> {
    if (this.#isUpgrading !== isUpgrading()) {
      this.#isUpgrading = !this.#isUpgrading
      const leaving = this.#isUpgrading
        ? this.#handOver().then(tellUpgrade)
        : this.#passes.request()
      leaving.catch((error: unknown) => this.#options.log.warn({ error }, 'could not hand over'))
    }
    await this.#floating.read()
    const worker = this.#worker
    // The clients of a former holder must move on, because their packets take a detour now.
    if (this.#status.holdsFloating && !this.#floating.status.isHeld) {
      worker?.retire()
      this.repair()
    }
    const path = findApprover(this.#plans.plan(table).plan)?.route.approvalPath
    if (path === undefined || worker === undefined) return this.#approvals.clear()
    await this.#approvals.run({
      path,
      certificates: [...this.#loaded.values()],
      tell: (commands) => this.#master.tell(worker.pid, commands),
    })
  }

  async #stop(): Promise<void> {
    if (this.#isStopped) return
    await this.#taskUpdates.untilIdle()
    await this.#setPorts([])
    this.#apiClients.close()
    await this.#options.keeper.stopRouter()
    this.#written = undefined
    this.#worker = undefined
    this.#approvals.clear()
    this.#isStopped = true
  }

  /** Returns why some routes or certificates are not served. */
  async #serve(input: RouterInput): Promise<readonly CodedError[]> {
    const { table, namespace } = input
    this.#isStopped = false
    const config = this.#plans.plan(table)
    const { plan, version } = config
    if (this.#worker?.isReloading) await this.#takeOver(await this.#master.awaitProcesses(), config)
    await this.#taskUpdates.request()
    const running = this.#worker
    const planLatest = (of: RoutePlan) => this.#planTasks(running, of, this.#findInput() ?? input)
    // Checking the files is slow, and must not delay the new route's certificate.
    if (await this.#alone(async () => running?.addRoutes(config, planLatest)))
      this.#reloadDueMs = Math.max(this.#reloadDueMs, performance.now() + RELOAD_PAUSE_MS)
    const { httpPort, httpsPort } = plan.settings
    this.#meter.setRoutes(plan, running?.rename(plan) ?? plan)
    if (namespace === undefined) throw new SwarmError('failed-precondition', NO_SANDBOX)
    if (running === undefined) await this.#checkProgram()
    await this.#checkPorts([httpPort, httpsPort])
    await this.#files.open()
    if (table.services.has(API_SERVICE_ID)) await this.#apiClients.open()
    else this.#apiClients.close()
    const loaded = (await running?.listCertificates()) ?? new Set()
    const certificates = await this.#plans.checkCertificates(table, loaded)
    this.#files.writeCertificates(certificates.files)
    const sinceMs = performance.now()
    const isDue = running === undefined || sinceMs >= this.#reloadDueMs
    if (isDue && this.#written?.version !== version)
      this.#write(await this.#plans.checkRoutes(table))
    await this.#options.keeper.startRouter({ namespace, httpPort, httpsPort })
    await this.#setPorts([httpPort, httpsPort])
    await this.#update(input, certificates.files, isDue ? sinceMs : undefined)
    return [...this.#plans.plan(table).plan.faults, ...certificates.faults]
  }

  /**
   * Brings the running HAProxy in line with its files. `sinceMs` is when the work for a reload has
   * begun. It is undefined if no reload is due.
   */
  async #update(
    input: RouterInput,
    certificates: readonly CertificateFile[],
    sinceMs: number | undefined,
  ): Promise<void> {
    const config = this.#plans.plan(input.table)
    const processes = await this.#master.awaitProcesses()
    await this.#taskUpdates.request()
    const worker = this.#worker
    if (processes === undefined || worker === undefined) throw this.#newFailure('has ended')
    await worker.setCertificates(certificates)
    if (!(await this.#alone(() => worker.needsReload(config)))) {
      this.#loaded = input.table.certificates
      // The master becomes the new program at a reload, and would end if that could not start.
      if (await worker.runsOldCode()) await this.#checkProgram()
      else if (this.#written?.version === config.version) return
    }
    if (sinceMs === undefined) {
      const waitMs = Math.max(0, this.#reloadDueMs - performance.now())
      this.#timer = setTimeout(() => this.repair(), waitMs)
      return
    }
    await this.#alone(async () => {
      worker.isReloading = true
    })
    const after = await this.#master
      .reload(processes, (replaced) => this.#takeOver(replaced, config))
      .finally(() => {
        this.#reloadDueMs = performance.now() + getReloadPauseMs(performance.now() - sinceMs)
      })
    if (after === undefined || after.current === worker.pid)
      throw this.#newFailure('could not reload')
    const old = after.old.map((pid) => ({ pid, bytes: readOwnBytes(pid) }))
    for (const { pid } of listSurplus(old, totalmem())) this.#endOldWorker(pid)
    this.#loaded = input.table.certificates
  }

  /** A new worker starts with the tasks that its files had, which may have changed since. */
  async #takeOver(processes: Processes | undefined, config: RouterConfig): Promise<void> {
    await this.#alone(async () => {
      if (this.#worker !== undefined) this.#worker.isReloading = false
      // It must learn what it serves before a route can be added to it.
      await this.#findWorker(processes)?.needsReload(config)
    })
    await this.#taskUpdates.request()
    await this.#meter.read()
  }

  #findWorker(processes: Processes | undefined): CurrentWorker | undefined {
    const pid = processes?.current
    if (pid === undefined) this.#worker = undefined
    else if (this.#worker?.pid !== pid)
      this.#worker = new CurrentWorker(pid, this.#master, this.#options.log)
    return this.#worker
  }

  #write(config: RouterConfig): void {
    const input = this.#findInput()
    if (input === undefined) return
    const servers = this.#addWaiting(this.#planServers(config.plan, input), config.plan, input)
    this.#files.write(formatFiles(config, servers))
    this.#written = config
  }

  #planServers(plan: RoutePlan, input: RouterInput): ServerPlan {
    const settings = { ...input.table.settings, ...this.#leaving(input) }
    const key = [plan, input, settings.isLeaving]
    if (this.#planned?.key.every((each, at) => each === key[at])) return this.#planned.servers
    this.#tasks = groupTasks(input.endpoints, this.#tasks)
    const servers = planServers(plan, { ...input.table, settings }, this.#tasks)
    this.#planned = { key, servers }
    return servers
  }

  #planTasks(worker: CurrentWorker | undefined, plan: RoutePlan, input: RouterInput): ServerPlan {
    return this.#addWaiting(this.#planServers(plan, input), worker?.servedPlan, input)
  }

  /** Adds the requests that must wait in a worker with the `served` routes. */
  #addWaiting(servers: ServerPlan, served: RoutePlan | undefined, input: RouterInput): ServerPlan {
    const keys = listWaiting(served, this.#plans.plan(input.table).plan)
    const waiting = keys.map((key) => [key, WAITS] as const)
    return { ...servers, values: new Map([...servers.values, ...waiting]) }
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

  #report(): void {
    const [first = newError(''), ...others] = [...this.#faults, ...this.#approvals.faults]
    const error = toLine(first.error) + (others.length === 0 ? '' : ` (and ${others.length} more)`)
    const codes = keepReasons(first, [
      'refused-configuration',
      'refused-route',
      'refused-certificate',
    ])
    const status = {
      ...newError(error, codes, toLine(first.reason?.detail ?? '')),
      holdsFloating: this.#floating.status.isHeld,
      lacksVrrp: this.#floating.status.lacksVrrp,
      floatingError: toLine(this.#floating.status.error),
      approvedHosts: this.#approvals.hosts,
    }
    if (isEqual(status, this.#status)) return
    if (error !== '' && error !== this.error)
      this.#options.log.warn({ error }, 'the router does not serve all routes')
    this.#status = status
    this.#options.onChange()
  }
}

/** Returns the memory of a process without its programs and libraries, or 0 if it has ended. */
function readOwnBytes(pid: number): number {
  return 1_024 * Number(/^RssAnon:\s+(\d+) kB/m.exec(readText(`/proc/${pid}/status`))?.[1] ?? 0)
}

/** The managers refuse a description with a long text or with control characters. */
function toLine(text: string): string {
  return text.replace(/\p{Cc}+/gu, ' ').slice(0, ERROR_LENGTH_MAX)
}
