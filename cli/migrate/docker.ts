/** Connects to the sockets of Docker's nodes, and reads their swarm. It opens no default socket. */
import { refusal, SwarmError } from '../../lib/errors.ts'
import { at, flagAt, type Json, listAt, textAt } from '../../lib/json/json.ts'
import { Client } from '../client.ts'
import { Connector } from '../client-connector.ts'
import { type Endpoint, parseEndpoint } from '../client-endpoint.ts'
import type { Flags, World } from '../command.ts'
import { readPem } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'
import { listAttachments } from './stacks.ts'
import { type Engine, idOf, type Source, unique } from './swarms.ts'

const DOCKER_SOCKET = '/var/run/docker.sock'

export class Docker {
  readonly #clients: readonly Client[]
  readonly #nodes = new Map<string, { readonly client: Client; readonly info: Json }>()

  /** The caller must call `open` next, and `close` in the end. */
  constructor(flags: Flags, world: World) {
    const endpoints = unique(flags.list('from')).map(parseFrom)
    const folder = flags.text('from-certs')
    if (folder !== undefined && !endpoints.some(({ kind }) => kind === 'tcp'))
      throw usageError('--from-certs applies only to addresses with tcp://: leave it out')
    const read = (name: string): string =>
      readPem(`${folder}/${name}.pem`, `TLS file ${folder}/${name}.pem`)
    const tls =
      folder === undefined ? undefined : { ca: read('ca'), cert: read('cert'), key: read('key') }
    this.#clients = endpoints.map(
      (endpoint) =>
        new Client(new Connector({ endpoints: [endpoint], tls, token: undefined }, world)),
    )
  }

  /** Logs in to one node after the other, so that the user can answer the questions of `ssh`. */
  async open(): Promise<void> {
    for (const client of this.#clients) {
      const info = await client.get('/info').catch((error: unknown) => {
        throw explain(client, error)
      })
      if (textAt(info, 'Swarm', 'LocalNodeState') !== 'active')
        throw refusal(`${client.host} is not an active node of a swarm`, 'failed-precondition')
      this.#nodes.set(textAt(info, 'Swarm', 'NodeID'), { client, info })
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()))
  }

  get manager(): Client {
    return this.#getManager().client
  }

  /** The IDs of the nodes whose sockets the user has named. */
  get nodeIds(): readonly string[] {
    return [...this.#nodes.keys()]
  }

  at(nodeId: string): Client {
    const client = this.#nodes.get(nodeId)?.client
    if (client !== undefined) return client
    throw refusal(`add the socket of Docker's node ${nodeId} with --from`, 'failed-precondition')
  }

  async read(): Promise<Source> {
    const { client, info } = this.#getManager()
    const list = async (path: string): Promise<readonly Json[]> => listAt(await client.get(path))
    const [nodes, services, tasks, networks, secrets, configs] = await Promise.all([
      list('/nodes'),
      list('/services'),
      list('/tasks'),
      list('/networks'),
      list('/secrets'),
      list('/configs'),
    ])
    const stranger = this.nodeIds.find((id) => !nodes.some((node) => idOf(node) === id))
    if (stranger !== undefined)
      throw refusal(`${this.at(stranger).host} and ${client.host} belong to different swarms`)
    // Services name predefined networks, such as `host`, by IDs that the list does not have.
    const unlisted = unique(
      services.flatMap((service) =>
        listAttachments(at(service, 'Spec')).map((each) => textAt(each, 'Target')),
      ),
    ).filter((id) => !networks.some((network) => idOf(network) === id))
    const others = await Promise.all(unlisted.map((id) => client.get(`/networks/${id}`)))
    const engines = new Map<string, Engine>()
    for (const [id, node] of this.#nodes)
      engines.set(id, {
        containers: listAt(await node.client.get('/containers/json')),
        volumes: listAt(await node.client.get('/volumes'), 'Volumes'),
        logDriver: textAt(node.info, 'LoggingDriver'),
      })
    const all = [...networks.filter((each) => textAt(each, 'Scope') === 'swarm'), ...others]
    return { info, nodes, services, tasks, networks: all, secrets, configs, engines }
  }

  #getManager(): { readonly client: Client; readonly info: Json } {
    for (const node of this.#nodes.values())
      if (flagAt(node.info, 'Swarm', 'ControlAvailable')) return node
    throw refusal('--from names no Docker manager: add the socket of one', 'failed-precondition')
  }
}

function parseFrom(host: string): Endpoint {
  const endpoint = parseEndpoint(host, '--from')
  if (endpoint.kind !== 'ssh' || endpoint.address.socketPath !== undefined) return endpoint
  return { ...endpoint, address: { ...endpoint.address, socketPath: DOCKER_SOCKET } }
}

/** The advice in the client's own errors is about a daemon of tsswarm. */
function explain({ host }: Client, cause: unknown): unknown {
  if (!(cause instanceof SwarmError && cause.facts['isSocketClosed'])) return cause
  return new SwarmError(
    'unavailable',
    `Docker does not answer at ${host}: check that it runs, and that the user is root or in the group docker`,
    { cause },
  )
}
