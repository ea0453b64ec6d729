/**
 * Runs managers as plain processes on one machine, without containers, for disk, version and
 * election tests. Each manager has its own loopback address and log file, and can run a different
 * version of tsswarm.
 */
import { spawn } from 'node:child_process'
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type ApiResponse, callApi } from '../../deploy/quickstart/api.ts'
import { TSSWARM, waitFor } from '../../deploy/quickstart/cluster.ts'
import { isAlive, kill, killAll, removeFolder } from '../../deploy/quickstart/processes.ts'
import { asJson, asList, messageOf } from './cluster.ts'

const START_MS = 60_000
const CONVERGE_MS = 90_000
const CONTROL_PORT = 2377

type Json = Readonly<Record<string, unknown>>

export type ProcessHost = {
  readonly name: string
  readonly address: string
  readonly socket: string
  readonly stateDirectory: string
  readonly logFile: string
  program: string
  pid: number
  /** The daemon's last exit code; undefined while it is running. */
  exitCode: number | undefined
}

export type ManagerView = {
  readonly nodeId: string
  /** The node's manager address; empty for a worker. */
  readonly address: string
  readonly role: string
  readonly state: string
  readonly isManager: boolean
  readonly isLeader: boolean
  readonly isReachable: boolean
}

export class ProcessCluster {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'tsswarm-e2e-'))
  readonly hosts: readonly ProcessHost[]
  readonly #environment: Readonly<Record<string, string>>

  /**
   * Prepares `count` hosts with the addresses 127.NET.0.1, 127.NET.0.2 and so on. Each test file
   * uses a different value for `net`.
   */
  constructor(
    net: number,
    count: number,
    program: string = TSSWARM,
    environment: Readonly<Record<string, string>> = {},
  ) {
    this.#environment = environment
    this.hosts = Array.from({ length: count }, (_, at) => {
      const name = `m${at + 1}`
      const stateDirectory = join(this.folder, name)
      mkdirSync(stateDirectory, { mode: 0o700 })
      return {
        name,
        address: `127.${net}.0.${at + 1}`,
        socket: join(this.folder, `${name}.sock`),
        stateDirectory,
        logFile: join(this.folder, `${name}.log`),
        program,
        pid: 0,
        exitCode: undefined,
      }
    })
  }

  host(number: number): ProcessHost {
    const host = this.hosts[number - 1]
    if (host === undefined) throw new Error(`there is no host ${number}`)
    return host
  }

  /** Starts all daemons and joins them into a cluster of voting managers, with production off. */
  async form(): Promise<void> {
    await Promise.all(this.hosts.map((host) => this.start(host)))
    const [first, ...others] = this.hosts
    if (first === undefined) return
    await this.call(first, 'POST', '/swarm/init', { ListenAddr: '0.0.0.0:2377' })
    for (const host of others) await this.join(host, first, 'Manager')
    await this.untilManagers(first, this.hosts.length)
    await this.call(first, 'DELETE', '/tsswarm/v1/production')
  }

  async join(host: ProcessHost, through: ProcessHost, role: 'Manager' | 'Worker'): Promise<void> {
    const swarm = asJson(await this.call(through, 'GET', '/swarm'))
    await this.call(host, 'POST', '/swarm/join', {
      RemoteAddrs: [`${through.address}:${CONTROL_PORT}`],
      JoinToken: asJson(swarm['JoinTokens'])[role],
    })
  }

  /**
   * Starts a daemon and waits until its API responds. If the daemon exits instead, throws an error
   * with the tail of its log.
   */
  async start(host: ProcessHost, ...flags: readonly string[]): Promise<void> {
    this.spawn(host, ...flags)
    await waitFor(`the daemon of ${host.name}, see ${host.logFile}`, START_MS, async () => {
      if (!isAlive(host.pid))
        throw new Error(`${host.name} ended: ${this.readLog(host).slice(-600)}`)
      const answer = await callApi({ socket: host.socket, path: '/info' }).catch(() => undefined)
      const state = asJson(asJson(answer?.body)['Swarm'])['LocalNodeState']
      return answer?.status === 200 && state !== 'pending' ? true : undefined
    })
  }

  /** Starts a daemon that should refuse to run. Returns its exit code and its output. */
  async startRefused(
    host: ProcessHost,
    ...flags: readonly string[]
  ): Promise<{ readonly exitCode: number; readonly said: string }> {
    const before = this.readLog(host).length
    this.spawn(host, ...flags)
    const exitCode = await this.untilEnded(host)
    return { exitCode, said: this.readLog(host).slice(before) }
  }

  untilEnded(host: ProcessHost): Promise<number> {
    return waitFor(`${host.name} to end`, CONVERGE_MS, async () => host.exitCode)
  }

  spawn(host: ProcessHost, ...flags: readonly string[]): void {
    const output = openSync(host.logFile, 'a', 0o600)
    const child = spawn(
      host.program,
      [
        'daemon',
        ...['--state-dir', host.stateDirectory, '--api', `unix://${host.socket}`],
        ...['--listen', `${host.address}:${CONTROL_PORT}`, '--runtime', 'process'],
        ...['--raft-listen', `${host.address}:7946`],
        ...['--advertise-addr', `${host.address}:${CONTROL_PORT}`, ...flags],
      ],
      {
        detached: true,
        stdio: ['ignore', output, output],
        env: { ...process.env, ...this.#environment },
      },
    )
    closeSync(output)
    host.pid = child.pid ?? 0
    host.exitCode = undefined
    child.once('exit', (code) => {
      host.exitCode = code ?? -1
    })
    child.unref()
  }

  async end(host: ProcessHost, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    kill(host.pid, signal)
    await this.untilEnded(host)
    host.pid = 0
  }

  readLog(host: ProcessHost): string {
    return readFileSync(host.logFile, 'utf8')
  }

  close(): void {
    killAll([this.folder])
    removeFolder(this.folder)
  }

  // The following methods use the HTTP API.

  ask(
    host: ProcessHost,
    method: 'GET' | 'POST' | 'DELETE',
    path: string,
    body?: unknown,
  ): Promise<ApiResponse> {
    return callApi({ socket: host.socket, method, path, body, timeoutMs: CONVERGE_MS })
  }

  /**
   * Sends an API request and returns the response body. Throws the daemon's error if the request is
   * refused.
   */
  async call(
    host: ProcessHost,
    method: 'GET' | 'POST' | 'DELETE',
    path: string,
    body?: unknown,
  ): Promise<unknown> {
    const answer = await this.ask(host, method, path, body)
    if (answer.status < 400) return answer.body
    throw new Error(`${method} ${path} on ${host.name}: ${answer.status} ${messageOf(answer.body)}`)
  }

  async createConfig(host: ProcessHost, name: string): Promise<void> {
    const body = { Name: name, Data: Buffer.from(name).toString('base64') }
    await this.call(host, 'POST', '/configs/create', body)
  }

  /**
   * Returns the names of all configs that the host's API lists. With `stale`, the host answers from
   * its local state, which may be out of date.
   */
  async listConfigs(
    host: ProcessHost,
    consistency: 'linearizable' | 'stale' = 'linearizable',
  ): Promise<readonly string[]> {
    const configs = asList(await this.call(host, 'GET', `/configs?consistency=${consistency}`))
    return configs.map((config) => String(asJson(config['Spec'])['Name'])).sort()
  }

  async info(host: ProcessHost): Promise<Json> {
    return asJson(asJson(await this.call(host, 'GET', '/info'))['Swarm'])
  }

  untilInfo(host: ProcessHost, what: string, holds: (info: Json) => boolean): Promise<Json> {
    return waitFor(`${host.name} ${what}`, CONVERGE_MS, async () => {
      const info = await this.info(host)
      return holds(info) ? info : undefined
    })
  }

  async listNodes(host: ProcessHost): Promise<readonly ManagerView[]> {
    const nodes = asList(await this.call(host, 'GET', '/nodes'))
    return nodes.map((node) => {
      const manager = asJson(node['ManagerStatus'])
      return {
        nodeId: String(node['ID']),
        address: String(manager['Addr'] ?? '').replace(/:\d+$/, ''),
        role: String(asJson(node['Spec'])['Role']),
        state: String(asJson(node['Status'])['State'] ?? ''),
        isManager: node['ManagerStatus'] !== undefined,
        isLeader: manager['Leader'] === true,
        isReachable: manager['Reachability'] === 'reachable',
      }
    })
  }

  untilNodes(
    host: ProcessHost,
    what: string,
    holds: (nodes: readonly ManagerView[]) => boolean,
  ): Promise<readonly ManagerView[]> {
    return waitFor(what, CONVERGE_MS, async () => {
      const nodes = await this.listNodes(host).catch(() => [])
      return holds(nodes) ? nodes : undefined
    })
  }

  /**
   * Waits until the host reports `count` ready managers, including a leader, and each of those
   * reports the same. A manager knows only its own connections, so the leader can still miss a
   * restarted manager that already reaches all others.
   */
  async untilManagers(host: ProcessHost, count: number): Promise<void> {
    const isReady = (node: ManagerView): boolean => node.isReachable && node.state === 'ready'
    const untilSeenBy = (asked: ProcessHost): Promise<readonly ManagerView[]> =>
      this.untilNodes(asked, `${count} managers on ${asked.name}`, (nodes) => {
        const managers = nodes.filter(isReady)
        return managers.length === count && managers.some((node) => node.isLeader)
      })
    const addresses = (await untilSeenBy(host)).filter(isReady).map(({ address }) => address)
    for (const other of this.hosts) if (addresses.includes(other.address)) await untilSeenBy(other)
  }

  async leader(asked: ProcessHost = this.host(1)): Promise<ProcessHost> {
    const nodes = await this.untilNodes(asked, 'a leader', (found) =>
      found.some((node) => node.isLeader),
    )
    const address = nodes.find((node) => node.isLeader)?.address
    const host = this.hosts.find((candidate) => candidate.address === address)
    if (host === undefined) throw new Error(`no host has the address ${address}`)
    return host
  }
}
