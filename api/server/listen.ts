/**
 * Opens the HTTP API's listeners. Each is either a Unix socket restricted to one group, or a TCP
 * port with TLS.
 *
 * TCP clients authenticate with a token or an API client certificate. The swarm's node certificates
 * are rejected, because they would let the owner of a worker control the cluster.
 *
 * A stale socket file from a crashed daemon is replaced. If another daemon still uses the socket,
 * an error is thrown.
 */
import { chmodSync, chownSync, mkdirSync } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import type { IncomingMessage, RequestListener, ServerOptions } from 'node:http'
import { createServer, type Server } from 'node:http'
import { createServer as createTlsServer, type Server as HttpsServer } from 'node:https'
import { connect, type Socket } from 'node:net'
import { dirname } from 'node:path'
import { TLSSocket, type Server as TlsServer } from 'node:tls'
import { SwarmError } from '../../lib/errors.ts'
import { readText } from '../../lib/io/read-text.ts'

/**
 * The server's certificate and key in PEM format. `ca` is the certificate of the CA that issues
 * client certificates.
 */
export type ServerTls = { readonly ca: string; readonly cert: string; readonly key: string }

/** A handle for the background job that renews the API server's TLS certificate. */
export type TlsWatch = {
  /**
   * Renews the server's certificate if a renewal is due, without waiting for the next periodic
   * check.
   */
  readonly refresh: () => Promise<void>
  readonly stop: () => void
}

type TlsPort = {
  readonly host: string
  readonly port: number
  /**
   * Creates a front end that accepts TCP connections and hands them to the server. It protects the
   * server from clients that connect but never start the TLS handshake.
   */
  readonly newGate: (server: TlsServer) => ApiGate
}

export type ApiListener =
  | { readonly kind: 'unix'; readonly path: string }
  /** Mutual TLS: every client with a certificate from the CA is an administrator. */
  | (TlsPort & { readonly kind: 'tcp'; readonly tls: ServerTls })
  /**
   * A TLS listener that requires a token from every client. The server certificate is not available
   * at startup. `watchTls` delivers it later, and again whenever it changes.
   */
  | (TlsPort & {
      readonly kind: 'tokens'
      readonly watchTls: (onTls: (tls: ServerTls) => void) => TlsWatch
    })

export type ApiGate = {
  listen(address: { readonly host: string; readonly port: number }): Promise<number>
  close(): Promise<void>
}

export type Listening = {
  readonly server: Server
  readonly close: () => Promise<void>
  readonly refresh?: TlsWatch['refresh']
}

const SOCKET_GROUP = 'tsswarm'
const SOCKET_MODE = 0o660
const SOCKET_UMASK = 0o177
/**
 * How many connections may wait to be accepted. A Unix socket refuses further ones at once, and a
 * client may open thousands of streams together.
 */
const SOCKET_BACKLOG = 4_096
/**
 * The mode of the socket's directory. It is open to all users, because the socket's own permissions
 * restrict access.
 */
const FOLDER_MODE = 0o755
/**
 * The idle timeout for connections, in milliseconds. It is longer than the clients' idle timeouts,
 * so clients close idle connections first. Otherwise, the server could close a connection just as a
 * client reuses it.
 */
const KEEP_ALIVE_MS = 120_000
const HEADERS_MS = 60_000
const NODE_UNITS = ['swarm-manager', 'swarm-worker', 'swarm-ca']

const CLOSE_GRACE_MS = 1_000

/**
 * Records which connections are trusted. A client on a trusted connection is an administrator and
 * needs no token. Without an entry here, a connection on the local Unix socket is trusted, and a
 * TLS connection is untrusted.
 */
const trust = new WeakMap<object, boolean>()

export type Requests = {
  readonly onRequest: RequestListener
  /**
   * Returns whether to honour a request's `Upgrade` header and switch to a two-way stream. If not,
   * the header is ignored.
   */
  readonly isUpgrade: (request: IncomingMessage) => boolean
}

export function serverOptionsOf({ isUpgrade }: Requests): ServerOptions {
  return {
    keepAliveTimeout: KEEP_ALIVE_MS,
    shouldUpgradeCallback: isUpgrade,
    // Only the headers have a timeout. The request body has none, because image and file uploads
    // can take a long time.
    requestTimeout: 0,
    headersTimeout: HEADERS_MS,
  }
}

/**
 * Starts a server on this address. Throws SwarmError `failed-precondition` if the address is
 * already in use.
 */
export async function listen(listener: ApiListener, requests: Requests): Promise<Listening> {
  const { onRequest } = requests
  const options = serverOptionsOf(requests)
  switch (listener.kind) {
    case 'unix': {
      const server = createServer(options, onRequest)
      await listenUnix(server, listener.path)
      return { server, close: () => closeServer(server, () => untilClosed(server)) }
    }
    case 'tcp': {
      const server = createTlsServer(
        {
          ...options,
          ...listener.tls,
          requestCert: true,
          rejectUnauthorized: true,
          minVersion: 'TLSv1.2',
        },
        onRequest,
      )
      server.prependListener('secureConnection', (socket) => trust.set(socket, true))
      return listenTls(server, listener)
    }
    case 'tokens': {
      // Client certificates are optional, and the TLS handshake accepts any certificate. A
      // certificate authenticates the client only if the certificate's hash is stored with an API
      // token.
      const optional = { requestCert: true, rejectUnauthorized: false }
      const server = createTlsServer({ ...options, ...optional }, onRequest)
      const { close } = await listenTls(server, listener)
      const { refresh, stop } = listener.watchTls((tls) =>
        server.setSecureContext({ ...tls, minVersion: 'TLSv1.2' }),
      )
      return { server, refresh, close: () => close().finally(stop) }
    }
    default:
      return listener satisfies never
  }
}

async function listenTls(server: HttpsServer, listener: TlsPort): Promise<Listening> {
  const untilUnused = watchConnections(server)
  const gate = listener.newGate(server)
  await gate.listen(listener)
  const untilDone = (): Promise<void> => gate.close().then(untilUnused)
  return { server, close: () => closeServer(server, untilDone) }
}

async function closeServer(server: Server, untilDone: () => Promise<void>): Promise<void> {
  const done = untilDone()
  server.closeIdleConnections()
  const timer = setTimeout(() => server.closeAllConnections(), CLOSE_GRACE_MS)
  await done
  clearTimeout(timer)
}

/**
 * Tracks the server's connections, and returns a function that waits for all of them to close. The
 * server's own count is not enough, because Node.js omits connections that were accepted elsewhere
 * and handed to the server.
 */
function watchConnections(server: TlsServer): () => Promise<void> {
  const connections = new Set<Socket>()
  const unused = Promise.withResolvers<void>()
  let isAwaited = false
  const look = (): void => {
    if (isAwaited && connections.size === 0) unused.resolve()
  }
  server.on('secureConnection', (socket) => {
    connections.add(socket)
    socket.once('close', () => {
      connections.delete(socket)
      look()
    })
  })
  return () => {
    isAwaited = true
    look()
    return unused.promise
  }
}

function untilClosed(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()))
}

/**
 * Returns the error to send if the server refuses requests on this connection, or undefined if it
 * accepts them.
 */
export function findAdmissionError(socket: Socket): SwarmError | undefined {
  if (!(socket instanceof TLSSocket) || !isTrusted(socket)) return undefined
  const unit = socket.getPeerCertificate().subject?.OU
  const units = typeof unit === 'string' ? [unit] : (unit ?? [])
  if (!units.some((name) => NODE_UNITS.includes(name))) return undefined
  return new SwarmError(
    'permission-denied',
    'a node certificate does not grant access to the API: use a client certificate',
  )
}

/**
 * Returns true if the client needs no token. This is the case for clients on the local Unix socket
 * and for clients on the mutual TLS listener.
 */
export function isTrusted(socket: Socket): boolean {
  return trust.get(socket) ?? !(socket instanceof TLSSocket)
}

/** Marks a non-TLS connection as untrusted, so that its requests need credentials. */
export function distrust(socket: object): void {
  trust.set(socket, false)
}

async function listenUnix(server: Server, path: string): Promise<void> {
  mkdirSync(dirname(path), { recursive: true, mode: FOLDER_MODE })
  await removeDeadSocket(path)
  await begin(server, () => {
    // The umask is process-wide, so change it only for the duration of `listen`, which creates the
    // socket file synchronously.
    const umask = process.umask(SOCKET_UMASK)
    server.listen({ path, backlog: SOCKET_BACKLOG })
    process.umask(umask)
  })
  const group = findGroup(SOCKET_GROUP)
  if (group !== undefined) chownSync(path, process.getuid?.() ?? 0, group)
  chmodSync(path, SOCKET_MODE)
}

function begin(server: Server, start: () => void): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.once('listening', () => {
      server.off('error', reject)
      // Ignore accept errors, which occur when the process runs out of file descriptors. Only the
      // connecting client is affected, and the server keeps running.
      server.on('error', () => undefined)
      resolve()
    })
    start()
  })
}

async function removeDeadSocket(path: string): Promise<void> {
  const found = await stat(path).catch(() => undefined)
  if (found === undefined) return
  if (!found.isSocket() || (await isListening(path)))
    throw new SwarmError(
      'failed-precondition',
      `${path} is in use: another daemon serves it, or it is not a socket`,
      { facts: { path } },
    )
  await rm(path)
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(path)
    probe.once('connect', () => {
      probe.destroy()
      resolve(true)
    })
    probe.once('error', () => resolve(false))
  })
}

/**
 * Returns the GID of a Unix group. Returns undefined if the group does not exist on this host, or
 * if this process is not permitted to chown files to the group.
 */
function findGroup(name: string): number | undefined {
  // A host without a group file has no such group.
  const lines = readText('/etc/group').split('\n')
  const line = lines.find((candidate) => candidate.startsWith(`${name}:`))
  const group = Number(line?.split(':')[2] ?? Number.NaN)
  if (!Number.isSafeInteger(group)) return undefined
  const isOurs = process.getuid?.() === 0 || (process.getgroups?.() ?? []).includes(group)
  return isOurs ? group : undefined
}
