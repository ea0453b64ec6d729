/**
 * Waits for a service to converge, and shows its progress. On a terminal, the lines are redrawn in
 * place. Otherwise, each change is printed on a new line. Ctrl-C stops waiting but does not affect
 * the service. The API is polled five times per second. `progress.ts` computes the lines and
 * decides when the wait ends.
 */

import { isCode, SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, setAt, textAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { World } from '../command.ts'
import { canRedraw, newPaint } from '../text/colour.ts'
import { escapeLine } from '../text/control-characters.ts'
import { findLastError, hasStuckTask } from './attempts.ts'
import { formatNextSteps } from './canary-progress.ts'
import { listClosedWarnings } from './closed-ports.ts'
import type { PollResult } from './poll.ts'
import { newWatch, progressOf, unchangedWatch } from './progress.ts'
import { colourOfState } from './task-progress.ts'
import type { WatchState } from './watch-state.ts'

const POLL_INTERVAL_MS = 200
/**
 * How long the command keeps retrying while the daemon is unreachable or there is no leader. An
 * election or a daemon restart normally takes less time.
 */
export const UNAVAILABLE_MAX_MS = 30_000
const RETRY_MS = 500

export type WaitOptions = {
  readonly id: string
  /** The service's name or ID, as the user typed it. */
  readonly ref: string
  readonly isQuiet: boolean
  /**
   * True if the CLI is waiting for a rollback that the user requested. If false, any rollback is an
   * automatic one, which means that the update failed.
   */
  readonly isRollback?: boolean
  /** Whether the request has changed nothing, so that the status is that of an earlier update. */
  readonly isRepeated?: boolean
  /** Ends the wait without a result. */
  readonly signal?: AbortSignal
}

/**
 * Returns when the service converges or the user interrupts the wait. Throws `failed-precondition`
 * if the update was paused.
 */
export async function waitForService(
  world: World,
  client: Client,
  wait: WaitOptions,
): Promise<{ readonly isInterrupted: boolean }> {
  const interrupted = new AbortController()
  const release = world.onInterrupt(() => interrupted.abort())
  const show = wait.isQuiet ? () => undefined : newDisplay(world)
  const first = wait.isRepeated
    ? unchangedWatch
    : { ...newWatch, wantsRollback: wait.isRollback === true }
  const signal = AbortSignal.any([interrupted.signal, wait.signal ?? interrupted.signal])
  try {
    const watched = { ...wait, first, show, signal }
    const { name, hasConverged, hasCanary } = await watchService(world, client, watched)
    if (hasCanary && !wait.isQuiet) world.print(formatNextSteps(name))
    if (hasConverged || !interrupted.signal.aborted) return { isInterrupted: false }
    world.print(
      `Operation continuing in background.\nUse \`tsswarm service ps ${name}\` to check progress.`,
    )
    return { isInterrupted: true }
  } finally {
    release()
  }
}

/**
 * Polls the service until it converges or the signal is aborted, and returns the service's name.
 * `hasCanary` says that the wait ended with a canary that waits for the user.
 * Throws `failed-precondition` if the service fails.
 */
export async function watchService(
  world: World,
  client: Client,
  wait: {
    readonly id: string
    readonly ref: string
    readonly first: WatchState
    readonly show: (lines: ReadonlyMap<string, string>, hasConverged: boolean) => void
    readonly signal: AbortSignal
    /**
     * An optional callback that ends the wait early. If it returns true, the command reports
     * success regardless of the state of the tasks.
     */
    readonly isOver?: (service: Json, tasks: readonly Json[]) => boolean
    /** Returns the reason why the service can no longer reach its desired state, or undefined. */
    readonly findObstacle?: (service: Json) => string | undefined
    /** Whether the tasks restart without an update, so that the last update's status says nothing. */
    readonly isRestart?: boolean
    readonly onTasks?: (tasks: readonly Json[]) => void
  },
): Promise<{
  readonly name: string
  readonly hasConverged: boolean
  readonly hasCanary?: boolean
}> {
  const look = newPoller(world, client, wait.id)
  let name = wait.ref
  for (let watch = wait.first; !wait.signal.aborted;) {
    const sight = await look()
    if (sight !== undefined) {
      name = textAt(sight.service, 'Spec', 'Name') || wait.ref
      if (wait.isOver?.(sight.service, sight.tasks) === true) return { name, hasConverged: true }
      const obstacle = wait.findObstacle?.(sight.service)
      if (obstacle !== undefined) throw new SwarmError('failed-precondition', obstacle)
      wait.onTasks?.(sight.tasks)
      const service = wait.isRestart
        ? setAt(sight.service, ['UpdateStatus'], undefined)
        : sight.service
      const progress = progressOf(watch, { ...sight, service }, name)
      const lines = new Map([...progress.lines, ...listClosedWarnings(sight.service)])
      wait.show(lines, progress.end?.kind === 'converged')
      if (progress.end?.kind === 'failed') {
        const isStuck = hasStuckTask(progress.watch.attempts, sight.nowMs)
        throw await explainFailure(client, {
          ...wait,
          message: progress.end.message,
          sight,
          isStuck,
        })
      }
      if (progress.end !== undefined)
        return { name, hasConverged: true, hasCanary: progress.end.kind === 'canary' }
      watch = progress.watch
    }
    await world.sleep(POLL_INTERVAL_MS, wait.signal)
  }
  return { name, hasConverged: false }
}

/**
 * Adds the latest task error to a service's failure message. If the update was rolled back, the
 * error comes from one of the failed version's tasks.
 */
async function explainFailure(
  client: Client,
  failure: {
    readonly id: string
    readonly message: string
    readonly sight: PollResult
    readonly isStuck: boolean
  },
): Promise<SwarmError> {
  const { id, message, sight, isStuck } = failure
  if (extensionsOf<'service'>(sight.service).UpdateStatus?.Canary?.Result === 'failed-requests')
    return new SwarmError('failed-precondition', message)
  const tasks = listAt(await client.get('/tasks', { filters: encodeFilters({ service: [id] }) }))
  const error = findLastError(tasks, sight.nodes)
  const name = textAt(sight.service, 'Spec', 'Name') || id
  if (error === undefined) return new SwarmError('failed-precondition', message)
  const hint = `tsswarm service logs ${name}; all attempts: tsswarm service ps --no-trunc ${name}`
  const withoutAdvice = `${message}. Last error${error}`
  return new SwarmError('failed-precondition', `${withoutAdvice}. Logs: ${hint}`, {
    facts: { withoutAdvice, isStuck },
  })
}

/** Returns whether a wait has ended because a task has not been able to start. */
export function isStuckError(error: unknown): boolean {
  return error instanceof SwarmError && error.facts['isStuck'] === true
}

/**
 * Returns a function that fetches the service's current state. The function returns undefined while
 * the daemon is unavailable, and throws if the outage lasts too long.
 */
function newPoller(
  world: World,
  client: Client,
  id: string,
): () => Promise<PollResult | undefined> {
  let seenMs = world.nowMs()
  return async () => {
    try {
      const sight = await pollService(world, client, id)
      seenMs = sight.nowMs
      return sight
    } catch (error) {
      const isUnavailable = isCode(error, 'unavailable')
      if (!isUnavailable || world.nowMs() - seenMs > UNAVAILABLE_MAX_MS) throw error
      return undefined
    }
  }
}

async function pollService(world: World, client: Client, id: string): Promise<PollResult> {
  const filters = encodeFilters({ service: [id], '_up-to-date': ['true'] })
  const [service, tasks, nodes] = await Promise.all([
    client.get(`/services/${encodeURIComponent(id)}`),
    client.get('/tasks', { filters }),
    client.get('/nodes'),
  ])
  // A stack's rollback restores a job's spec without running it, so its last run is not up to date.
  const isJob = at(service, 'JobStatus') !== undefined
  const ran = isJob
    ? await client.get('/tasks', { filters: encodeFilters({ service: [id] }) })
    : tasks
  return { service, tasks: listAt(ran), nodes: listAt(nodes), nowMs: world.nowMs() }
}

/**
 * Returns a function that prints keyed lines. On a terminal, a new line replaces the earlier one
 * with the same key.
 */
export function newDisplay(world: World): (lines: ReadonlyMap<string, string>) => void {
  return canRedraw(world) ? newTerminalDisplay(world) : newPlainDisplay(world)
}

function newPlainDisplay(world: World): (lines: ReadonlyMap<string, string>) => void {
  const shown = new Map<string, string>()
  return (lines) => {
    for (const [key, line] of lines) {
      // Without a terminal, every change to a line is printed as a new line. Progress bars and
      // countdowns are stripped, because each of their updates would print another line.
      const text = line.replace(/ +\[=*> *\]$/, '').replace(/Waiting \d+ seconds/, 'Waiting')
      if (text.endsWith(':') || shown.get(key) === text) continue
      shown.set(key, text)
      world.print(text)
    }
    if (!lines.has('verify')) shown.delete('verify')
  }
}

function newTerminalDisplay(world: World): (lines: ReadonlyMap<string, string>) => void {
  const paint = newPaint(world)
  const lengthMax = (world.columns ?? 0) - 1
  let height = 0
  return (lines) => {
    const up = height === 0 ? '' : `\x1b[${height}A`
    const drawn = [...lines.values()]
      .map((line) => {
        const state = line.slice(line.indexOf(': ') + 2)
        return `\x1b[2K${paint(escapeLine(line).slice(0, lengthMax), colourOfState(state))}\n`
      })
      .join('')
    // The final escape sequence clears any lines left over from longer previous output.
    world.write(`${up}${drawn}\x1b[J`)
    height = lines.size
  }
}

/** Repeats a request while the daemon is unavailable, and throws if the outage lasts too long. */
export async function outlastOutage<T>(world: World, send: () => Promise<T>): Promise<T> {
  const endMs = world.nowMs() + UNAVAILABLE_MAX_MS
  for (; ; await world.sleep(RETRY_MS, new AbortController().signal))
    try {
      return await send()
    } catch (error) {
      if (!isCode(error, 'unavailable') || world.nowMs() > endMs) throw error
    }
}
