/**
 * Auditor decides which requests are recorded in the audit log, and what an entry contains
 * (docs/audit-log.md). An entry contains the route and the name of the affected object. It never
 * contains a request body, a query string or an error message, because these can contain secret
 * data.
 */
import type { IncomingMessage } from 'node:http'
import { formatLifetime } from '../../lib/amount.ts'
import { type ApiCaller, NOBODY } from '../../manager/model/access/access.ts'
import { describeLogin } from '../../manager/model/logins/logins.ts'
import { formatTaskName } from '../../manager/model/naming.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import type { View } from '../../manager/store/view.ts'
import { OVER_BUDGET } from '../../manager/store/work-budget.ts'
import type { AuditEntry } from '../../rules/api/access.ts'
import { listAcceptedLosses } from '../access/accepted-losses.ts'
import { findDelegation } from '../access/delegation.ts'
import { findPermission, type Guarded } from '../access/permissions.ts'
import type { HttpError } from '../errors.ts'
import { isSet, parseQuery } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'
import { describeQuota } from '../shape/quota.ts'
import { findMember } from '../shape/shape.ts'
import { AuditLimits } from './audit-limits.ts'
import { keyOfCaller } from './budgets.ts'
import { findForwarded } from './forwarded-caller.ts'
import { isTrusted } from './listen.ts'

const TEXT_LENGTH_MAX = 300
const DEPLOYMENT = /^\/tsswarm\/v1\/stacks\/:name(?:\/preview)?$/

type PreviewDetails = Pick<AuditEntry, 'Expires' | 'DataFrom' | 'Outbound' | 'Allowed'>
const ALLOWED = {
  Public: 'public',
  AllowUncleaned: 'uncleaned',
  AllowInconsistent: 'inconsistent',
  AllowShared: 'shared',
  CopySecrets: 'secrets',
}
/** The query parameters that can hold the name of the object that a request affects. */
const NAME_PARAMETERS = ['name', 'fromImage', 'repo', 't']
/**
 * Routes that the audit log skips, because they change nothing or are part of a command that was
 * already recorded. The plan of a Compose file is recorded, because it reads stored variables.
 */
const UNRECORDED =
  /\/(?:resize|(?<!\/file\/)plan|connection|passes|sign-in\/(?:start|renew))$|^\/exec\/:id\/json$/

/** An in-flight request. Its fields are filled in as it is processed. */
export type Attempt = {
  readonly request: IncomingMessage
  /** Node.js clears `request.socket` if a route stops reading the body. */
  readonly socket: IncomingMessage['socket']
  readonly route: Guarded | undefined
  readonly params: ApiRequest['params']
  caller: ApiCaller
  /** Whether the request was admitted and read, so that its route may have run. */
  isRun: boolean
  subject: Pick<AuditEntry, 'Object' | 'Command' | 'Port' | 'Quota' | 'AcceptedLosses'> &
    PreviewDetails
}

export function newAttempt(
  request: IncomingMessage,
  route: Guarded | undefined,
  params: ApiRequest['params'] = {},
): Attempt {
  return {
    request,
    socket: request.socket,
    route,
    params,
    caller: NOBODY,
    isRun: false,
    subject: { Object: referenceOf(params) },
  }
}

export class Auditor {
  readonly #api: Api
  readonly #hostname: string
  readonly #limits: AuditLimits

  constructor(api: Api) {
    this.#api = api
    this.#limits = new AuditLimits(api)
    this.#hostname = api.backend.local().hostname
  }

  /**
   * Captures the affected object's name for the audit log. This runs before the request is handled,
   * because the request may remove the object.
   */
  async describe(attempt: Attempt, api: Api, ask: ApiRequest): Promise<void> {
    attempt.isRun = true
    if (!isRecorded(attempt)) return
    const path = attempt.route?.path ?? ''
    const given = findSavedImage(attempt) ?? findLogin(path, ask) ?? referenceOf(ask.params)
    const reference = path.includes('/exec/:id') ? (api.execs.find(given)?.taskId ?? given) : given
    const view =
      reference === '' ? undefined : await api.backend.read('stale').catch(() => undefined)
    const command = path.endsWith('/exec') ? findMember(ask.body, 'Cmd') : undefined
    const [program] = Array.isArray(command) ? command : []
    const port = path.endsWith('/forward') ? Number(ask.query.get('port') ?? Number.NaN) : undefined
    const losses = listAcceptedLosses(ask)
    attempt.subject = {
      Object: (view && findName(view, reference)) || reference || findNewName(ask),
      ...(Number.isSafeInteger(port) && { Port: port }),
      ...(losses.length > 0 && { AcceptedLosses: losses }),
      ...(path.startsWith('/tsswarm/v1/tokens') && describeQuota(ask.body)),
      ...(DEPLOYMENT.test(path) && describePreview(ask.body)),
      ...(path.endsWith('/volumes/:name/restore') && describeRestore(ask.body)),
      ...(typeof program === 'string' && {
        Command: program.split(/\s/)[0]?.slice(0, TEXT_LENGTH_MAX) ?? '',
      }),
    }
  }

  /**
   * Throws SwarmError `resource-exhausted` if the request must be recorded and its caller has
   * filled its share of the log. Administrators have no such limit.
   */
  checkRoom(attempt: Attempt): void {
    if (attempt.caller.isAdmin || !isRecorded(attempt) || isMinor(attempt)) return
    this.#limits.checkRoom(keyOfCaller(attempt.caller))
  }

  record(attempt: Attempt, { status, message }: HttpError): void {
    const { caller, subject } = attempt
    const isDenied = status === 401 || status === 403
    const isEnded = status === 503 && message.includes(OVER_BUDGET)
    if (!isDenied && !isEnded && !isRecorded(attempt)) return
    const entry: AuditEntry = {
      Time: new Date(this.#api.wallMs()).toISOString(),
      Node: this.#hostname,
      User: caller.name,
      Role: caller.role,
      TokenID: caller === NOBODY ? '' : caller.tokenId,
      ...(caller.job !== undefined && { Job: caller.job }),
      ...(caller.person !== undefined && { Person: caller.person }),
      From: findOrigin(attempt),
      Action: formatAction(attempt),
      ...subject,
      Object: subject.Object.slice(0, TEXT_LENGTH_MAX),
      Result: isDenied ? 'denied' : status < 400 ? 'ok' : 'failed',
      Status: status,
      ...(isDenied && { Reason: message.slice(0, TEXT_LENGTH_MAX) }),
      ...(isEnded && { Reason: OVER_BUDGET }),
    }
    const key = keyOfCaller(caller)
    // A request that never reached its route has had no effect.
    const isIdle = !caller.isAdmin && !attempt.isRun
    if (isDenied) this.#limits.appendMinor(`${key} denied`, entry)
    else if (isIdle) this.#limits.appendMinor(`${key} refused`, entry)
    else if (isMinor(attempt) || !isRecorded(attempt))
      this.#limits.appendMinor(`${key} ${entry.Action} ${entry.Result}`, entry)
    else this.#limits.append(key, entry)
  }

  flush(): void {
    this.#limits.flush()
  }
}

/**
 * Returns whether the audit log records this request. It records all writes, plus reads that look
 * inside a container, export an image, or return the unlock key or the join tokens.
 */
function isRecorded(attempt: Attempt): boolean {
  const { route, caller } = attempt
  if (route === undefined || UNRECORDED.test(route.path)) return false
  const permission = findPermission(route) ?? 'admin'
  if (permission === 'container:exec' || route.path === '/swarm/unlockkey') return true
  if (route.path === '/swarm') return caller.isAdmin && caller.isSession !== true
  if (route.path === '/images/get' || findSavedImage(attempt) !== undefined) return true
  return route.method !== 'GET' && route.method !== 'HEAD' && !permission.endsWith(':read')
}

/**
 * Returns whether a recorded request leaves the cluster unchanged, and is either open to every
 * caller or often repeated by tools.
 */
function isMinor(attempt: Attempt): boolean {
  const { route } = attempt
  const permission = route && findPermission(route)
  const isOpen = permission === 'public' || permission === 'authenticated'
  return isOpen || route?.path === '/swarm' || isPlan(attempt)
}

/** Only a route that declares the parameter `plan` obeys it. */
function isPlan({ request, route }: Attempt): boolean {
  return (
    route?.operation?.query?.entries['plan'] !== undefined && isSet(parseQuery(request.url), 'plan')
  )
}

function describeRestore(body: unknown): PreviewDetails {
  const given = findMember(body, 'DataFrom')
  const stacks = Array.isArray(given) ? given.filter((each) => typeof each === 'string') : []
  return stacks.length > 0 ? { DataFrom: stacks.join(', ').slice(0, TEXT_LENGTH_MAX) } : {}
}

function describePreview(body: unknown): PreviewDetails {
  const seconds = findMember(body, 'ExpiresSeconds')
  const isGiven = typeof seconds === 'number' && seconds > 0 && seconds < 2 ** 32
  const source = findMember(body, 'DataFrom')
  const Allowed = Object.entries(ALLOWED).flatMap(([key, word]) =>
    findMember(body, key) === true ? word : [],
  )
  return {
    ...(isGiven && { Expires: formatLifetime(seconds) }),
    ...(typeof source === 'string' && { DataFrom: source.slice(0, TEXT_LENGTH_MAX) }),
    ...(findMember(body, 'AllowOutbound') === true && { Outbound: true }),
    ...(Allowed.length > 0 && { Allowed }),
  }
}

function findSavedImage({ route, params }: Attempt): string | undefined {
  if (route?.method !== 'GET' || route.path !== '/images/*') return undefined
  return /^(.+)\/get$/.exec(params['*'] ?? '')?.[1]
}

function findLogin(path: string, { params, query }: ApiRequest): string | undefined {
  if (path !== '/tsswarm/v1/registries/:name') return undefined
  return describeLogin({ registry: referenceOf(params), stack: query.get('stack') ?? '' })
}

function formatAction(attempt: Attempt): string {
  const { request, route } = attempt
  if (route === undefined) return `${request.method}`
  if (findSavedImage(attempt) !== undefined) return 'GET /images/:name/get'
  return `${route.method} ${route.path}${isPlan(attempt) ? '?plan=1' : ''}`
}

function findOrigin({ request, socket }: Attempt): string {
  if (findDelegation(socket) !== undefined) return 'swarm'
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
  return names.find((name) => typeof name === 'string') ?? query.getAll('names').join(' ')
}

function findName(view: View, id: string): string | undefined {
  const [node, task] = [view.nodes.get(id), view.tasks.get(id)]
  if (node !== undefined) return nameOfNode(node)
  if (task !== undefined) return formatTaskName(task)
  const named = [view.services, view.secrets, view.configs, view.networks]
  const object = named.map((table) => table.get(id)).find((each) => each !== undefined)
  return object?.spec?.annotations?.name ?? view.tokens.get(id)?.name
}
