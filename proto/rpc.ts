/**
 * Types for gRPC calls between nodes: handlers, clients and streams. They are derived from the
 * service descriptors that `generate.ts` creates. This file contains only types, so handlers can be
 * written and tested without a network. `grpc.ts` implements the calls, including limits and error
 * handling.
 */
import type { Method, Service } from './wire.ts'

export interface CallContext {
  /** The caller's address as `ip:port`, or `unknown` on a Unix socket. */
  readonly peerAddress: string
  /**
   * The caller's certificate in DER format. Present only if it was signed by a CA that the server
   * trusts. The TLS handshake proves that the caller holds the private key.
   */
  readonly certificate: Uint8Array | undefined
  /**
   * This signal is aborted when the call ends for any reason: it was answered or cancelled, or the
   * connection was lost.
   */
  readonly signal: AbortSignal
  /** Returns the value of a metadata field (header) that the caller sent with the request. */
  findMetadata(name: string): string | undefined
}

export interface ServerStream<Out> {
  /**
   * Queues the message for sending. Resolves when there is room for another message. Throws a
   * SwarmError if the call has ended.
   */
  send(message: Out): Promise<void>
  /** Queues the message for sending if there is room. Returns whether it was queued. */
  trySend(message: Out): boolean
  readonly signal: AbortSignal
}

/**
 * A bidirectional gRPC stream. Iterating over it yields the peer's messages, and throws if the call
 * has failed.
 *
 * When a client cancels, the server may see the stream end normally before it learns of the
 * cancellation. A truncated stream can therefore look complete. A protocol that needs all messages
 * must mark the last one.
 */
export interface BidiStream<In, Out> extends ServerStream<Out>, AsyncIterable<In> {}

/**
 * The client's side of a call. Sending messages on it works only if the method takes a stream of
 * requests.
 */
export interface ClientStream<In, Out> extends BidiStream<In, Out> {
  end(): void
  cancel(): void
}

export type Handler<M> =
  M extends Method<infer Request, infer Response, infer RequestStream, infer ResponseStream>
    ? RequestStream extends true
      ? (stream: BidiStream<Request, Response>, call: CallContext) => Promise<void>
      : ResponseStream extends true
        ? (request: Request, stream: ServerStream<Response>, call: CallContext) => Promise<void>
        : (request: Request, call: CallContext) => Promise<Response>
    : never

export type Handlers<S extends Service> = {
  readonly [name in keyof S['methods']]: Handler<S['methods'][name]>
}

export interface ServiceOptions {
  /**
   * Decides whether the caller may call the method, and throws a SwarmError if not. It is called
   * before any message is decoded.
   */
  readonly admit: (method: Method<unknown, unknown>, call: CallContext) => void | Promise<void>
  /**
   * Called for every error that is not a SwarmError. Such errors are bugs, and the caller gets no
   * details.
   */
  readonly onError: (error: unknown, method: Method<unknown, unknown>) => void
}

export interface CallOptions {
  readonly deadlineMs?: number
  readonly signal?: AbortSignal
  readonly metadata?: Readonly<Record<string, string>>
}

export type ClientMethod<M> =
  M extends Method<infer Request, infer Response, infer RequestStream, infer ResponseStream>
    ? RequestStream extends true
      ? (options?: CallOptions) => ClientStream<Response, Request>
      : ResponseStream extends true
        ? (request: Request, options?: CallOptions) => ClientStream<Response, never>
        : (request: Request, options?: CallOptions) => Promise<Response>
    : never

export type Client<S extends Service> = {
  readonly [name in keyof S['methods']]: ClientMethod<S['methods'][name]>
}
