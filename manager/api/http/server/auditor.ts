/**
 * Auditor decides which requests are recorded in the audit log, and what an entry contains
 * (docs/access.md). An entry contains the route and the name of the affected object. It never
 * contains a request body, a query string or an error message, because these can contain secret
 * data.
 */
import type { IncomingMessage } from 'node:http'
import { type ApiCaller, NOBODY } from '../../../model/access.ts'
import { formatTaskName } from '../../../model/naming.ts'
import { nameOfNode } from '../../../model/node.ts'
import type { View } from '../../../store/view.ts'
import type { AuditEntry } from '../../audit-log.ts'
import type { HttpError } from '../errors.ts'
import { findPermission, type Guarded } from '../permissions.ts'
import type { Api, ApiRequest } from '../route.ts'
import { describeQuota } from '../shape/quota.ts'
import { findMember } from '../shape/shape.ts'
import { findForwarded } from './forwarded-caller.ts'
import { isTrusted } from './listen.ts'

const TEXT_LENGTH_MAX = 300
/**
 * The maximum number of denied requests that the audit log records per caller and period. Without a
 * limit, anybody could push older entries out of the log by sending wrong tokens.
 */
const DENIALS_MAX = 10
const DENIALS_PERIOD_MS = 60_000
/** The query parameters that can hold the name of the object that a request affects. */
const NAME_PARAMETERS = ['name', 'fromImage', 'repo', 't']
/**
 * Routes that the audit log skips, because they change nothing or are part of a command that was
 * already recorded.
 */
const UNRECORDED = /\/(?:resize|plan|connection)$|^\/exec\/:id\/json$/

type Denials = { startMs: number; count: number; skipped: number }

/** An in-flight request. Its fields are filled in as it is processed. */
export type Attempt = {
  readonly request: IncomingMessage
  readonly route: Guarded | undefined
  caller: ApiCaller
  subject: Pick<AuditEntry, 'Object' | 'Command' | 'Quota'>
}

export function newAttempt(
  request: IncomingMessage,
  route: Guarded | undefined,
  params: ApiRequest['params'] = {},
): Attempt {
  return { request, route, caller: NOBODY, subject: { Object: referenceOf(params) } }
}

export class Auditor {
  readonly #api: Api
  readonly #hostname: string
  readonly #denials = new Map<string, Denials>()

  constructor(api: Api) {
    this.#api = api
    this.#hostname = api.backend.local().hostname
  }

  /**
   * Captures the affected object's name for the audit log. This runs before the request is handled,
   * because the request may remove the object.
   */
  async describe(attempt: Attempt, api: Api, ask: ApiRequest): Promise<void> {
    if (!isRecorded(attempt)) return
    const path = attempt.route?.path ?? ''
    const given = referenceOf(ask.params)
    const reference = path.includes('/exec/:id') ? (api.execs.find(given)?.taskId ?? given) : given
    const view =
      reference === '' ? undefined : await api.backend.read('stale').catch(() => undefined)
    const command = path.endsWith('/exec') ? findMember(ask.body, 'Cmd') : undefined
    const [program] = Array.isArray(command) ? command : []
    attempt.subject = {
      Object: (view && findName(view, reference)) || reference || findNewName(ask),
      ...(path === '/tsswarm/v1/tokens' && describeQuota(ask.body)),
      ...(typeof program === 'string' && {
        Command: program.split(/\s/)[0]?.slice(0, TEXT_LENGTH_MAX) ?? '',
      }),
    }
  }

  record(attempt: Attempt, { status, message }: HttpError): void {
    const { request, route, caller, subject } = attempt
    const isDenied = status === 401 || status === 403
    if (!isDenied && !isRecorded(attempt)) return
    const isLimited = isDenied || (caller === NOBODY && status >= 400)
    const skipped = isLimited ? this.#countDenial(caller) : 0
    if (skipped === undefined) return
    this.#api.audit.append({
      Time: new Date(this.#api.wallMs()).toISOString(),
      Node: this.#hostname,
      ...{ User: caller.name, Role: caller.role, TokenID: caller === NOBODY ? '' : caller.tokenId },
      From: findOrigin(request),
      Action: route === undefined ? `${request.method}` : `${route.method} ${route.path}`,
      ...{ ...subject, Object: subject.Object.slice(0, TEXT_LENGTH_MAX) },
      Result: isDenied ? 'denied' : status < 400 ? 'ok' : 'failed',
      Status: status,
      ...(isDenied && { Reason: message.slice(0, TEXT_LENGTH_MAX) }),
      ...(skipped > 0 && { Skipped: skipped }),
    })
  }

  /**
   * Applies the rate limit for logging a caller's denied requests. Returns undefined if the caller
   * is over the limit, in which case this denial must not be logged. Otherwise, returns the number
   * of denials skipped since the last logged one.
   */
  #countDenial({ tokenId }: ApiCaller): number | undefined {
    const nowMs = this.#api.wallMs()
    const denials = this.#denials.get(tokenId) ?? { startMs: nowMs, count: 0, skipped: 0 }
    this.#denials.set(tokenId, denials)
    if (Math.abs(nowMs - denials.startMs) >= DENIALS_PERIOD_MS)
      Object.assign(denials, { startMs: nowMs, count: 0 })
    denials.count += 1
    const { skipped } = denials
    denials.skipped = denials.count > DENIALS_MAX ? skipped + 1 : 0
    return denials.count > DENIALS_MAX ? undefined : skipped
  }
}

/**
 * Returns whether the audit log records this request. It records all writes, plus reads that look
 * inside a container or return the unlock key.
 */
function isRecorded({ route }: Attempt): boolean {
  if (route === undefined || UNRECORDED.test(route.path)) return false
  const permission = findPermission(route) ?? 'admin'
  if (permission === 'container:exec' || route.path === '/swarm/unlockkey') return true
  return route.method !== 'GET' && route.method !== 'HEAD' && !permission.endsWith(':read')
}

function findOrigin(request: IncomingMessage): string {
  const { socket } = request
  const address = socket.remoteAddress ?? 'socket'
  try {
    return (isTrusted(socket) && findForwarded(request)?.from) || address
  } catch {
    // A request with a malformed header is recorded too.
    return address
  }
}

function referenceOf(params: ApiRequest['params']): string {
  return params['id'] ?? params['name'] ?? params['*'] ?? ''
}

function findNewName({ body, query }: ApiRequest): string {
  const names = [findMember(body, 'Name'), ...NAME_PARAMETERS.map((name) => query.get(name))]
  return names.find((name) => typeof name === 'string') ?? ''
}

function findName(view: View, id: string): string | undefined {
  const [node, task] = [view.nodes.get(id), view.tasks.get(id)]
  if (node !== undefined) return nameOfNode(node)
  if (task !== undefined) return formatTaskName(task)
  const named = [view.services, view.secrets, view.configs, view.networks]
  const object = named.map((table) => table.get(id)).find((each) => each !== undefined)
  return object?.spec?.annotations?.name ?? view.tokens.get(id)?.name
}
