/**
 * Follows an operation on a volume until it has ended and the tasks run again, and then says what
 * happened. Ctrl-C ends only the waiting.
 */

import { defined } from '../../lib/assert.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt, textAt, timeAt } from '../../lib/json/json.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { OutcomeJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import type { VolumeChangeKey } from '../../rules/api/volumes.ts'
import { encodeFilters } from '../client.ts'
import type { Invocation } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { newWatch } from '../service/progress.ts'
import { awaitRestoreVerdicts } from '../service/verdict.ts'
import { newDisplay, UNAVAILABLE_MAX_MS, watchService } from '../service/wait.ts'
import { canRedraw } from '../text/colour.ts'
import { sendChange } from './calls.ts'
import {
  describeBytes,
  describeKeeping,
  describeStep,
  describeSuccess,
  formatSpan,
  nameOfOperation,
} from './phrases.ts'

const POLL_INTERVAL_MS = 200
/** Without a terminal, each report of the bytes takes a line of its own. */
const PLAIN_INTERVAL_MS = 10_000

type Lines = ReadonlyMap<string, string>
type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>
type Wait = CommandContext & {
  readonly id: string
  readonly signal: AbortSignal
  readonly show: (lines: Lines) => void
}

/** Sends the request, and waits for its operation unless `--detach` is given. */
export async function runOperation<K extends VolumeChangeKey>(
  given: Invocation,
  key: K,
  input: NoInfer<Input<K>>,
): Promise<void> {
  const { flags, world } = given
  const { name } = input
  const id = await sendChange(given, key, input)
  const isJson = flags.has('json')
  const show = isJson || flags.has('quiet') ? () => undefined : newDisplay(world)
  let last = isJson
    ? JSON.stringify({ Name: name, ID: id })
    : `Operation continuing in background.\nUse \`tsswarm volume status ${name}\` to check progress.`
  if (!flags.has('detach'))
    await untilInterrupted(world, async (signal) => {
      last = await follow({ ...given, id, signal, show }, name)
    })
  world.print(last)
}

/** Waits for the end of a cancelled operation. Returns false if the user stopped waiting. */
export async function waitForEnd(given: Invocation, id: string): Promise<boolean> {
  let hasEnded = false
  await untilInterrupted(given.world, async (signal) => {
    await pollUntil({ ...given, id, signal, show: () => undefined }, (each) => !isBusy(each, id))
    hasEnded = true
  })
  return hasEnded
}

/** Waits for an operation that is one step of a command. Returns its result, and throws if it fails. */
export function awaitOperation(
  given: CommandContext,
  {
    name,
    id,
    signal = new AbortController().signal,
  }: { readonly name: string; readonly id: string; readonly signal?: AbortSignal },
): Promise<string> {
  const { flags, world } = given
  const show = flags.has('json') || flags.has('quiet') ? () => undefined : newDisplay(world)
  return follow({ ...given, id, signal, show }, name)
}

async function follow(wait: Wait, name: string): Promise<string> {
  const { id, flags } = wait
  const isSettled = (each: VolumeStatus): boolean =>
    !isBusy(each, id) &&
    (each.State !== 'setting-up' ||
      findOutcome(each, id)?.Error !== undefined ||
      findSetupError(each) !== '')
  const found = await pollUntil(wait, isSettled)
  const isNamed = (each: VolumeStatus): number => Number(each.Name === name)
  const volumes = found.toSorted((a, b) => isNamed(b) - isNamed(a))
  const own = defined(volumes[0] && findOutcome(volumes[0], id), 'the outcome')
  // The summary speaks for all volumes of the operation, so it has the largest loss.
  const Loss = Math.max(...volumes.map((each) => findOutcome(each, id)?.Loss ?? 0))
  const outcome = Loss > 0 ? { ...own, Loss } : own
  const error = outcome.Error || volumes.map(findSetupError).find(Boolean)
  if (error) throw fail(`the ${nameOfOperation(outcome)} of volume ${name} failed: ${error}`)
  const summary = `Volume ${volumes[0]?.Name ?? ''} ${describeSuccess(outcome)}`
  const hasStopped = outcome.Kind !== 'backup' || outcome.StoppedFor > 0
  const runningMs = hasStopped
    ? await waitForTasks(wait, volumes).catch((cause: unknown) => {
        throw fail(`${summary}, but its tasks do not run: ${messageOf(cause)}`)
      })
    : undefined
  const isWatched = outcome.Kind === 'restore' || outcome.Kind === 'adopt'
  const users = isWatched ? volumes.flatMap((each) => each.Users) : []
  const isQuiet = flags.has('json') || flags.has('quiet')
  const watched = users.map(({ Service }) => ({ kind: 'service', name: Service }) as const)
  await awaitRestoreVerdicts(wait, watched, { isQuiet, timeoutMs: Infinity }).catch(
    (cause: unknown) => {
      throw fail(`${summary}, but ${messageOf(cause)}`)
    },
  )
  const startMs = Math.max(0, (runningMs ?? 0) - (timeAt(outcome.EndedAt) ?? 0))
  const downtime = runningMs && outcome.StoppedFor + startMs * MILLISECOND_NS
  const names = volumes.map((each) => each.Name)
  if (flags.has('json'))
    return JSON.stringify({ Name: name, ...outcome, Volumes: names, Downtime: downtime })
  const kept = (volumes[0]?.Copies ?? []).findLast(
    (copy) => !outcome.UsesMirror && !copy.IsOfStandby && copy.Since === outcome.EndedAt,
  )
  // After the loss of a home, the tasks had ended long before the operation stopped them.
  const wasUp = outcome.From?.NodeState === 'ready'
  const sentences = [
    names.length > 1 ? `${summary}, together with ${names.slice(1).join(', ')}.` : `${summary}.`,
    downtime && wasUp && `Its tasks were stopped for ${formatSpan(downtime)}.`,
    kept && `The old copy is kept on ${kept.Node} ${describeKeeping(kept)}.`,
  ]
  return sentences.filter(Boolean).join(' ')
}

/** Shows the progress of the operation's volumes, and returns them when all are `isOver`. */
async function pollUntil(
  wait: Wait,
  isOver: (volume: VolumeStatus) => boolean,
): Promise<readonly VolumeStatus[]> {
  const { id, world, client, signal } = wait
  const describe = newDescriber(wait)
  const filters = encodeFilters({ operation: [id] })
  for (let seenMs = world.nowMs(); ; await world.sleep(POLL_INTERVAL_MS, signal)) {
    signal.throwIfAborted()
    let trouble = 'the managers no longer know it'
    const volumes = await client.ask('GET /volumes', { filters }).catch((error: unknown) => {
      if (!isCode(error, 'unavailable')) throw error
      trouble = messageOf(error)
      return []
    })
    if (volumes.length === 0 && world.nowMs() - seenMs > UNAVAILABLE_MAX_MS)
      throw fail(`cannot follow the operation, see 'tsswarm volume status': ${trouble}`)
    if (volumes.length === 0) continue
    seenMs = world.nowMs()
    const isDone = volumes.every(isOver)
    wait.show(new Map(isDone ? [] : volumes.map((each) => [each.Name, describe(each)])))
    if (isDone) return volumes
  }
}

function newDescriber({ id, world }: Wait): (volume: VolumeStatus) => string {
  const shown = new Map<string, { step: string; line: string; atMs: number }>()
  return (volume) => {
    const name = volume.Name
    const hindrance = isBusy(volume, id) ? (volume.Hindrance ?? '') : ''
    const doing = isBusy(volume, id) ? describeStep(volume) : 'setting up'
    const step = hindrance === '' ? doing : `${doing} (${hindrance})`
    const last = shown.get(name)
    const atMs = world.nowMs()
    if (!canRedraw(world) && last?.step === step && atMs < last.atMs + PLAIN_INTERVAL_MS)
      return last.line
    const line = [name, step, describeBytes(volume)].filter(Boolean).join(': ')
    shown.set(name, { step, line, atMs })
    return line
  }
}

/** Waits for the volumes' services, and returns the time at which their last task began to run. */
async function waitForTasks(
  wait: Wait,
  volumes: readonly VolumeStatus[],
): Promise<number | undefined> {
  const { world, client, signal } = wait
  const users = volumes.flatMap((each) => each.Users)
  const bound = users.filter((user) => user.RunsAtHome)
  const services = new Map(bound.map((user) => [user.ServiceID, user.Service]))
  const lines = new Map<string, string>()
  const failed = new AbortController()
  const watch = async ([id, ref]: readonly [string, string]): Promise<readonly number[]> => {
    let tasks: readonly Json[] = []
    await watchService(world, client, {
      id,
      ref,
      first: newWatch,
      signal: AbortSignal.any([signal, failed.signal]),
      isRestart: true,
      isOver: (service) => numberAt(service, 'Spec', 'Mode', 'Replicated', 'Replicas') === 0,
      onTasks: (seen) => {
        tasks = seen
      },
      show: (own) => {
        const text = own.get('verify') ?? own.get('overall') ?? ''
        wait.show(
          lines.set(`/${id}`, `${ref}: ${text.replace(/^(?:verify|overall progress): /, '')}`),
        )
      },
    })
    return tasks
      .filter((task) => textAt(task, 'Status', 'State') === 'running')
      .flatMap((task) => timeAt(task, 'Status', 'Timestamp') ?? [])
  }
  const times = (await Promise.all([...services].map(watch)).finally(() => failed.abort())).flat()
  signal.throwIfAborted()
  return times.length === 0 ? undefined : Math.max(...times)
}

function isBusy(volume: VolumeStatus, id: string): boolean {
  return volume.Operation?.ID === id
}

function findOutcome(volume: VolumeStatus, id: string): OutcomeJson | undefined {
  return volume.Outcomes.find((each) => each.ID === id)
}

function findSetupError(volume: VolumeStatus): string {
  const failure = volume.Failures.find((each) => ['claim', 'open'].includes(each.Job))
  return failure === undefined ? '' : `${failure.Node}: ${failure.Error}`
}

function fail(message: string): SwarmError {
  return new SwarmError('failed-precondition', message)
}
