/**
 * An API server on a TestBackend with the stacks `shop` and `blog`, for tests of access control.
 * Tokens are created through the API, and the audit log is kept in memory.
 */
import { Readable } from 'node:stream'
import { type ApiServer, newApi } from '../api/server/server.ts'
import { silentLog } from '../lib/log.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { lazyApiSigner } from '../node/io/lazy-signer.ts'
import type { AuditEntry } from '../rules/api/access.ts'
import { ApiClient, member, type Reply } from './api-client.ts'
import { SMALL_WORLD, TestBackend } from './backend.ts'
import { cluster, network, node } from './build.ts'

export type Asker = (operation: string, body?: unknown) => Promise<Reply>

export const REGISTRY_AUTH: string = Buffer.from('{"username":"u","password":"hunter2"}').toString(
  'base64url',
)

export function inStack(stack: string, name: string): { Name: string; Labels: object } {
  return { Name: `${stack}_${name}`, Labels: { 'com.docker.stack.namespace': stack } }
}

/** Returns a spec for a service in the stack, with extra container and task settings. */
export function specOf(
  stack: string,
  name: string,
  container: object = {},
  task: object = {},
): object {
  const TaskTemplate = { ContainerSpec: { Image: 'web:1', ...container }, ...task }
  return { ...inStack(stack, name), TaskTemplate }
}

export class TokenWorld {
  readonly backend: TestBackend = new TestBackend({
    clusters: [
      cluster({
        rootCa: SMALL_WORLD.clusters?.[0]?.rootCa ?? {},
        clusterVersion: CLUSTER_VERSION,
        spec: { autolockManagers: true },
        unlockKey: new Uint8Array(32).fill(7),
      }),
    ],
    nodes: (SMALL_WORLD.nodes ?? []).map((each) =>
      node({ ...each, description: { ...each.description, version: CLUSTER_VERSION } }),
    ),
    networks: [network({ id: 'ingress', spec: { ingress: true } })],
  })
  readonly audited: AuditEntry[] = []
  /** How far the server's clock is ahead of real time, in milliseconds. */
  aheadMs = 0
  readonly api: ApiServer = newApi({
    backend: this.backend,
    log: silentLog,
    signer: lazyApiSigner,
    wallMs: () => Date.now() + this.aheadMs,
    audit: { append: (entry) => this.audited.push(entry), read: () => Readable.from([]) },
  })
  readonly #client = new ApiClient(this.backend, this.api)
  #count = 0

  readonly admin: Asker = (operation, body) => this.#client.ask(operation, body)

  /** Deploys the stacks `shop` and `blog`. Each has a service, a network, a secret and a config. */
  async deploy(): Promise<this> {
    for (const stack of ['shop', 'blog']) {
      const file = { ...inStack(stack, 'key'), Data: btoa(`data of ${stack}`) }
      await this.succeed(`POST /tsswarm/v1/stacks/${stack}`, {
        Secrets: [file],
        Configs: [file],
        Networks: [{ ...inStack(stack, 'net'), Driver: 'overlay' }],
        Services: [{ Spec: specOf(stack, 'web'), RegistryAuth: REGISTRY_AUTH }],
      })
    }
    return this
  }

  /** Sends a request as the administrator, and returns the body of the reply. */
  async succeed(operation: string, body?: unknown): Promise<unknown> {
    const reply = await this.admin(operation, body)
    if (reply.status >= 400) throw new Error(`${operation}: ${reply.text}`)
    return reply.body
  }

  async createToken(wanted: object): Promise<string> {
    const body = { Name: `t${++this.#count}`, ...wanted }
    return String(member(await this.succeed('POST /tsswarm/v1/tokens', body), 'Token'))
  }

  /**
   * Returns a function that sends requests with this token. The replies are not validated against
   * Docker's API definition, which omits the 401 and 403 statuses.
   */
  as(token: string, headers: Readonly<Record<string, string>> = {}): Asker {
    return (operation, body) =>
      this.#client.askUnchecked(operation, body, { ...headers, authorization: `Bearer ${token}` })
  }

  async asNew(wanted: object): Promise<Asker> {
    return this.as(await this.createToken(wanted))
  }

  /**
   * Replaces the spec of an API object. `path` is the object's URL path, such as `/services/web`.
   */
  async update(ask: Asker, path: string, spec: unknown, query = ''): Promise<Reply> {
    const version = member(await this.succeed(`GET ${path}`), 'Version.Index')
    return ask(`POST ${path}/update?version=${version}${query}`, spec)
  }
}
