/**
 * Guard authorises each request before the request's body is read. It gives the route an `Api`
 * limited to the caller's rights, and terminates open requests when the caller loses those rights.
 * It also collects each request's details for the audit log (`auditor.ts`).
 */
import type { IncomingMessage } from 'node:http'
import { defined } from '../../lib/assert.ts'
import { isEqual } from '../../lib/equal.ts'
import { isCode } from '../../lib/errors.ts'
import {
  ADMIN,
  type ApiCaller,
  checkAdmin,
  checkMay,
  NOBODY,
} from '../../manager/model/access/access.ts'
import { checkGrants, listNeededGrants } from '../../manager/model/access/grants.ts'
import type { WorkBudget } from '../../manager/store/work-budget.ts'
import { withAcceptedLosses } from '../access/accepted-losses.ts'
import { findDelegation, withCommit } from '../access/delegation.ts'
import { findPermission, type Guarded } from '../access/permissions.ts'
import { scopeBackend, signBackend } from '../access/scoped-backend.ts'
import { ExecTable } from '../containers/exec-table.ts'
import { findStandalone } from '../containers/standalone-task.ts'
import type { HttpError } from '../errors.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'
import { findContainer } from '../routes/containers/containers.ts'
import { type Attempt, Auditor, newAttempt } from './auditor.ts'
import { authenticate } from './authenticate.ts'
import { Budgets, keyOfCaller, type Take } from './budgets.ts'
import { checkClient } from './client-floor.ts'
import { destroyLater } from './destroy-later.ts'
import { Guests } from './guests.ts'
import { checkSessionRequest } from './session-limits.ts'
import { stepApi } from './stepped-api.ts'
import { SteppedRequest, StepQueue } from './steps.ts'

/** How often the credentials of open requests are checked again, in milliseconds. */
const RECHECK_MS = 1_000
const REFUSAL_MS = 1_000

export type Admission = {
  readonly api: Api
  readonly caller: ApiCaller
  readonly take: Take
  /** Counts bytes against the caller's budget until the request ends. Throws if there is no room. */
  readonly hold: (bytes: number) => void
  /** Runs the route within the budget of processor time. A repeatable route may start twice. */
  readonly run: <T>(route: () => Promise<T>, isRepeatable: boolean) => Promise<T>
}

/**
 * The object to destroy in order to end an open request: the HTTP response, or the socket if the
 * connection was upgraded.
 */
type Closable = {
  readonly destroyed: boolean
  destroy(): void
  once(event: 'close', listener: () => void): void
}
type OpenRequest = { readonly request: IncomingMessage; readonly caller: ApiCaller }

export class Guard {
  readonly guests: Guests = new Guests()
  readonly #api: Api
  /**
   * The `docker exec` instances created by non-administrators. Each caller has a separate table, so
   * that one caller cannot start another's instance.
   */
  readonly #execs = new Map<string, ExecTable>()
  readonly #auditor: Auditor
  readonly #steps: StepQueue | undefined
  readonly #budgets = new Budgets()
  readonly #attempts = new WeakMap<IncomingMessage, Attempt>()
  readonly #openRequests = new Map<Closable, OpenRequest>()
  #timer: NodeJS.Timeout | undefined

  constructor(api: Api, budget?: WorkBudget) {
    this.#api = api
    this.#steps = budget && new StepQueue(budget)
    this.#auditor = new Auditor(api)
  }

  /**
   * Authenticates the request and checks the permission that its route requires. If no route is
   * given, any authenticated caller is allowed. The request counts against the caller's budget
   * until `connection` closes.
   */
  async admit(
    request: IncomingMessage,
    connection: Closable,
    route: Guarded | undefined,
    params: ApiRequest['params'] = {},
  ): Promise<Admission> {
    const attempt = newAttempt(request, route, params)
    this.#attempts.set(request, attempt)
    checkClient(request)
    const permission = route === undefined ? 'authenticated' : (findPermission(route) ?? 'admin')
    const caller = await authenticate(this.#api, request).catch((error: unknown) => {
      const isAnonymous = isCode(error, 'unauthenticated')
      if (permission === 'public' && isAnonymous) return NOBODY
      throw error
    })
    attempt.caller = caller
    if (caller.isSession === true) checkSessionRequest(request, route, caller)
    const { socket } = request
    const take = this.#budgets.of(caller, socket.remoteAddress)
    if (caller !== NOBODY && this.guests.delete(socket)) countConnection(socket, take)
    if (permission === 'admin') checkAdmin(caller, `call ${route?.method} ${route?.path}`)
    else if (permission !== 'public' && permission !== 'authenticated') checkMay(caller, permission)
    this.#auditor.checkRoom(attempt)
    const held = [take('requests', 1)]
    const release = (): void => {
      for (const giveBack of held.splice(0)) giveBack()
    }
    const isOver = (): boolean => connection.destroyed || socket.destroyed
    connection.once('close', release)
    if (isOver()) release()
    this.#watch(request, connection, caller)
    const hold = (bytes: number): void => {
      if (!isOver()) held.push(take('bytes', bytes))
    }
    const stepped = route && this.#newStepped(caller, socket.remoteAddress, route)
    const own = stepped ? stepApi(this.#api, stepped) : this.#api
    // This wrapper is the innermost one, so the others need not pass the names on.
    const scoped = this.#scope(withAcceptedLosses(own, request), caller, take)
    const delegation = findDelegation(socket)
    const api = delegation ? { ...scoped, backend: withCommit(scoped.backend, delegation) } : scoped
    const run: Admission['run'] = (work, isRepeatable) => stepped?.run(work, isRepeatable) ?? work()
    return { api, caller, take, hold, run }
  }

  #newStepped(
    caller: ApiCaller,
    address: string | undefined,
    route: Guarded,
  ): SteppedRequest | undefined {
    const spender = {
      caller: caller === NOBODY ? (address ?? '') : keyOfCaller(caller),
      action: `${route.method} ${route.path}`,
      isAdmin: caller.isAdmin,
    }
    return this.#steps?.budget.needsLimit(spender)
      ? new SteppedRequest(this.#steps, spender)
      : undefined
  }

  /** Writes the summaries of the requests that the audit log has left out so far. */
  close(): void {
    this.#auditor.flush()
  }

  /**
   * Runs the second stage of permission checks: those that depend on the request body or the target
   * object.
   */
  async prepare(request: IncomingMessage, api: Api, ask: ApiRequest): Promise<ApiRequest> {
    const attempt = defined(this.#attempts.get(request), 'the admission of the request')
    await this.#auditor.describe(attempt, api, ask)
    return checkExecAccess(api, defined(attempt.route, 'the route'), ask)
  }

  /** Passes the result of a request to the audit log. Only the first call for a request counts. */
  record(request: IncomingMessage, result: HttpError, caller?: ApiCaller): void {
    const attempt = this.#attempts.get(request)
    this.#attempts.delete(request)
    if (attempt !== undefined)
      this.#auditor.record({ ...attempt, caller: caller ?? attempt.caller }, result)
  }

  /**
   * Watches a long-running request. `caller` holds the rights that the request started with. The
   * connection is closed as soon as the request's credentials no longer grant those rights.
   */
  #watch(request: IncomingMessage, connection: Closable, caller: ApiCaller): void {
    if (caller === NOBODY || request.socket.destroyed) return
    // The administrator on the local socket needs no periodic check, because it has no credentials
    // that could expire or be revoked.
    if (caller === ADMIN) return
    this.#openRequests.set(connection, { request, caller })
    connection.once('close', () => this.#openRequests.delete(connection))
    this.#timer ??= setInterval(() => this.#recheck(), RECHECK_MS).unref()
  }

  #recheck(): void {
    if (this.#openRequests.size === 0) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    for (const [connection, { request, caller }] of this.#openRequests) {
      const end = (): void => {
        this.#openRequests.delete(connection)
        connection.destroy()
      }
      authenticate(this.#api, request).then((now) => {
        if (!isEqual(rightsOf(now), rightsOf(caller))) end()
      }, end)
    }
  }

  #scope(api: Api, caller: ApiCaller, take: Take): Api {
    if (caller.isAdmin && caller.tokenId === '') return api
    if (caller.isAdmin) return { ...api, backend: signBackend(api.backend, caller) }
    const backend = scopeBackend(api.backend, caller, () => take('containerStreams', 1))
    // A command that was created before the token's scope or grants changed must not start afterwards.
    const { tokenId, narrowedTo, person, stacks, labels, grants } = caller
    const key = JSON.stringify([tokenId, narrowedTo, person, stacks, [...labels], grants])
    const execs = this.#execs.get(key) ?? new ExecTable(api.wallMs)
    if (caller.allowed.has('container:exec')) this.#execs.set(key, execs)
    return { ...api, backend, execs }
  }
}

function countConnection(socket: IncomingMessage['socket'], take: Take): void {
  try {
    const giveBack = take('connections', 1)
    if (socket.destroyed) giveBack()
    else socket.once('close', giveBack)
  } catch (error) {
    // The client gets the error before its connection is closed.
    destroyLater(socket, REFUSAL_MS)
    throw error
  }
}

function rightsOf(caller: ApiCaller): readonly unknown[] {
  const { tokenId, isAdmin, allowed, stacks, labels, grants } = caller
  return [tokenId, isAdmin, stacks, labels, grants, ...allowed]
}

/**
 * Authorizes a request that accesses the inside of a container, such as `docker exec` or `docker
 * cp`. The caller must be allowed to use the container's privileges, mounts, networks, secrets and
 * configs.
 *
 * Returns a copy of the request that names the container by its full ID. This ensures that the
 * route acts on the container that was checked.
 */
async function checkExecAccess(api: Api, route: Guarded, ask: ApiRequest): Promise<ApiRequest> {
  const { caller, params } = ask
  if (caller.isAdmin || findPermission(route) !== 'container:exec') return ask
  if (!route.path.includes('/containers/:id')) return ask
  const task = await findContainer(api, params['id'] ?? '')
  // Access to a task's container requires the same permissions as deploying the task. Only a
  // manager has the cluster state to compute these permissions. On a worker, and for standalone
  // containers, the caller needs the `privileged` permission.
  const isKnown = findStandalone(api, task) === undefined && api.backend.local().isManager
  const needed = isKnown
    ? listNeededGrants(await api.backend.read('stale'), caller, task.spec)
    : ['privileged']
  checkGrants(caller, needed, `enter container ${params['id']}`)
  return { ...ask, params: { ...params, id: task.id } }
}
