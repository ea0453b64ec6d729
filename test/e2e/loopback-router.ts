/**
 * A router without a cluster: a keeper, the real HAProxy on free ports of this host, and servers in
 * this process that stand in for tasks.
 */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import http, { type IncomingHttpHeaders } from 'node:http'
import https from 'node:https'
import { connect, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { newConfig } from '../../engine/router/config.ts'
import { planRoutes } from '../../engine/router/route-plan.ts'
import { silentLog } from '../../lib/log.ts'
import { findListener } from '../../node/host/port-users.ts'
import { MasterSocket } from '../../node/host/router/master-socket.ts'
import { Router } from '../../node/host/router/router.ts'
import { newApiSigner } from '../../node/io/signer.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { type HostPaths, openHostPaths } from '../../node/keeper/host-paths.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { RouterCertificate } from '../../proto/gen/routes.ts'
import { endpoint, type RouteWorld, routeTable } from '../route-world.ts'
import { findFreePorts } from './s3-server.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const authority = newApiSigner().createCa(Date.now())

export type Answer = {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: string
}

/** What a task has received. It sends this back as JSON. */
export type Seen = {
  readonly task: string
  readonly url: string
  readonly headers: IncomingHttpHeaders
  readonly bytes: number
}

export type Asked = https.RequestOptions & { readonly body?: string | readonly string[] }

export async function newCertificate(...hosts: readonly string[]): Promise<RouterCertificate> {
  const id = hosts.join()
  const { certificatePem: chainPem, keyPem } = await newApiSigner().issue(
    { usage: 'server', commonName: id, hosts, nowMs: Date.now(), notAfterMs: undefined },
    await authority,
  )
  return { id, hosts, chainPem, keyPem, renewMs: 0 }
}

export class LoopbackRouter {
  readonly paths: HostPaths
  readonly keeper: KeeperClient
  readonly master: MasterSocket
  readonly httpPort: number
  readonly httpsPort: number
  router: Router
  onApiClient: (client: Socket) => void = (client) => client.destroy()
  readonly #folder = mkdtempSync('/var/tmp/tsswarm-e2e-')
  readonly #servers = new Map<string, { readonly server: Server; readonly sockets: Set<Socket> }>()
  #table = routeTable({ services: {} })

  static async open(): Promise<LoopbackRouter> {
    const [httpPort = 0, httpsPort = 0] = await findFreePorts(2)
    return new LoopbackRouter(httpPort, httpsPort)
  }

  private constructor(httpPort: number, httpsPort: number) {
    this.httpPort = httpPort
    this.httpsPort = httpsPort
    this.paths = openHostPaths(join(this.#folder, 'state'))
    this.keeper = new KeeperClient({ paths: this.paths, log: silentLog })
    this.master = new MasterSocket(this.paths.routerDirectory)
    this.router = this.#newRouter([])
  }

  /** Replaces the router by one that knows nothing, as a restart of the daemon does. */
  async restartDaemon(): Promise<void> {
    this.router = this.#newRouter(await this.keeper.listRouterPorts())
  }

  /** Gives the router these routes, and does not wait for a reload that is not due yet. */
  async setRoutes(world: RouteWorld, endpoints: readonly Endpoint[]): Promise<void> {
    const { httpPort, httpsPort } = this
    this.#table = routeTable({ ...world, settings: { httpPort, httpsPort, ...world.settings } })
    await this.setTasks(endpoints)
    await this.router.settle()
  }

  /** Gives the router these routes with a port that is in use, so that it cannot reload for them. */
  async setRoutesWithoutReload(world: RouteWorld, endpoints: readonly Endpoint[]): Promise<void> {
    const httpPort = endpoints[0]?.exposedPort ?? 0
    await this.setRoutes({ ...world, settings: { ...world.settings, httpPort } }, endpoints)
  }

  setTasks(endpoints: readonly Endpoint[]): Promise<void> {
    return this.router.set({ nodeId: 'n1', table: this.#table, endpoints, namespace: '' })
  }

  /** Gives the router these routes, and waits until a worker serves them. */
  async serve(world: RouteWorld, endpoints: readonly Endpoint[]): Promise<void> {
    await this.setRoutes(world, endpoints)
    const { version } = newConfig(planRoutes(this.#table), this.paths.hash)
    await waitFor('the new routes', WAIT_MS, async () => {
      if (/refuses the configuration|has ended/.test(this.router.error))
        throw new Error(this.router.error)
      return this.router.servedVersion === version || undefined
    })
    await this.router.settle()
  }

  /** Starts a task. By default, it answers with what it has received. */
  async startTask(id: string, server: Server = http.createServer(echo(id))): Promise<Endpoint> {
    const sockets = new Set<Socket>()
    this.#servers.set(id, { server, sockets })
    server.on('connection', (socket: Socket) => sockets.add(socket.on('error', () => undefined)))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = server.address()
    return endpoint(id, { exposedPort: typeof address === 'object' ? (address?.port ?? 0) : 0 })
  }

  stopTask(id: string): void {
    const { server, sockets = [] } = this.#servers.get(id) ?? {}
    server?.close()
    for (const socket of sockets) socket.destroy()
    this.#servers.delete(id)
  }

  stopTasks(): void {
    for (const id of this.#servers.keys()) this.stopTask(id)
  }

  /** Sends a request. The path is sent as it is written, and a list as the body is sent in chunks. */
  ask(url: string, { body = '', headers, ...options }: Asked = {}): Promise<Answer> {
    const [, scheme, host = '', path] = /^(https?):\/\/([^/]+)(.*)$/.exec(url) ?? []
    return new Promise((resolve, reject) => {
      const request = (scheme === 'https' ? https : http).request(
        {
          host: '127.0.0.1',
          port: scheme === 'https' ? this.httpsPort : this.httpPort,
          path: path || '/',
          servername: host,
          rejectUnauthorized: false,
          agent: false,
          headers: { host, ...headers },
          ...options,
        },
        (response) => {
          const { statusCode: status = 0, headers } = response
          text(response).then((body) => resolve({ status, headers, body }), reject)
        },
      )
      request.on('error', reject)
      if (typeof body !== 'string') for (const chunk of body) request.write(chunk)
      request.end(typeof body === 'string' ? body : undefined)
    })
  }

  /** Returns what the task has received. Throws if no task answers. */
  async see(url: string, options: Asked = {}): Promise<Seen> {
    const { status, body } = await this.ask(url, options)
    if (status !== 200) throw new Error(`${url} answered ${status}: ${body}`)
    return JSON.parse(body)
  }

  /** Sends bytes to the HTTP port, and returns all that comes back until the router closes. */
  sendRaw(bytes: string, localAddress = '127.0.0.1'): Promise<string> {
    const socket = connect({ host: '127.0.0.1', port: this.httpPort, localAddress })
    let answer = ''
    socket.on('data', (piece) => (answer += piece)).on('error', () => undefined)
    socket.write(bytes)
    return new Promise((resolve) => socket.once('close', () => resolve(answer)))
  }

  async close(): Promise<void> {
    await this.router.set(undefined)
    this.stopTasks()
    await this.keeper.end(true)
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 })
  }

  #newRouter(ports: readonly number[]): Router {
    return new Router({
      onApiClient: (client) => this.onApiClient(client),
      paths: this.paths,
      keeper: this.keeper,
      ports,
      findPortUser: (port) => findListener(this.keeper, port),
      onPorts: () => Promise.resolve(),
      onChange: () => undefined,
      log: silentLog,
    })
  }
}

export function echo(task: string): http.RequestListener {
  return (request, response) => {
    let bytes = 0
    request.on('data', (piece: Buffer) => (bytes += piece.length))
    request.on('end', () => {
      response.setHeader('content-type', 'application/json').setHeader('server', 'task')
      response.end(JSON.stringify({ task, url: request.url, headers: request.headers, bytes }))
    })
  }
}
