/**
 * Runs the generated gRPC services and clients on grpc-js. It wraps the library's callbacks and
 * streams in promises and async iterables, and converts between gRPC statuses and SwarmErrors. The
 * `admit` callback authorizes each call before its messages are decoded, and message sizes are
 * limited. The details of any error other than a SwarmError are hidden from the caller. Only this
 * file uses grpc-js.
 */

import { Buffer } from 'node:buffer'
import type { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import * as grpc from '@grpc/grpc-js'
import { Subchannel } from '@grpc/grpc-js/build/src/subchannel.js'
import { assert } from '../lib/assert.ts'
import { CODES, SwarmError } from '../lib/errors.ts'
import type {
  CallContext,
  CallOptions,
  Client,
  ClientStream,
  Handlers,
  ServiceOptions,
} from './rpc.ts'
import { CALL_ENDED, RpcStream } from './rpc-stream.ts'
import type { Method, Service } from './wire.ts'

const MESSAGE_BYTES_MAX = 4 * 1024 * 1024
/** The first message of a router's session has all routes and certificates. */
export const SESSION_BYTES_MAX: number = 64 * 1024 * 1024
/**
 * The maximum length of an error message. gRPC sends it in one header, and HTTP/2 accepts at most
 * 64 KiB of headers. An encoded character takes up to 9 bytes.
 */
const DETAILS_LENGTH_MAX = 6_144
const RETRIABLE_KEY = 'tsswarm-retriable'
const RECONNECT_MIN_MS = 100
const RECONNECT_MAX_MS = 2_000

export interface ServerOptions {
  readonly messageBytesMax?: number
  /** A separate limit for the messages that the server sends. */
  readonly sentBytesMax?: number
  /** The maximum number of simultaneous calls on each connection. */
  readonly streamsMax?: number
  readonly keepaliveTimeMs?: number
  readonly keepaliveTimeoutMs?: number
}

export interface RpcServer {
  /** The underlying grpc-js server. Only `addService` may use it. */
  readonly native: grpc.Server
  /** Listens without TLS on `unix:/path` or `ip:port`, and returns the port. */
  listen(address: string): Promise<number>
  /** Stops accepting calls, and resolves once the in-flight calls have finished. */
  close(): Promise<void>
  /** Closes all connections immediately, without waiting for running calls. */
  destroy(): void
}

export interface ChannelOptions {
  readonly credentials: ChannelCredentials
  readonly messageBytesMax?: number
  readonly keepaliveTimeMs?: number
  readonly keepaliveTimeoutMs?: number
  /**
   * The HTTP/2 flow control window: how many bytes the server may send before the client has read
   * them. The default is 64 KiB.
   */
  readonly windowBytes?: number
}

/**
 * A client's certificates and keys, in PEM format. Only TLS 1.3 is used. Callers that connect often
 * should reuse the same object, so that the certificates are parsed only once.
 */
export type ChannelCredentials =
  | { readonly kind: 'insecure' }
  | {
      readonly kind: 'tls'
      /**
       * The root certificate used to verify the server. If undefined, the server is not verified.
       * This is for a joining node, which must first fetch the cluster's root certificate. It then
       * checks that certificate against a known hash.
       */
      readonly ca: string | undefined
      readonly identity: { readonly cert: string; readonly key: string } | undefined
      /**
       * The name that the server's certificate must contain. If undefined, the certificate must
       * contain the server's address.
       */
      readonly serverName: string | undefined
    }

type TlsCredentials = Extract<ChannelCredentials, { readonly kind: 'tls' }>

/**
 * A connection to a server. It connects on the first call, and reconnects on the next call after a
 * disconnect.
 */
export interface Channel {
  /** The underlying grpc-js client. Only `newClient` may use it. */
  readonly native: grpc.Client
  /** Starts connecting if not already connected, so that later calls do not have to wait. */
  connect(): void
  /** Starts connecting, and resolves once connected. Rejects if the channel is closed first. */
  whenConnected(): Promise<void>
  close(): void
}

// Silences grpc-js logging, because every error already reaches the caller.
grpc.setLogVerbosity(grpc.logVerbosity.NONE)

// Works around a connection leak in grpc-js 1.14.7. After a refused connection, the library waits
// for a backoff period and then reconnects. It does so even if the channel was closed in the
// meantime. This patch skips the reconnect for closed channels.
const onBackoffTimer: unknown = Reflect.get(Subchannel.prototype, 'handleBackoffTimer')
assert(typeof onBackoffTimer === 'function', 'grpc-js tries again as it did')
Reflect.set(Subchannel.prototype, 'handleBackoffTimer', function (this: Subchannel): void {
  const holders: unknown = Reflect.get(this, 'refcount')
  if (holders !== 0) Reflect.apply(onBackoffTimer, this, [])
})

/** A gRPC method handler whose message types are not known statically. */
type AnyHandler = (...parts: readonly unknown[]) => Promise<unknown>
type AnyMethod = Method<unknown, unknown>
type UnaryCall = grpc.ServerUnaryCall<Buffer, Uint8Array>
type StreamCall = grpc.ServerDuplexStream<Buffer, Uint8Array>

export function newServer(options: ServerOptions = {}): RpcServer {
  const native = new grpc.Server({
    ...commonOptions(options),
    ...(options.streamsMax === undefined
      ? {}
      : { 'grpc.max_concurrent_streams': options.streamsMax }),
  })
  return {
    native,
    listen: (address) =>
      new Promise((resolve, reject) => {
        native.bindAsync(address, grpc.ServerCredentials.createInsecure(), (cause, port) => {
          if (cause === null) resolve(port)
          else reject(new SwarmError('unavailable', `cannot listen on ${address}`, { cause }))
        })
      }),
    close: () =>
      new Promise((resolve, reject) => {
        native.tryShutdown((error) => (error === undefined ? resolve() : reject(error)))
      }),
    destroy: () => native.forceShutdown(),
  }
}

/**
 * Creates a server with no listening socket of its own. Use `inject` to hand it connections that
 * have already completed the TLS handshake.
 */
export function newInjectedServer(options: ServerOptions = {}): {
  readonly server: RpcServer
  inject(socket: Duplex): void
} {
  const server = newServer(options)
  const injector = server.native.createConnectionInjector(grpc.ServerCredentials.createInsecure())
  return {
    server,
    inject: (socket) => {
      // Socket errors are ignored, because the gRPC calls on a broken connection fail anyway.
      socket.on('error', () => undefined)
      if (socket instanceof TLSSocket) keepPeerCertificate(socket)
      injector.injectConnection(socket)
    },
  }
}

/** grpc-js asks for the peer's certificate at each call, and Node.js would parse it each time. */
function keepPeerCertificate(socket: TLSSocket): void {
  socket.disableRenegotiation()
  const certificate = socket.getPeerCertificate()
  Object.assign(socket, { getPeerCertificate: () => certificate })
}

/** Registers a service with the server. `handlers` implements its methods. */
export function addService<S extends Service>(
  server: RpcServer,
  service: S,
  handlers: Handlers<S>,
  options: ServiceOptions,
): void {
  const byName = new Map<string, unknown>(Object.entries(handlers))
  for (const [name, method] of Object.entries(service.methods)) {
    const handler = byName.get(name)
    assert(typeof handler === 'function', 'every method has a handler', { path: method.path })
    const served = { method, handler: handler as AnyHandler, options }
    const added =
      method.requestStream || method.responseStream
        ? server.native.register(
            method.path,
            (call: StreamCall) => void serveStream(served, call),
            toBuffer,
            passThrough,
            'bidi',
          )
        : server.native.register(
            method.path,
            (call: UnaryCall, reply: grpc.sendUnaryData<Uint8Array>) =>
              void serveUnary(served, call, reply),
            toBuffer,
            passThrough,
            'unary',
          )
    assert(added, 'no method is added twice', { path: method.path })
  }
}

interface ServedMethod {
  readonly method: AnyMethod
  readonly handler: AnyHandler
  readonly options: ServiceOptions
}

async function serveUnary(
  served: ServedMethod,
  call: UnaryCall,
  reply: grpc.sendUnaryData<Uint8Array>,
): Promise<void> {
  const { method, handler, options } = served
  const context = newCallContext(call)
  let response: Uint8Array
  try {
    await options.admit(method, context)
    const value = await handler(method.decodeRequest(call.request), context)
    response = method.encodeResponse(value)
  } catch (error) {
    reply(toStatus(error, served))
    return
  }
  reply(null, response)
}

async function serveStream(served: ServedMethod, call: StreamCall): Promise<void> {
  const { method, handler, options } = served
  const context = newCallContext(call)
  const stream = new RpcStream<unknown, unknown>({
    transport: call,
    signal: context.signal,
    encode: (value) => method.encodeResponse(value),
    decode: (bytes) => method.decodeRequest(bytes),
    failure: async () => (context.signal.aborted ? CALL_ENDED : undefined),
    cancel: () => call.destroy(),
  })
  try {
    await options.admit(method, context)
    if (method.requestStream) await handler(stream, context)
    else await handler(await firstMessage(stream, method), stream, context)
    call.end()
  } catch (error) {
    call.emit('error', toStatus(error, served))
  }
}

function newCallContext(
  call: EventEmitter & Pick<UnaryCall, 'getPeer' | 'getAuthContext' | 'metadata'>,
): CallContext {
  const controller = new AbortController()
  call.on('cancelled', () => controller.abort(CALL_ENDED))
  return {
    peerAddress: call.getPeer(),
    certificate: call.getAuthContext().sslPeerCertificate?.raw,
    signal: controller.signal,
    findMetadata: (name) => call.metadata.get(name)[0]?.toString(),
  }
}

async function firstMessage(stream: AsyncIterable<unknown>, method: AnyMethod): Promise<unknown> {
  for await (const message of stream) return message
  throw new SwarmError('invalid-argument', `call to ${method.path} without a request`)
}

/**
 * Creates a channel to the server at `unix:/path` or `host:port`. It connects on the first call.
 */
export function newChannel(address: string, options: ChannelOptions): Channel {
  const { credentials } = options
  const serverName = credentials.kind === 'tls' ? credentials.serverName : undefined
  const nativeCredentials = new AbandonableCredentials(toNativeCredentials(credentials))
  const native = new grpc.Client(toTarget(address), nativeCredentials, {
    ...commonOptions(options),
    ...(serverName === undefined ? {} : { 'grpc.ssl_target_name_override': serverName }),
    ...(options.windowBytes === undefined
      ? {}
      : { 'grpc-node.flow_control_window': options.windowBytes }),
    'grpc.initial_reconnect_backoff_ms': RECONNECT_MIN_MS,
    'grpc.max_reconnect_backoff_ms': RECONNECT_MAX_MS,
    // Disables grpc-js's automatic retries, because only the caller knows whether a call is safe to
    // retry.
    'grpc.enable_retries': 0,
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    // Gives each channel its own connection, so that closing the channel closes the connection, and
    // channels with different certificates never share one.
    'grpc.use_local_subchannel_pool': 1,
  })
  const channel = native.getChannel()
  let isClosed = false
  return {
    native,
    connect: () => {
      if (!isClosed) channel.getConnectivityState(true)
    },
    // Avoids grpc-js's `waitForReady`, which reconnects a closed channel and leaks the connection.
    whenConnected: () =>
      new Promise((resolve, reject) => {
        const look = (): void => {
          if (isClosed) {
            reject(new SwarmError('unavailable', `not connected to ${address}`))
            return
          }
          const state = channel.getConnectivityState(true)
          if (state === grpc.connectivityState.READY) resolve()
          else channel.watchConnectivityState(state, Number.POSITIVE_INFINITY, look)
        }
        look()
      }),
    close: () => {
      isClosed = true
      native.close()
      nativeCredentials.abandon()
    },
  }
}

/** Returns a client stub for the service. Its methods call the server over the channel. */
export function newClient<S extends Service>(channel: Channel, service: S): Client<S> {
  const methods = Object.entries(service.methods).map(([name, method]) => {
    if (method.requestStream) {
      return [name, (options?: CallOptions) => openStream(channel.native, method, options)] as const
    }
    const call = method.responseStream ? requestStream : requestUnary
    return [
      name,
      (request: unknown, options?: CallOptions) => call(channel.native, method, request, options),
    ] as const
  })
  // The cast is safe: each method above was built from the same streaming flags that determine its
  // type in `Client<S>`.
  return Object.fromEntries(methods) as Client<S>
}

function requestUnary(
  client: grpc.Client,
  method: AnyMethod,
  request: unknown,
  options: CallOptions = {},
): Promise<unknown> {
  const { signal } = options
  return new Promise((resolve, reject) => {
    const call = client.makeUnaryRequest(
      method.path,
      toBuffer,
      passThrough,
      method.encodeRequest(request),
      toMetadata(options.metadata),
      toNativeCallOptions(options),
      (error, bytes) => {
        signal?.removeEventListener('abort', cancel)
        if (error !== null) reject(toSwarmError(error))
        else resolve(bytes)
      },
    )
    const cancel = (): void => call.cancel()
    onAbort(signal, cancel)
  }).then((bytes) => decodeResponse(method, bytes))
}

function requestStream(
  client: grpc.Client,
  method: AnyMethod,
  request: unknown,
  options?: CallOptions,
): ClientStream<unknown, unknown> {
  const bytes = method.encodeRequest(request)
  const stream = openStream(client, { ...method, encodeRequest: () => bytes }, options)
  stream.trySend(request)
  stream.end()
  return stream
}

function openStream(
  client: grpc.Client,
  method: AnyMethod,
  options: CallOptions = {},
): ClientStream<unknown, unknown> {
  const call = client.makeBidiStreamRequest(
    method.path,
    toBuffer,
    passThrough,
    toMetadata(options.metadata),
    toNativeCallOptions(options),
  )
  const cancel = (): void => call.cancel()
  const controller = new AbortController()
  const failure = new Promise<SwarmError | undefined>((resolve) => {
    call.on('status', (status: grpc.StatusObject) => {
      const error = status.code === grpc.status.OK ? undefined : toSwarmError(status)
      options.signal?.removeEventListener('abort', cancel)
      controller.abort(error ?? CALL_ENDED)
      resolve(error)
    })
  })
  // Ignore the gRPC call's `error` events. The `status` event carries the same error, and is
  // emitted even if nobody reads the responses.
  call.on('error', () => undefined)
  onAbort(options.signal, cancel)
  return new RpcStream<unknown, unknown>({
    transport: call,
    signal: controller.signal,
    encode: (value) => method.encodeRequest(value),
    decode: (bytes) => decodeResponse(method, bytes),
    failure: () => failure,
    cancel,
  })
}

/**
 * Converts an error to a gRPC status. The caller gets the full text of a SwarmError. Any other
 * error is a bug. It is passed to `onError`, and the caller only gets `internal error`.
 */
function toStatus(error: unknown, { method, options }: ServedMethod): Partial<grpc.StatusObject> {
  if (error instanceof SwarmError && error.code !== 'ok') {
    const metadata = new grpc.Metadata()
    if (error.retriable) metadata.set(RETRIABLE_KEY, 'true')
    // Truncating the error message may split a surrogate pair, which makes grpc-js throw.
    // `toWellFormed` repairs that.
    const details = error.message.slice(0, DETAILS_LENGTH_MAX).toWellFormed()
    return { code: CODES.indexOf(error.code), details, metadata }
  }
  options.onError(error, method)
  return { code: grpc.status.INTERNAL, details: 'internal error' }
}

function toSwarmError(status: grpc.StatusObject): SwarmError {
  return new SwarmError(CODES[status.code] ?? 'unknown', status.details, {
    retriable: status.metadata.get(RETRIABLE_KEY)[0] === 'true',
    ...(status instanceof Error ? { cause: status } : {}),
  })
}

/**
 * Decodes a response. A malformed response is reported as an internal error, because it is not the
 * caller's fault.
 */
function decodeResponse(method: AnyMethod, bytes: unknown): unknown {
  assert(bytes instanceof Uint8Array, 'the transport gives bytes')
  try {
    return method.decodeResponse(bytes)
  } catch (cause) {
    if (!(cause instanceof SwarmError) || cause.code !== 'invalid-argument') throw cause
    throw new SwarmError('internal', `answer of ${method.path}: ${cause.message}`, { cause })
  }
}

type Connector = ReturnType<grpc.ChannelCredentials['_createSecureConnector']>

/**
 * Channel credentials that can abort unfinished TLS handshakes when their channel is closed.
 * Without this, grpc-js would complete the handshake and leak the connection. If thousands of
 * agents switched to another manager, their leaked connections would overload the previous one.
 */
class AbandonableCredentials extends grpc.ChannelCredentials {
  readonly #inner: grpc.ChannelCredentials
  /** Sockets that are still in the TLS handshake. */
  readonly #sockets = new Set<Socket>()
  #isAbandoned = false

  constructor(inner: grpc.ChannelCredentials) {
    super()
    this.#inner = inner
  }

  /** Closes the sockets that are still in the TLS handshake. Established connections stay open. */
  abandon(): void {
    this.#isAbandoned = true
    for (const socket of this.#sockets) socket.destroy()
  }

  override _isSecure(): boolean {
    return this.#inner._isSecure()
  }

  override _equals(other: grpc.ChannelCredentials): boolean {
    return this === other
  }

  override _createSecureConnector(
    ...options: Parameters<grpc.ChannelCredentials['_createSecureConnector']>
  ): Connector {
    const connector = this.#inner._createSecureConnector(...options)
    return {
      connect: (socket) => this.#connect(connector, socket),
      waitForReady: () => connector.waitForReady(),
      getCallCredentials: () => connector.getCallCredentials(),
      destroy: () => connector.destroy(),
    }
  }

  async #connect(connector: Connector, socket: Socket): ReturnType<Connector['connect']> {
    this.#sockets.add(socket)
    try {
      if (!this.#isAbandoned) {
        const connected = await connector.connect(socket)
        if (!this.#isAbandoned) return connected
        connected.socket.destroy()
      }
    } catch (error) {
      if (!this.#isAbandoned) throw error
    } finally {
      this.#sockets.delete(socket)
    }
    socket.destroy()
    // The channel was closed, so this connection is no longer needed. The promise stays unresolved
    // on purpose: if it were rejected, grpc-js would connect again.
    return new Promise(() => undefined)
  }
}

/**
 * Converts an address to a grpc-js target. IP addresses get an explicit scheme, because grpc-js
 * would otherwise create a DNS resolver for each channel.
 */
function toTarget(address: string): string {
  if (/^\d+\.\d+\.\d+\.\d+:\d+$/.test(address)) return `ipv4:${address}`
  return /^\[[\da-fA-F:.]+\]:\d+$/.test(address) ? `ipv6:${address}` : address
}

/**
 * A cache of parsed certificates and keys. Parsing them accounts for a third of a client's
 * connection setup time.
 */
const contexts = new WeakMap<ChannelCredentials, SecureContext>()

function toNativeCredentials(credentials: ChannelCredentials): grpc.ChannelCredentials {
  if (credentials.kind === 'insecure') return grpc.credentials.createInsecure()
  const context = contexts.getOrInsertComputed(credentials, () => newContext(credentials))
  return grpc.credentials.createFromSecureContext(context, {
    rejectUnauthorized: credentials.ca !== undefined,
  })
}

function newContext({ ca, identity }: TlsCredentials): SecureContext {
  return createSecureContext({
    minVersion: 'TLSv1.3',
    ...(ca === undefined ? {} : { ca }),
    ...(identity === undefined ? {} : { cert: identity.cert, key: identity.key }),
  })
}

function commonOptions(options: ServerOptions | ChannelOptions): grpc.ChannelOptions {
  const { messageBytesMax = MESSAGE_BYTES_MAX, keepaliveTimeMs, keepaliveTimeoutMs } = options
  return {
    'grpc.enable_channelz': 0,
    'grpc.max_send_message_length':
      ('sentBytesMax' in options && options.sentBytesMax) || messageBytesMax,
    'grpc.max_receive_message_length': messageBytesMax,
    ...(keepaliveTimeMs === undefined ? {} : { 'grpc.keepalive_time_ms': keepaliveTimeMs }),
    ...(keepaliveTimeoutMs === undefined
      ? {}
      : { 'grpc.keepalive_timeout_ms': keepaliveTimeoutMs }),
  }
}

function toNativeCallOptions({ deadlineMs }: CallOptions): grpc.CallOptions {
  return deadlineMs === undefined ? {} : { deadline: Date.now() + deadlineMs }
}

function toMetadata(entries: CallOptions['metadata'] = {}): grpc.Metadata {
  const metadata = new grpc.Metadata()
  for (const [name, value] of Object.entries(entries)) metadata.set(name, value)
  return metadata
}

function onAbort(signal: AbortSignal | undefined, act: () => void): void {
  if (signal?.aborted) act()
  else signal?.addEventListener('abort', act, { once: true })
}

function toBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

/**
 * The identity function. It is passed to grpc-js as both encoder and decoder, so that this file
 * sees the raw bytes and can refuse a call before decoding it.
 */
function passThrough(bytes: Buffer): Buffer {
  return bytes
}
