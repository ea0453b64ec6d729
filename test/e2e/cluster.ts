/**
 * Starts clusters for end-to-end tests. The hosts are simulated as in the quickstart, but use their
 * own directory and network, so tests can run alongside a quickstart cluster. The methods call the
 * HTTP API with Docker's types and wait for conditions. Other helpers inspect containers, metrics
 * and network links without using the API.
 */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { callApi } from '../../deploy/quickstart/api.ts'
import {
  cutPower,
  type Host,
  mustTsswarm,
  newState,
  type QuickstartLocation,
  removeAll,
  type Size,
  type State,
  startDaemon,
  waitFor,
} from '../../deploy/quickstart/cluster.ts'
import { setLink } from '../../deploy/quickstart/hosts.ts'
import { isAlive, kill } from '../../deploy/quickstart/processes.ts'
import { namespaceName, segmentName } from '../../engine/network/names.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'

export const IMAGE = 'hello:1'
const CONVERGE_MS = 60_000
const LOG_END_CHARACTERS = 1_500
const ATTEMPTS_MAX = 10

/** These Compose settings under `deploy` shorten the watch of a change and of its rollback. */
export const BRIEF_WATCH: Json = {
  update_config: { monitor: '1s' },
  rollback_config: { monitor: '1s' },
}

type Json = Readonly<Record<string, unknown>>

/** The properties of a task that the tests check. */
export type TaskView = {
  readonly id: string
  readonly slot: number
  readonly nodeId: string
  readonly state: string
  readonly desired: string
  readonly containerId: string
  readonly pid: number
  readonly error: string
}

export type NodeView = {
  readonly id: string
  readonly hostname: string
  readonly state: string
  readonly role: string
  readonly availability: string
  readonly isLeader: boolean
  readonly isReachable: boolean
}

export class Cluster {
  readonly state: State

  constructor(state: State) {
    this.state = state
  }

  /** Returns a host by its number, starting at 1. */
  host(number: number): Host {
    const host = this.state.hosts[number - 1]
    if (host === undefined) throw new Error(`there is no host ${number}`)
    return host
  }

  get hosts(): readonly Host[] {
    return this.state.hosts
  }

  close(): void {
    removeAll(this.state.place)
  }

  // The following methods start and stop daemons, and simulate network and power failures.

  /**
   * Starts the daemon on the host. To run another version of tsswarm, pass the path of its launcher
   * as `program`.
   */
  start(host: Host, program?: string): Promise<void> {
    return startDaemon(this.state, host, program)
  }

  /** Sends the signal and waits for the daemon to exit. */
  async end(host: Host, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const { pid } = host
    kill(pid, signal)
    await waitFor(`the daemon of ${host.name} to end`, CONVERGE_MS, async () =>
      isGone(pid) ? true : undefined,
    )
    host.pid = 0
  }

  cutPower(host: Host): void {
    cutPower(this.state, host)
  }

  setLink(host: Host, isUp: boolean): void {
    setLink(this.state.place.net, host.name, isUp)
  }

  // The following methods use the HTTP API.

  /**
   * Sends an API request and returns the response body. Throws the daemon's error if the request is
   * refused.
   */
  async call(
    host: Host,
    method: 'GET' | 'POST' | 'DELETE',
    path: string,
    body?: unknown,
  ): Promise<unknown> {
    const answer = await callApi({ socket: host.socket, method, path, body })
    if (answer.status < 400) return answer.body
    throw new Error(`${method} ${path} on ${host.name}: ${answer.status} ${messageOf(answer.body)}`)
  }

  /** Retries the API call until it succeeds, for up to `CONVERGE_MS`. */
  insist(
    host: Host,
    method: 'GET' | 'POST' | 'DELETE',
    path: string,
    body?: unknown,
  ): Promise<unknown> {
    return waitFor(`${method} ${path}`, CONVERGE_MS, async () => {
      const answer = await callApi({ socket: host.socket, method, path, body }).catch(
        () => undefined,
      )
      return answer !== undefined && answer.status < 400 ? { body: answer.body } : undefined
    }).then(({ body: found }) => found)
  }

  async createService(host: Host, spec: ServiceOptions): Promise<void> {
    await this.call(host, 'POST', '/services/create', serviceSpec(spec))
  }

  /** Changes the service's spec. `change` receives the current spec and returns the new one. */
  updateService(host: Host, name: string, change: (spec: Json) => Json): Promise<void> {
    return inSequence(async () => {
      const service = asJson(await this.call(host, 'GET', `/services/${name}`))
      const version = asJson(service['Version'])['Index']
      const path = `/services/${name}/update?version=${String(version)}`
      await this.call(host, 'POST', path, change(asJson(service['Spec'])))
    })
  }

  /** Returns the verdict on each revision of a service or a stack, newest first. */
  async listVerdicts(
    host: Host,
    kind: 'services' | 'stacks',
    name: string,
  ): Promise<readonly Json[]> {
    const history = asList(await this.call(host, 'GET', `/tsswarm/v1/${kind}/${name}/history`))
    return history
      .toSorted((a, b) => Number(b['Revision']) - Number(a['Revision']))
      .map((revision) => asJson(revision['Verification']))
  }

  scale(host: Host, name: string, replicas: number): Promise<void> {
    return this.updateService(host, name, (spec) => ({
      ...spec,
      Mode: { Replicated: { Replicas: replicas } },
    }))
  }

  async updateNode(host: Host, id: string, change: Json): Promise<void> {
    await inSequence(async () => {
      const node = asJson(await this.call(host, 'GET', `/nodes/${id}`))
      const version = asJson(node['Version'])['Index']
      const path = `/nodes/${id}/update?version=${String(version)}`
      await this.call(host, 'POST', path, { ...asJson(node['Spec']), ...change })
    })
  }

  updateSwarm(host: Host, change: (spec: Json) => Json, query?: string): Promise<void> {
    return updateSwarm((...request) => this.call(host, ...request), change, query)
  }

  async listNodes(host: Host): Promise<readonly NodeView[]> {
    const nodes = await this.call(host, 'GET', '/nodes')
    return asList(nodes).map((node) => {
      const [spec, manager] = [asJson(node['Spec']), asJson(node['ManagerStatus'])]
      return {
        id: String(node['ID']),
        hostname: String(asJson(node['Description'])['Hostname'] ?? ''),
        state: String(asJson(node['Status'])['State'] ?? ''),
        role: String(spec['Role']),
        availability: String(spec['Availability']),
        isLeader: manager['Leader'] === true,
        isReachable: manager['Reachability'] === 'reachable',
      }
    })
  }

  async nodeOf(asked: Host, host: Host): Promise<NodeView> {
    const node = (await this.listNodes(asked)).find(({ hostname }) => hostname === host.name)
    if (node === undefined) throw new Error(`${asked.name} knows no node ${host.name}`)
    return node
  }

  async listTasks(host: Host, service: string): Promise<readonly TaskView[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: [service] }))
    const tasks = await this.call(host, 'GET', `/tasks?filters=${filters}`)
    return asList(tasks).map((task) => {
      const status = asJson(task['Status'])
      const container = asJson(status['ContainerStatus'])
      return {
        id: String(task['ID']),
        slot: Number(task['Slot'] ?? 0),
        nodeId: String(task['NodeID'] ?? ''),
        state: String(status['State']),
        desired: String(task['DesiredState']),
        containerId: String(container['ContainerID'] ?? ''),
        pid: Number(container['PID'] ?? 0),
        error: String(status['Err'] ?? ''),
      }
    })
  }

  /**
   * Waits until exactly `count` of the service's tasks have both the observed and the desired state
   * `running`.
   */
  untilRunning(host: Host, service: string, count: number): Promise<readonly TaskView[]> {
    return waitFor(`${count} running tasks of ${service}`, CONVERGE_MS, async () => {
      const tasks = await this.listTasks(host, service).catch(() => [])
      const wanted = tasks.filter((task) => task.desired === 'running')
      const running = wanted.filter((task) => task.state === 'running')
      return running.length === count && wanted.length === count
        ? running.toSorted((a, b) => a.slot - b.slot)
        : undefined
    })
  }

  /**
   * Waits until `count` of the service's tasks run on other nodes than the lost one. The managers
   * still want the lost node's tasks for 45 s, in case it returns, so `untilRunning` takes that long.
   */
  untilRunningElsewhere(
    host: Host,
    service: string,
    count: number,
    lostNodeId: string,
  ): Promise<readonly TaskView[]> {
    return waitFor(`${count} running tasks of ${service} elsewhere`, CONVERGE_MS, async () => {
      const running = (await this.listTasks(host, service).catch(() => [])).filter(
        ({ desired, state, nodeId }) =>
          desired === 'running' && state === 'running' && nodeId !== lostNodeId,
      )
      return running.length === count ? running : undefined
    })
  }

  untilReady(host: Host, count: number): Promise<readonly NodeView[]> {
    return this.untilNodes(host, `${count} ready nodes`, (nodes) => {
      const ready = nodes.filter((node) => node.state === 'ready')
      return ready.length === count
    })
  }

  untilNodes(
    host: Host,
    what: string,
    holds: (nodes: readonly NodeView[]) => boolean,
  ): Promise<readonly NodeView[]> {
    return waitFor(what, CONVERGE_MS, async () => {
      const nodes = await this.listNodes(host).catch(() => [])
      return holds(nodes) ? nodes : undefined
    })
  }

  /** Returns the leader's host. It asks each host in turn, because some of them may be down. */
  async leader(): Promise<Host> {
    return waitFor('a leader', CONVERGE_MS, async () => {
      for (const host of this.hosts) {
        const nodes = await this.listNodes(host).catch(() => [])
        const name = nodes.find((node) => node.isLeader)?.hostname
        const found = this.hosts.find((candidate) => candidate.name === name && candidate.pid !== 0)
        if (found !== undefined) return found
      }
      return undefined
    })
  }

  // The following methods observe hosts without the API.

  /**
   * Returns the host's running containers and their process ids, as listed by containerd's `ctr`
   * tool.
   */
  async listContainers(host: Host): Promise<ReadonlyMap<string, number>> {
    const { containerdSocket } = openHostPaths(host.stateDirectory)
    const args = ['--address', containerdSocket, '--namespace', 'tsswarm', 'tasks', 'list']
    const { stdout } = await promisify(execFile)('ctr', args)
    const rows = [...stdout.matchAll(/^(\S+)\s+(\d+)\s+RUNNING/gm)]
    return new Map(rows.map(([, id = '', pid]) => [id, Number(pid)]))
  }

  async listAllContainers(
    hosts: readonly Host[] = this.hosts,
  ): Promise<ReadonlyMap<string, number>> {
    const lists = await Promise.all(hosts.map((host) => this.listContainers(host)))
    return new Map(lists.flatMap((list) => [...list]))
  }

  async metric(host: Host, name: string): Promise<number> {
    const response = await fetch(`http://${host.metrics}/metrics`)
    const found = new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)$`, 'm').exec(await response.text())
    if (found === null) throw new Error(`${host.name} has no metric ${name}`)
    return Number(found[1])
  }

  /**
   * Returns the address of the manager that the host's agent is connected to, according to the
   * daemon's log.
   */
  managerOf(host: Host): string {
    const log = this.readLog(host)
    const started = log.split('\n').findLast((line) => line.includes('"session started"'))
    const manager: unknown = started === undefined ? '' : asJson(JSON.parse(started))['manager']
    return String(manager)
  }

  /** Returns the log of the host's daemon. */
  readLog(host: Host): string {
    return readFileSync(join(this.state.place.folder, `${host.name}.log`), 'utf8')
  }

  /** Waits until the daemon's log contains the text after its first `skipped` characters. */
  async untilLogged(host: Host, text: string, skipped = 0): Promise<void> {
    await waitFor(`${host.name} to log "${text}"`, CONVERGE_MS, async () =>
      this.readLog(host).includes(text, skipped) ? true : undefined,
    )
  }

  async readLogs(host: Host, service: string): Promise<readonly string[]> {
    const text = await mustTsswarm(host, 'service', 'logs', '--raw', service)
    return text.split('\n').filter((line) => line !== '')
  }
}

export type ServiceOptions = {
  readonly name: string
  readonly replicas?: number
  readonly command?: readonly string[]
  readonly env?: readonly string[]
  readonly constraints?: readonly string[]
  readonly networks?: readonly string[]
  readonly stopGraceMs?: number
}

/**
 * Returns a service spec in Docker's format. By default, its tasks just sleep, and exit immediately
 * on SIGTERM.
 */
export function serviceSpec(options: ServiceOptions): Json {
  const { name, replicas = 1, command, env = [], constraints = [], networks = [] } = options
  const sleep = 'trap "exit 0" TERM; while :; do sleep 1000 & wait; done'
  return {
    Name: name,
    TaskTemplate: {
      ContainerSpec: {
        Image: IMAGE,
        Command: command ?? ['sh', '-c', sleep],
        Env: env,
        StopGracePeriod: (options.stopGraceMs ?? 1_000) * 1_000_000,
      },
      RestartPolicy: { Condition: 'any', Delay: 0 },
      Placement: { Constraints: constraints },
      Networks: networks.map((name) => ({ Target: name })),
    },
    Mode: { Replicated: { Replicas: replicas } },
  }
}

export type ClusterOptions = Size & {
  readonly strangers?: number
  /**
   * The path of the `tsswarm` executable for all hosts, for example the released one. Defaults
   * to the one in this source tree.
   */
  readonly program?: string
  /**
   * The task runtime. Tests that do not need containers use `process`, because plain processes
   * start much faster.
   */
  readonly runtime?: 'containerd' | 'process'
  readonly flags?: readonly string[]
  /**
   * Keeps the mirrors and checkpoints that a new swarm gives its volumes. They are slow, so other
   * clusters turn them off.
   */
  readonly isProduction?: boolean
  /** Called for each host before its daemon starts. */
  readonly prepare?: (host: Host) => Promise<void>
}

/**
 * Starts a cluster. `number` determines the cluster's directory and IP addresses. Each test file
 * uses a different value, so that files can run concurrently.
 *
 * `strangers` says how many hosts run a daemon without joining the cluster. These hosts come last
 * in the host list.
 */
export async function openCluster(
  number: number,
  {
    strangers = 0,
    runtime = 'containerd',
    isProduction = false,
    program,
    flags = [],
    prepare,
    ...size
  }: ClusterOptions,
): Promise<Cluster> {
  const place: QuickstartLocation = {
    folder: `/var/tmp/tsswarm-cluster-${number}`,
    net: { prefix: `tse${number}`, number: 80 + 2 * number },
  }
  // If an earlier run was killed, its hosts may still exist.
  removeAll(place)
  try {
    const state = newState(place, size)
    if (runtime === 'process')
      state.hosts.splice(0, Infinity, ...state.hosts.map(withoutContainers))
    const hosts = state.hosts.map((host) => ({ ...host, flags: [...host.flags, ...flags] }))
    const cluster = new Cluster({ ...state, hosts })
    for (const host of cluster.hosts) await prepare?.(host)
    await Promise.all(cluster.hosts.map((host) => cluster.start(host, program)))
    const members = cluster.hosts.slice(0, size.hosts - strangers)
    await form(cluster, members, size.managers)
    if (!isProduction && members.length > 0)
      await cluster.insist(cluster.host(1), 'DELETE', '/tsswarm/v1/production')
    return cluster
  } catch (error) {
    // If cluster setup fails, any daemons that did start are stopped, so that they do not interfere
    // with other test files.
    const logs = readLogEnds(place.folder)
    removeAll(place)
    throw new Error(`the cluster cannot be opened: ${String(error)}\n${logs}`, { cause: error })
  }
}

/** Waits for clusters that start at the same time. If one of them fails, closes the others. */
export async function untilAllOpen<const T extends readonly Promise<Cluster>[]>(
  openings: T,
): Promise<{ readonly [K in keyof T]: Awaited<T[K]> }> {
  const results = await Promise.allSettled<readonly Promise<Cluster>[]>(openings)
  if (results.some(({ status }) => status === 'rejected'))
    for (const result of results) if (result.status === 'fulfilled') result.value.close()
  return Promise.all(openings)
}

/** Returns the last lines of each daemon's log. */
function readLogEnds(folder: string): string {
  const names = existsSync(folder) ? readdirSync(folder) : []
  return names
    .filter((name) => name.endsWith('.log'))
    .map(
      (name) => `${name}: ${readFileSync(join(folder, name), 'utf8').slice(-LOG_END_CHARACTERS)}`,
    )
    .join('\n')
}

function withoutContainers(host: Host): Host {
  const flags = host.flags.flatMap((flag, at, all) => {
    if (flag === '--images' || all[at - 1] === '--images') return []
    return [all[at - 1] === '--runtime' ? 'process' : flag]
  })
  return { ...host, flags }
}

async function form(cluster: Cluster, members: readonly Host[], managers: number): Promise<void> {
  const [first, ...others] = members
  if (first === undefined) return
  await cluster.call(first, 'POST', '/swarm/init', { ListenAddr: '0.0.0.0:2377' })
  const tokens = await joinTokens(cluster, first)
  for (const [at, host] of others.entries())
    await cluster.call(host, 'POST', '/swarm/join', {
      RemoteAddrs: [`${first.address}:2377`],
      JoinToken: at + 1 < managers ? tokens.manager : tokens.worker,
    })
  await cluster.untilReady(first, members.length)
  await cluster.untilNodes(
    first,
    'managers that vote',
    (nodes) => nodes.filter((node) => node.isReachable).length === managers,
  )
}

/**
 * Runs a read-modify-write `update`, and retries it after a version conflict. Conflicts occur even
 * with a single client, because the managers also update services, nodes and the swarm.
 */
export async function inSequence(update: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await update()
    } catch (error) {
      const isLate = String(error).includes('update out of sequence')
      if (!isLate || attempt === ATTEMPTS_MAX) throw error
    }
  }
}

/** Updates the swarm's settings. `query` holds extra query parameters. */
export function updateSwarm(
  call: (method: 'GET' | 'POST', path: string, body?: unknown) => Promise<unknown>,
  change: (spec: Json) => Json,
  query: string = '',
): Promise<void> {
  return inSequence(async () => {
    const swarm = asJson(await call('GET', '/swarm'))
    const version = String(asJson(swarm['Version'])['Index'])
    await call('POST', `/swarm/update?version=${version}${query}`, change(asJson(swarm['Spec'])))
  })
}

export async function joinTokens(
  cluster: Cluster,
  host: Host,
): Promise<{ readonly manager: string; readonly worker: string }> {
  const tokens = asJson(asJson(await cluster.call(host, 'GET', '/swarm'))['JoinTokens'])
  return { manager: String(tokens['Manager']), worker: String(tokens['Worker']) }
}

/** A client that creates configs continuously and records the names of the acknowledged ones. */
export class Writer {
  readonly acknowledged: string[] = []
  #isStopped = false
  #done: Promise<void>

  /**
   * Starts a client that sends its requests to the first host, and moves on to the next host after
   * each failure.
   */
  constructor(hosts: readonly Host[], label: string) {
    this.#done = this.#run(hosts, label)
  }

  async stop(): Promise<readonly string[]> {
    this.#isStopped = true
    await this.#done
    return this.acknowledged
  }

  async #run(hosts: readonly Host[], label: string): Promise<void> {
    for (let count = 0, at = 0; !this.#isStopped; count++) {
      const name = `${label}-${count}`
      const socket = hosts[at % hosts.length]?.socket ?? ''
      const body = { Name: name, Data: Buffer.from(name).toString('base64') }
      const answer = await callApi({
        socket,
        method: 'POST',
        path: '/configs/create',
        body,
        timeoutMs: 30_000,
      }).catch(() => undefined)
      if (answer?.status === 201) this.acknowledged.push(name)
      else at++
    }
  }
}

/** Returns the host and network namespace of each of a service's running tasks, ordered by slot. */
export async function placesOf(
  cluster: Cluster,
  asked: Host,
  service: string,
): Promise<readonly { readonly host: Host; readonly namespace: string }[]> {
  const nodes = await cluster.listNodes(asked)
  const tasks = (await cluster.listTasks(asked, service)).filter(({ state }) => state === 'running')
  return tasks
    .toSorted((a, b) => a.slot - b.slot)
    .map((task) => {
      const name = nodes.find(({ id }) => id === task.nodeId)?.hostname
      const host = cluster.hosts.find((each) => each.name === name)
      if (host === undefined) throw new Error(`task ${task.id} is on no host`)
      return { host, namespace: namespaceName(openHostPaths(host.stateDirectory).hash, task.id) }
    })
}

/**
 * Returns the name of the Linux network namespace that the host uses for this swarm network. The
 * namespace exists only while a task on the host uses the network.
 */
export async function segmentOf(cluster: Cluster, host: Host, network: string): Promise<string> {
  const id = String(
    asJson(await cluster.call(await cluster.leader(), 'GET', `/networks/${network}`))['Id'],
  )
  return segmentName(openHostPaths(host.stateDirectory).hash, id)
}

export async function listConfigs(cluster: Cluster, host: Host): Promise<ReadonlySet<string>> {
  const configs = asList(await cluster.call(host, 'GET', '/configs'))
  return new Set(configs.map((config) => String(asJson(config['Spec'])['Name'])))
}

export function asJson(value: unknown): Json {
  return typeof value === 'object' && value !== null ? { ...value } : {}
}

export function asList(value: unknown): readonly Json[] {
  return Array.isArray(value) ? value.map(asJson) : []
}

export function messageOf(body: unknown): string {
  return String(asJson(body)['message'] ?? body)
}

export function isGone(pid: number): boolean {
  return !isAlive(pid)
}
