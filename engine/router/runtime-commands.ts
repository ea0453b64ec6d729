/**
 * Compares a running HAProxy worker with the plan, and returns the runtime commands that bring it
 * up to date. It also decides when a reload is needed instead. `answers.ts` reads a worker's state.
 *
 * A task that leaves is put into maintenance, and stays until the next reload. Before version 3.0,
 * `del server` can free a server that a request still refers to.
 */
import { CERTIFICATE_LIST, type CertificateFile, formatListEntry } from './certificates.ts'
import { WAITS } from './new-guards.ts'
import { type Backend, formatServer, LIVE_MAP, type ServerPlan } from './servers.ts'

/** A reload is faster than the commands for more certificates than this. */
const CERTIFICATE_CHANGES_MAX = 20
/** A reload clears the servers in maintenance once there are more than this. */
const RETIRED_MAX = 1_000

export type ServerState = { readonly weight: number; readonly isReady: boolean }

export type WorkerState = {
  /** The version of its configuration. */
  readonly version: string
  /** Whether the program is older than HAProxy 3.0. */
  readonly isBeforeVersion3: boolean
  /** All backends, each with its servers by task ID. */
  readonly backends: ReadonlyMap<string, ReadonlyMap<string, ServerState>>
  readonly values: ReadonlyMap<string, string>
}

const retiredCounts: WeakMap<object, number> = new WeakMap()

/** Returns the worker with only the backends that may differ from `plan`, although it had `last`. */
export function narrowWorker(
  worker: WorkerState,
  plan: ServerPlan,
  last: ServerPlan | undefined,
): WorkerState {
  const backends = new Map<string, ReadonlyMap<string, ServerState>>()
  for (const [name, servers] of worker.backends) {
    const backend = plan.backends.get(name)
    const isSettled = backend
      ? backend === last?.backends.get(name)
      : servers.size === countRetired(servers)
    if (!isSettled) backends.set(name, servers)
  }
  return { ...worker, backends }
}

/** Returns the commands for the current worker: first for new guards, then new tasks, then removals. */
export function listTaskCommands(worker: WorkerState, plan: ServerPlan): readonly string[] {
  const guards: string[] = []
  const commands: string[] = []
  const removals: string[] = []
  let all: ReadonlySet<string> | undefined
  const listAll = (): ReadonlySet<string> =>
    (all ??= new Set([...plan.tasks.byService.values()].flat().map(({ id }) => id)))
  for (const [name, present] of worker.backends) {
    const backend = plan.backends.get(name)
    if (backend !== undefined) commands.push(...listAdditions(name, backend, present))
    // A route that has changed or gone keeps its tasks until the reload.
    const kept = backend && new Set(backend.servers.map(({ taskId }) => taskId))
    for (const [taskId, { isReady }] of present)
      if (isReady && !(kept ?? listAll()).has(taskId))
        removals.push(`set server ${name}/${taskId} state maint`)
  }
  for (const [key, value] of plan.values) {
    const verb = worker.values.has(key) ? 'set' : 'add'
    const list = value === WAITS ? guards : commands
    if (worker.values.get(key) !== value) list.push(`${verb} map ${LIVE_MAP} ${key} ${value}`)
  }
  for (const key of worker.values.keys())
    if (!plan.values.has(key)) commands.push(`del map ${LIVE_MAP} ${key}`)
  return [...guards, ...commands, ...removals]
}

/**
 * Returns the commands that give the current worker these certificates, or undefined if a reload
 * should do it. `present` has the names of the files that the worker has, without the fallback.
 */
export function listCertificateCommands(
  present: ReadonlySet<string>,
  wanted: readonly CertificateFile[],
): readonly string[] | undefined {
  const names = new Set(wanted.map(({ name }) => name))
  const added = wanted.filter(({ name }) => !present.has(name))
  const removed = [...present].filter((name) => !names.has(name))
  if (added.length + removed.length > CERTIFICATE_CHANGES_MAX) return undefined
  return [
    ...added.flatMap((file) => [
      `new ssl cert ${file.name}`,
      `set ssl cert ${file.name} <<\n${file.pem}`,
      `commit ssl cert ${file.name}`,
      `add ssl crt-list ${CERTIFICATE_LIST} <<\n${formatListEntry(file)}\n`,
    ]),
    ...removed.flatMap((name) => [
      `del ssl crt-list ${CERTIFICATE_LIST} ${name}`,
      `del ssl cert ${name}`,
    ]),
  ]
}

/** Returns whether the current worker must be replaced to serve the configuration of `version`. */
export function needsReload(worker: WorkerState, version: string): boolean {
  let retired = 0
  for (const servers of worker.backends.values()) retired += countRetired(servers)
  return worker.version !== version || retired > RETIRED_MAX
}

function countRetired(servers: ReadonlyMap<string, ServerState>): number {
  return retiredCounts.getOrInsertComputed(
    servers,
    () => [...servers.values()].filter(({ isReady }) => !isReady).length,
  )
}

/**
 * Returns whether the commands should be followed by a reload. Before version 3.0, a server that a
 * command has added uses each HTTP/2 connection for only one request.
 */
export function slowsHttp2(worker: WorkerState, commands: readonly string[]): boolean {
  return worker.isBeforeVersion3 && commands.some((each) => /^add server .* h2\b/.test(each))
}

function listAdditions(
  name: string,
  { route, servers }: Backend,
  present: ReadonlyMap<string, ServerState>,
): readonly string[] {
  return servers.flatMap((server) => {
    const [path, state] = [`${name}/${server.taskId}`, present.get(server.taskId)]
    const commands: string[] = []
    if (state === undefined) {
      commands.push(`add server ${path} ${formatServer(route, server)}`)
      // A new server has no cookie until the backend computes all of them again.
      if (route.stickyCookie !== '') commands.push(`enable dynamic-cookie backend ${name}`)
    } else if (state.weight !== server.weight)
      commands.push(`set server ${path} weight ${server.weight}`)
    if (state?.isReady !== true) commands.push(`set server ${path} state ready`)
    return commands
  })
}
