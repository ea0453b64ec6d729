/**
 * Waits for the managers' verdict on a change of a stack or service, while the progress of its tasks
 * is shown (docs/failed-deployments.md). The managers decide and roll back. The command only reports.
 */

import { isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import type { RevisionJson } from '../../rules/api/stacks.ts'
import type { VerificationJson } from '../../rules/api/verification.ts'
import type { Invocation } from '../command.ts'
import { readTaskLines } from '../stack/last-lines.ts'
import { escapeLine } from '../text/control-characters.ts'
import {
  isStuckError,
  newDisplay,
  outlastOutage,
  UNAVAILABLE_MAX_MS,
  type WaitOptions,
  waitForService,
} from './wait.ts'

const POLL_MS = 500
/** The managers wait minutes for a task that cannot start. The command then waits only this long. */
const VERDICT_MS = 10_000
const LOG_ATTEMPTS = 3
const REPLACED = 'was changed again before it was verified: the managers watch the later change'

type Context = Pick<Invocation, 'world' | 'client'>

export type Changed = {
  readonly kind: 'stack' | 'service'
  readonly name: string
  /** Absent for the last change that a user has made. */
  readonly revision?: number | undefined
  /** The newest revision before the request. An ended verification up to it is not the request's. */
  readonly before?: number | undefined
}

export type VerdictOptions = {
  /** Learns of a failure before the wait for its rollback begins. */
  readonly onFailure?: ((text: string) => void) | undefined
  /** Runs as soon as the managers go back to the former version. */
  readonly onRollback?: (() => Promise<void>) | undefined
  readonly isQuiet: boolean
  readonly timeoutMs: number
  /** The managers end an atomic deployment in time, so the command waits for them without a limit. */
  readonly isAtomic?: boolean
  /** Whether the command returns once the tasks run, as for a new service, which replaces nothing. */
  readonly skipsWatch?: boolean
}

/** Shows the tasks until they run or `signal` aborts. Throws if they do not run. */
type ShowTasks = (more: {
  readonly signal: AbortSignal
  /** Returns whether a service that has converged has only done so with its old version. */
  readonly isOverruled?: () => Promise<boolean>
  /** Whether the request has changed nothing. */
  readonly isRepeated?: boolean
}) => Promise<{ readonly isInterrupted: boolean }>

type Seen = VerificationJson & Pick<RevisionJson, 'Revision'>

type Wait = Context & {
  readonly changed: Changed
  readonly look: () => Promise<Seen | undefined>
  readonly isQuiet: boolean
  readonly endMs: number
  readonly onFailure?: VerdictOptions['onFailure']
}

/** Throws `failed-precondition` if the change fails, or is not verified in time. */
export async function awaitVerdict(
  context: Context,
  changed: Changed,
  { isQuiet, timeoutMs, isAtomic, skipsWatch, onFailure, onRollback }: VerdictOptions,
  showTasks: ShowTasks,
): Promise<void> {
  const { world } = context
  const { kind, name } = changed
  const look = newLook(context, changed)
  const wait = {
    ...context,
    changed,
    look,
    isQuiet,
    onFailure,
    endMs: isAtomic ? Infinity : world.nowMs() + timeoutMs,
  }
  const first = await outlastOutage(world, look)
  // After a rollback, the tasks show the old version's progress.
  const over = new AbortController()
  if (first === undefined || (first.State !== 'open' && first.Revision <= (changed.before ?? 0))) {
    await showTasks({ signal: over.signal, isRepeated: first !== undefined })
    return
  }
  const isOverruled = async (): Promise<boolean> => isUndone(await look().catch(() => undefined))
  const [shown] = await Promise.allSettled([
    showTasks({ signal: over.signal, isOverruled }).finally(() => over.abort()),
    // The wait below meets an error of this one again.
    poll(wait, over.signal, ({ State }) => State === 'failed').then(
      (last) => isUndone(last) && over.abort(),
    ),
  ])
  if (shown.status === 'fulfilled' && skipsWatch) return
  if (shown.status === 'fulfilled' && shown.value.isInterrupted) throw newUnverified(changed)
  const seen = shown.status === 'rejected' ? messageOf(shown.reason) : undefined
  const givesUp = shown.status === 'rejected' && isStuckError(shown.reason) && !isAtomic
  const endMs = givesUp ? Math.min(wait.endMs, world.nowMs() + VERDICT_MS) : wait.endMs
  const last = await awaitEnd({ ...wait, endMs, isQuiet: isQuiet || !!seen })
  if (last === 'interrupted') throw newUnverified(changed)
  if (isUndone(last)) await onRollback?.()
  if (last?.State === 'failed') throw await explain(wait, last, seen)
  if (last?.State === 'replaced' && seen === undefined) throw newUnverified(changed, REPLACED)
  for (const note of last?.State === 'passed' ? last.Notes : [])
    world.warn(`warning: ${escapeLine(note)}`)
  const isOpen = last?.State === 'open'
  if (seen === undefined && !isOpen) return
  // The tasks may have recovered. A service that the request has not changed may still be down.
  if (last?.State === 'passed' && !givesUp) {
    await showTasks({ signal: new AbortController().signal, isRepeated: true })
    return
  }
  const reason = seen ?? `${kind} ${name} was not verified in time: ${last?.Reason}`
  const goesOn = isOpen && last.Obstacle === ''
  const note = goesOn
    ? '\nthe managers go on watching the deployment, and roll it back if it fails'
    : ''
  throw refusal(reason + note, 'failed-precondition')
}

/** Shows the progress of a service that was changed alone, and waits for the verdict. */
export function awaitServiceVerdict(
  { world, client }: Context,
  {
    before,
    skipsWatch = false,
    ...wait
  }: WaitOptions & Pick<Changed, 'before'> & Pick<VerdictOptions, 'skipsWatch'>,
): Promise<void> {
  const options = { isQuiet: wait.isQuiet, timeoutMs: Infinity, skipsWatch }
  const changed = { kind: 'service', name: wait.ref, before } as const
  return awaitVerdict({ world, client }, changed, options, (more) =>
    waitForService(world, client, { ...wait, ...more }),
  )
}

/** Waits for the verdicts that are still open after a restore, whose services run again. */
export async function awaitRestoreVerdicts(
  context: Context,
  subjects: readonly Pick<Changed, 'kind' | 'name'>[],
  options: VerdictOptions,
): Promise<void> {
  // The managers watch all of them at the same time.
  for (const subject of subjects)
    await awaitVerdict(context, { ...subject, before: Infinity }, options, async () => ({
      isInterrupted: false,
    }))
}

function isUndone(verification: VerificationJson | undefined): boolean {
  return verification?.RestoredRevision !== undefined || verification?.RemovesStack === true
}

/** A script must not go on as if the new version worked. */
function newUnverified(
  { kind, name }: Changed,
  why = 'is not verified yet: the managers go on watching it',
): SwarmError {
  const text = `${kind} ${name} ${why}, and 'tsswarm ${kind} history ${name}' shows the result`
  return new SwarmError('cancelled', text)
}

/** Shows what the managers wait for. It waits for the verdict on the change, or on its rollback. */
async function awaitEnd(
  wait: Wait,
  isOfRollback = false,
): Promise<VerificationJson | 'interrupted' | undefined> {
  const { world, isQuiet, endMs, changed } = wait
  const label = `${isOfRollback ? 'rollback of ' : ''}${changed.kind} ${changed.name}`
  const interrupted = new AbortController()
  const release = world.onInterrupt(() => interrupted.abort())
  const display = isQuiet ? () => undefined : newDisplay(world)
  try {
    const last = await poll(wait, interrupted.signal, (verification) => {
      const { State, Reason = '' } = (isOfRollback ? verification.Rollback : verification) ?? {}
      const text = State === 'passed' ? 'verified' : State === 'open' ? Reason : ''
      if (text !== '') display(new Map([['verdict', `${label}: ${escapeLine(text)}`]]))
      return State !== 'open' || world.nowMs() > endMs
    })
    return interrupted.signal.aborted ? 'interrupted' : last
  } finally {
    release()
  }
}

/** Returns undefined if the signal aborts, or if the revision is gone. */
async function poll(
  { world, look }: Wait,
  signal: AbortSignal,
  isOver: (verification: VerificationJson) => boolean,
): Promise<VerificationJson | undefined> {
  for (let seenMs = world.nowMs(); !signal.aborted; await world.sleep(POLL_MS, signal)) {
    try {
      const verification = await look()
      if (verification === undefined || isOver(verification)) return verification
      seenMs = world.nowMs()
    } catch (error) {
      if (!isCode(error, 'unavailable') || world.nowMs() - seenMs > UNAVAILABLE_MAX_MS) throw error
    }
  }
  return undefined
}

function newLook(
  { client }: Context,
  { kind, name, revision, before = Infinity }: Changed,
): Wait['look'] {
  let number = revision
  return async () => {
    const asked =
      kind === 'stack'
        ? client.ask('GET /stacks/:name/history', { name })
        : client.ask('GET /services/:id/history', { id: name })
    const history = await asked.catch((error) => {
      if (isCode(error, 'not-found')) return []
      throw error
    })
    const verified = history.filter(({ Verification }) => Verification !== undefined)
    number ??= (
      verified.findLast(({ Revision }) => Revision > before) ??
      verified.find(
        ({ Author, Verification }) => Author !== '' || Verification?.Change === 'restore',
      )
    )?.Revision
    const { Revision = 0, Verification } = verified.find((each) => each.Revision === number) ?? {}
    return Verification && { ...Verification, Revision }
  }
}

/** Returns the error for a failed change, once its rollback has a verdict too. */
async function explain(
  wait: Wait,
  failed: VerificationJson,
  seen: string | undefined,
): Promise<SwarmError> {
  const { kind, name } = wait.changed
  const { Change = 'deployment', Reason } = failed
  const hint = 'if that answer is normal, give the route the option probe=PATH or probe=off'
  const cause = `the ${Change} of ${kind} ${name} has failed: ${escapeLine(Reason)}`
  wait.onFailure?.(cause)
  const lines = [
    cause,
    ...(seen && !isUndone(failed) ? [seen] : await readLogs(wait, failed)),
    ...(Reason.includes(': GET /') ? [hint] : []),
    ...(await describeOutcome(wait, failed)),
  ]
  return refusal(lines.join('\n'), 'failed-precondition')
}

async function describeOutcome(wait: Wait, failed: VerificationJson): Promise<readonly string[]> {
  const { world, client } = wait
  const { kind, name, revision = 0 } = wait.changed
  const { RestoredRevision: restored, RemovesStack, Obstacle, Notes } = failed
  if (RemovesStack) {
    world.warn(`the deployment failed, so the new stack ${name} is being removed`)
    // The managers remove only the services, and may have done so by now.
    const remove = (expected: number) => client.ask('DELETE /stacks/:name', { name, expected })
    return remove(revision)
      .catch(() => remove(0))
      .then(
        () => ['the previous state was restored'],
        (error: unknown) => [`its networks, secrets and configs may be left: ${messageOf(error)}`],
      )
  }
  if (restored === undefined && !failed.CanGoBack) return Notes
  if (restored === undefined)
    return [
      `the managers did not roll the ${kind} back, because ${Obstacle}`,
      `to go back, run: tsswarm ${kind} rollback ${name}`,
      ...Notes,
    ]
  world.warn(`the deployment failed, so the managers roll ${kind} ${name} back`)
  const last = await awaitEnd(wait, true)
  const ended = last === 'interrupted' ? undefined : last
  const { State, Reason = '' } = ended?.Rollback ?? {}
  const outcome =
    State === 'failed'
      ? `the rollback to revision ${restored} has failed too: ${escapeLine(Reason)}`
      : `revision ${restored} ${State === 'passed' ? 'was' : 'is being'} restored`
  return [outcome, ...(ended?.Notes ?? Notes)]
}

async function readLogs(
  { world, client }: Context,
  { Tasks }: VerificationJson,
): Promise<readonly string[]> {
  const logs = await Promise.all(
    Tasks.map(async ({ ID, Service }) => {
      let lines = await readTaskLines(client, ID)
      // The task's node is busy with the rollback, and may not have answered in time.
      for (let attempt = 1; lines.length === 0 && attempt < LOG_ATTEMPTS; attempt++) {
        await world.sleep(POLL_MS, new AbortController().signal)
        lines = await readTaskLines(client, ID)
      }
      return lines.map((line) => `  ${Service} | ${line}`)
    }),
  )
  return logs.flat()
}
