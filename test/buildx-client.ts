/**
 * A fake buildx client for tests that cannot use the real plugin. It makes the same calls as buildx
 * 0.34 with its default driver. It connects through the HTTP API, and serves files and secrets over
 * a BuildKit session. When the daemon requests a path, the client lists all files whose paths start
 * with it.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { request } from 'node:http'
import { createServer } from 'node:net'
import type { Duplex } from 'node:stream'
import { toConnection } from '../engine/builds/buildkit/server.ts'
import { SESSION_HEADER } from '../engine/builds/buildkit-api.ts'
import { SwarmError } from '../lib/errors.ts'
import {
  controlService,
  emptySolveRequest,
  type SolveRequest,
  type StatusResponse,
} from '../proto/gen/buildkit/control.ts'
import {
  authService,
  emptyFileStat,
  emptyPacket,
  type FileStat,
  fileSyncService,
  type Packet,
} from '../proto/gen/buildkit/filesync.ts'
import { type Definition, lLBBridgeService } from '../proto/gen/buildkit/gateway.ts'
import { secretsService } from '../proto/gen/buildkit/secrets.ts'
import { addService, newChannel, newClient, newInjectedServer } from '../proto/grpc.ts'
import type { BidiStream, CallContext, Client } from '../proto/rpc.ts'

export type ClientFile = Partial<FileStat> & { readonly path: string; readonly text?: string }

export type BuildxBuild = {
  /** The files in each of the client's directories, with parents listed before their children. */
  readonly folders: Readonly<Record<string, readonly ClientFile[]>>
  readonly options?: Readonly<Record<string, string>>
  readonly inputs?: ReadonlyMap<string, Definition>
  readonly request?: Partial<SolveRequest>
  readonly secrets?: Readonly<Record<string, string>>
  /**
   * Whether the BuildKit session is tunnelled through a gRPC call instead of using its own
   * connection.
   */
  readonly isSessionInCall?: boolean
}

export type BuildxResult = {
  readonly results: ReadonlyMap<string, string>
  readonly definition: Definition | undefined
  readonly statuses: readonly StatusResponse[]
}

const SERVING = { admit: () => undefined, onError: () => undefined }

export class BuildxClient {
  readonly control: Client<typeof controlService>
  /** The paths of the files that the node has downloaded from this client. */
  readonly sent: string[] = []
  /** The file patterns that the node asked to exclude when it requested files from this client. */
  readonly excluded: Set<string> = new Set()
  readonly #socket: string
  readonly #gateway: Client<typeof lLBBridgeService>
  readonly #closers: (() => unknown)[] = []

  /** `socket` is the path of the API's socket. */
  constructor(socket: string) {
    this.#socket = socket
    // The API serves gRPC over upgraded HTTP connections, but grpc-js can only dial an address. So
    // grpc-js dials this relay socket, which forwards each connection to the API.
    const relay = createServer(async (near) => link(near, await this.upgrade('/grpc', {})))
    relay.listen(`${socket}.grpc`)
    const channel = newChannel(`unix:${socket}.grpc`, { credentials: { kind: 'insecure' } })
    this.control = newClient(channel, controlService)
    this.#gateway = newClient(channel, lLBBridgeService)
    this.#closers.push(channel.close, () => relay.close())
  }

  close(): void {
    for (const close of this.#closers) close()
  }

  async build(build: BuildxBuild): Promise<BuildxResult> {
    const [ref, session] = [randomUUID(), randomUUID()]
    const statuses: StatusResponse[] = []
    const follow = async (): Promise<void> => {
      for await (const status of this.control.status({ ref })) statuses.push(status)
    }
    const [, definition, , { exporterResponse }] = await Promise.all([
      follow(),
      this.#solve(ref, build),
      this.offer(session, build),
      this.control.solve({ ...emptySolveRequest, ref, session, ...build.request }),
    ])
    return { results: exporterResponse, definition, statuses }
  }

  async #solve(ref: string, build: BuildxBuild): Promise<Definition | undefined> {
    const call = { metadata: { 'buildkit-controlapi-buildid': ref } }
    const options = new Map(Object.entries({ filename: 'Dockerfile', ...build.options }))
    const frontend = { frontend: 'dockerfile.v0', options, inputs: build.inputs ?? new Map() }
    await this.#gateway.ping({}, call)
    try {
      const { result } = await this.#gateway.solve(frontend, call)
      await this.#gateway.return({ error: undefined }, call)
      return result?.ref?.definition
    } catch (error) {
      await this.#gateway.return({ error: { code: 2, message: String(error) } }, call)
      return undefined
    }
  }

  /** Opens a BuildKit session, adding `headers` to the request. */
  async offer(
    id: string,
    { folders, secrets = {}, isSessionInCall }: BuildxBuild,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    const { server, inject } = newInjectedServer()
    this.#closers.push(server.destroy)
    const diffCopy = (stream: BidiStream<Packet, Packet>, call: CallContext): Promise<void> =>
      this.#sendFiles(stream, folders[call.findMetadata('dir-name') ?? ''] ?? [], call)
    const getSecret = async ({ id }: { readonly id: string }): Promise<{ data: Uint8Array }> => {
      const text = secrets[id]
      if (text === undefined) throw new SwarmError('not-found', `secret ${id} not found`)
      return { data: Buffer.from(text) }
    }
    const credentials = async ({ host }: { readonly host: string }) => {
      return { username: host, secret: 'word' }
    }
    addService(server, fileSyncService, { diffCopy }, SERVING)
    addService(server, secretsService, { getSecret }, SERVING)
    addService(server, authService, { credentials }, SERVING)
    const metadata = { [SESSION_HEADER]: id }
    inject(
      isSessionInCall === true
        ? toConnection(this.control.session({ metadata }))
        : await this.upgrade('/session', { ...metadata, ...headers }),
    )
  }

  async #sendFiles(
    stream: BidiStream<Packet, Packet>,
    all: readonly ClientFile[],
    call: CallContext,
  ): Promise<void> {
    const wanted = (call.findMetadata('followpaths') ?? '').split(', ')
    this.excluded.add(call.findMetadata('exclude-patterns') ?? '')
    const files = all.filter(({ path }) => wanted.some((start) => path.startsWith(start)))
    for (const { text: _, ...stat } of files)
      await stream.send({ ...emptyPacket, stat: { ...emptyFileStat, mode: 0o644, ...stat } })
    await stream.send(emptyPacket)
    for await (const { type, id } of stream) {
      if (type === 'finish') return stream.send({ ...emptyPacket, type })
      const { path = '', text = '' } = files[id] ?? {}
      this.sent.push(path)
      for (const part of text === '' ? [''] : [text, ''])
        await stream.send({ ...emptyPacket, type: 'data', id, data: Buffer.from(part) })
    }
  }

  /** Opens an HTTP connection to the API and upgrades it to HTTP/2 for gRPC. */
  async upgrade(path: string, given: Readonly<Record<string, string>>): Promise<Duplex> {
    const headers = { ...given, connection: 'Upgrade', upgrade: 'h2c' }
    const asking = request({ socketPath: this.#socket, method: 'POST', path, headers }).end()
    const [, connection, head] = await once(asking, 'upgrade')
    connection.unshift(head)
    this.#closers.push(() => connection.destroy())
    return connection
  }
}

function link(near: Duplex, far: Duplex): void {
  for (const each of [near, far]) each.on('error', () => undefined)
  near.pipe(far).pipe(near)
}
