/**
 * Waits for all of a stack's services to converge, and shows a line for each. If one service fails,
 * the command keeps watching the others until they converge or fail. The final error lists every
 * failed service.
 */

import { messageOf, SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import type { ChangeJson } from '../../rules/api/stacks.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'
import { formatNextSteps } from '../service/canary-progress.ts'
import { newWatch, unchangedWatch } from '../service/progress.ts'
import { desiredOf, LIVE_STATES } from '../service/task-progress.ts'
import { isStuckError, newDisplay, outlastOutage, watchService } from '../service/wait.ts'
import { listAwaitedNames } from '../service/waits.ts'
import { readLastLines } from './last-lines.ts'

type Options = {
  readonly isQuiet: boolean
  readonly timeoutMs: number
  /**
   * Whether the command is rolling the stack back to an earlier revision. A rollback does not rerun
   * jobs, so the command does not wait for them.
   */
  readonly isRollback: boolean
  /** Ends the wait without a result. */
  readonly signal?: AbortSignal
  /** Returns whether a service that has converged has only done so with its old version. */
  readonly isOverruled?: () => Promise<boolean>
  /** Whether the update statuses are those of earlier updates. */
  readonly isRepeated?: boolean
}

const CONTINUING = 'Operation continuing in background.'

type Change = Pick<ChangeJson, 'ID' | 'Name' | 'Action'>

/**
 * Waits until all services converge or the user interrupts the wait. If any services fail, throws
 * an error that gives the reason for each one.
 */
export async function waitForStack(
  { world, client }: { readonly world: World; readonly client: Client },
  changes: readonly Change[],
  { isQuiet, timeoutMs, isRollback, signal, isOverruled, isRepeated }: Options,
): Promise<{ readonly isInterrupted: boolean }> {
  const ended = new AbortController()
  signal?.addEventListener('abort', () => ended.abort('overruled'))
  const endMs = world.nowMs() + timeoutMs
  const release = world.onInterrupt(() => ended.abort('interrupt'))
  const display = isQuiet ? () => undefined : newDisplay(world)
  const lines = new Map(changes.map((change) => [change.Name, '']))
  const failures: string[] = []
  const canaries = new Set<string>()
  const undecided = new Set<string>()
  const failed = new Set<string>()
  let isStuck = false
  const show = (name: string, line: string): void => {
    lines.set(name, `${name}: ${line}`)
    display(new Map([...lines].filter(([, text]) => text !== '')))
    if (world.nowMs() > endMs) ended.abort('timeout')
  }
  const watch = async (change: Change): Promise<void> => {
    const name = change.Name
    let isBlocked = false
    let isPostponed = false
    let isIdle = false
    const wait = {
      id: change.ID,
      ref: name,
      signal: ended.signal,
      first: change.Action === 'none' || isRepeated ? unchangedWatch : newWatch,
      show: (progress: ReadonlyMap<string, string>, hasConverged: boolean) =>
        show(name, summaryOf(progress, hasConverged)),
      isOver: (service: Json, tasks: readonly Json[]) => {
        // A service that waits for a canary's version starts only after the user has promoted it.
        isPostponed = listAwaitedNames(service).some((each) => undecided.has(each))
        isIdle = staysIdle(service, tasks, isRollback && change.Action === 'none')
        return isPostponed || isIdle || (isRollback && at(service, 'JobStatus') !== undefined)
      },
      findObstacle: (service: Json) => {
        const other = listAwaitedNames(service).find((each) => failed.has(each))
        isBlocked = other !== undefined
        return other && `service ${name} was not started, because it waits for ${other}`
      },
    }
    try {
      const { hasConverged, hasCanary } = await watchService(world, client, wait)
      if (hasConverged && (await isOverruled?.())) return
      if (hasCanary) canaries.add(name)
      if (hasCanary || isPostponed) undecided.add(name)
      else if (hasConverged) show(name, isIdle ? 'does not run again' : 'converged')
      else if (ended.signal.reason === 'timeout') failures.push(`${name} did not converge in time`)
    } catch (error) {
      const written = isBlocked ? [] : await readLastLines(client, wait.id)
      failures.push(messageOf(error), ...written.map((line) => `  ${name} | ${line}`))
      failed.add(name)
      isStuck ||= isStuckError(error)
      show(name, 'failed')
    }
  }
  try {
    const settled = await outlastOutage(world, () => findSettled(client, changes))
    for (const name of settled) show(name, 'converged')
    await Promise.all(changes.filter((each) => !settled.has(each.Name)).map(watch))
  } finally {
    release()
  }
  for (const name of isQuiet ? [] : canaries) world.print(formatNextSteps(name))
  if (failures.length > 0)
    throw new SwarmError('failed-precondition', failures.join('\n'), { facts: { isStuck } })
  const isInterrupted = ended.signal.reason === 'interrupt'
  if (isInterrupted) world.print(CONTINUING)
  return { isInterrupted }
}

/** Returns whether a rollback has left a one-time service as it is, so that its last run says nothing. */
function staysIdle(service: Json, tasks: readonly Json[], isLeftOut: boolean): boolean {
  if (tasks.some((task) => LIVE_STATES.includes(desiredOf(task)))) return false
  const condition = textAt(service, 'Spec', 'TaskTemplate', 'RestartPolicy', 'Condition')
  const hasRun = condition === 'none' && tasks.length > 0 && at(service, 'JobStatus') === undefined
  return extensionsOf<'service'>(service).Spared === true || (isLeftOut && hasRun)
}

/**
 * Returns the names of unchanged services whose tasks are all running. A single request checks all
 * of them, which saves time on large stacks.
 */
async function findSettled(
  client: Client,
  changes: readonly Change[],
): Promise<ReadonlySet<string>> {
  const unchanged = new Set(changes.filter((each) => each.Action === 'none').map((each) => each.ID))
  if (unchanged.size === 0) return new Set()
  const services = listAt(await client.get('/services', { status: 'true' })).filter((service) => {
    const state = textAt(service, 'UpdateStatus', 'State')
    const running = numberAt(service, 'ServiceStatus', 'RunningTasks')
    return (
      unchanged.has(textAt(service, 'ID')) &&
      at(service, 'JobStatus') === undefined &&
      listAwaitedNames(service).length === 0 &&
      (state === '' || state.endsWith('completed')) &&
      // Zero running tasks is a valid end state only for a replicated service. For a global
      // service, zero might just mean that its tasks have not been created yet.
      (running > 0 || at(service, 'Spec', 'Mode', 'Replicated') !== undefined) &&
      running === numberAt(service, 'ServiceStatus', 'DesiredTasks')
    )
  })
  return new Set(services.map((service) => textAt(service, 'Spec', 'Name')))
}

/**
 * Summarizes a service's progress in one line: the number of running or completed tasks, plus any
 * messages that explain the service's state.
 */
function summaryOf(progress: ReadonlyMap<string, string>, hasConverged: boolean): string {
  const overall = (progress.get('overall') ?? progress.get('job') ?? '')
    .replace(/^(?:overall|job) progress: /, '')
    .replace(/ \[[=> ]*\]$/, '')
  const keys = ['canary', 'rollback', ...(hasConverged ? [] : ['verify'])]
  const explaining = keys.flatMap((key) => progress.get(key) ?? [])
  return [overall, ...explaining.map((line) => line.replace(/^verify: /, ''))].join(', ')
}
