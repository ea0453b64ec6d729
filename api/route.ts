/**
 * A Route handles the requests for one HTTP method and path. It gets the request as an `ApiRequest` and
 * returns the reply as an `Answer`, so it does not depend on the HTTP library.
 *
 * Routes declare the paths of the Docker Engine API without a version prefix such as `/v1.41`. The
 * server accepts each path with or without that prefix.
 */

import type { Duplex } from 'node:stream'
import { refusal } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { ApiCaller, Permission } from '../manager/model/access/access.ts'
import type { View } from '../manager/store/view.ts'
import type { Operation } from '../rules/api/operation.ts'
import type { ApiSigner } from './access/api-signer.ts'
import type { AuditLog } from './access/audit-log.ts'
import type { JobPasses } from './access/job-passes.ts'
import type { Backend } from './backend.ts'
import type { ExecTable } from './containers/exec-table.ts'
import type { BrowserSessions } from './dashboard/browser-sessions.ts'
import type { EventLog } from './events/event-log.ts'
import type { LocalEvents } from './events/local-events.ts'
import type { Webhook } from './git/webhook.ts'
import type { SignIns } from './people/sign-ins.ts'
import type { ApiRequest } from './request.ts'
import type { JsonObject } from './shape/shape.ts'
import type { SpecHistory } from './swarm/spec-history.ts'

export type Api = {
  readonly backend: Backend
  readonly log: Log
  readonly events: EventLog
  readonly localEvents: LocalEvents
  readonly specs: SpecHistory
  readonly execs: ExecTable
  readonly sessions: BrowserSessions
  readonly passes: JobPasses
  readonly signIns: SignIns
  /**
   * Serves the API on a connection whose requests each need credentials. Resolves when the
   * connection ends.
   */
  readonly serveUntrusted: (connection: Duplex) => Promise<void>
  /** Checks a webhook's signature, which stands in for a token (`git/webhook.ts`). */
  readonly receiveWebhook: (stack: string, webhook: Webhook) => Promise<boolean>
  readonly audit: AuditLog
  readonly signer: ApiSigner
  /**
   * Returns the address (`tcp://HOST:PORT`) where this node's API accepts token-authenticated
   * clients.
   */
  readonly findTokenAddress: () => string | undefined
  /** Resolves once this node's HTTPS API uses a server certificate from the current API CA. */
  readonly refreshCertificates: () => Promise<void>
  /** Imports a module between two steps (`server/steps.ts`), so that it is never left half loaded. */
  readonly load: <T>(load: () => Promise<T>) => Promise<T>
  /** Runs a synchronous change between two steps, so that it is neither broken off nor repeated. */
  readonly act: <T>(work: () => T) => Promise<T>
  readonly wallMs: () => number
  /** The oldest API version that clients may use. 140 stands for 1.40. */
  readonly versionMin: number
  /** Headers that every reply contains, as in Docker. */
  readonly headers: Readonly<Record<string, string>>
}

export type Answer = {
  /** The person whom the body of a public request has identified. The audit log names them. */
  readonly caller?: ApiCaller | undefined
} & (
  | {
      readonly kind: 'text'
      readonly status: number
      readonly contentType: string
      readonly text: string
      readonly headers?: Readonly<Record<string, string>>
    }
  | {
      readonly kind: 'stream'
      readonly contentType: string
      readonly headers?: Readonly<Record<string, string>>
      /**
       * Returns the body of the reply as a stream, after the headers have been sent. `signal` is
       * aborted when the client disconnects, and the stream must then end.
       */
      readonly open: (signal: AbortSignal) => AsyncIterable<Uint8Array>
    }
)

/**
 * Specifies who may call a route. `public` routes need no credentials, and `authenticated` routes
 * accept any valid credentials.
 */
export type RoutePermission = Permission | 'public' | 'authenticated' | 'admin'

export type Route = {
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'DELETE'
  readonly path: string
  /**
   * The permission required to call the route. For Docker's routes, it is listed in
   * `access/permissions.ts`. A route without a permission is admin-only.
   */
  readonly permission?: RoutePermission
  /**
   * Handles a request. The `api.backend` that it gets is restricted to the caller's permissions
   * (`access/scoped-backend.ts`).
   */
  readonly answer: (api: Api, ask: ApiRequest) => Promise<Answer>
  /** The declaration of a route that is not Docker's (`serve.ts`). */
  readonly operation?: Operation
  /**
   * If true, the request is exempt from the usual timeout. This is for slow operations, such as
   * joining a swarm.
   */
  readonly isPatient?: boolean | ((ask: ApiRequest) => boolean)
  /**
   * If true, the request body is a stream of bytes of any length, such as an uploaded archive, and
   * its `body` is an AsyncIterable. Otherwise, the body is JSON.
   */
  readonly isStreamed?: boolean
}

/**
 * Describes how to serve a connection after a request has upgraded it to a two-way stream, for
 * example for `docker exec`.
 */
export type Takeover = {
  /** The value of the `Upgrade` header in the reply. The default is `tcp`. */
  readonly protocol?: 'h2c'
  readonly contentType: string
  /** If true, a WebSocket sends the output as text messages instead of binary messages. */
  readonly isText?: boolean
  /**
   * If true, closing the WebSocket only ends the container's stdin, like a TCP half-close. If
   * false, the client counts as disconnected at once.
   */
  readonly endsInput?: boolean
  /**
   * Runs the two-way stream, such as an attach or exec session, on the client's upgraded HTTP
   * connection. The promise resolves when the connection can be closed.
   */
  readonly run: (connection: Duplex) => Promise<void>
}

export type TakeoverRoute = {
  readonly path: string
  readonly permission?: RoutePermission
  /** If true, the request is a WebSocket handshake instead of a POST with `Upgrade: tcp`. */
  readonly isWebSocket?: boolean
  /**
   * The value of the `Upgrade` header that a client must send for this route. The default is `tcp`.
   */
  readonly protocol?: 'h2c'
  readonly take: (api: Api, ask: ApiRequest) => Promise<Takeover>
}

/**
 * Returns the cluster state for a read request. The `consistency` query parameter selects
 * `linearizable`, which includes all acknowledged writes, or `stale`, which is this manager's
 * current copy.
 */
export async function readView(api: Api, ask: ApiRequest): Promise<View> {
  const consistency = ask.query.get('consistency') ?? 'linearizable'
  if (consistency !== 'linearizable' && consistency !== 'stale')
    throw refusal(`invalid consistency "${consistency}", use linearizable or stale`)
  return api.backend.read(consistency)
}

export function jsonText(text: string, status = 200): Answer {
  return { kind: 'text', status, contentType: 'application/json', text: `${text}\n` }
}

export function json(value: JsonObject | readonly unknown[] | string, status = 200): Answer {
  return jsonText(JSON.stringify(value), status)
}

/** Returns a successful reply whose body is exactly `text`. */
export function whole(text: string, contentType: string, headers: Api['headers'] = {}): Answer {
  return { kind: 'text', status: 200, contentType, text, headers }
}

export function done(status = 200): Answer {
  return { kind: 'text', status, contentType: 'text/plain', text: '' }
}

/** Returns a streaming reply that aborts `leaving` when the client disconnects. */
export function streamed(
  leaving: AbortController,
  open: () => AsyncIterable<Uint8Array>,
  contentType = 'application/json',
): Answer {
  return {
    kind: 'stream',
    contentType,
    open: (signal) => {
      if (signal.aborted) leaving.abort()
      signal.addEventListener('abort', () => leaving.abort(), { once: true })
      return open()
    },
  }
}

/** Encodes one line of a streamed JSON reply. */
export function encodeJsonLine(value: JsonObject): Uint8Array {
  return Buffer.from(`${JSON.stringify(value)}\n`)
}
