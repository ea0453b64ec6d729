/**
 * A job is a piece of work in progress, such as a request or the handling of an exit. It consists
 * of a plan: the list of its remaining steps. The rules in this folder are functions that look at
 * the current state, change it, and return a plan. A rule refuses a request by throwing.
 *
 * Other jobs can change the state while a job is at a `call`, `until` or `inTurn` step. Anything
 * that depends on the state after such a step therefore belongs in an `act` or `decide` step.
 */

import { assert } from '../../../lib/assert.ts'
import type { Entry } from './entry.ts'
import type { Call, Effect, Request, Result } from './messages.ts'

export type Job = {
  readonly id: number
  readonly purpose: Request['kind'] | 'exit' | 'oom' | 'policy' | 'auto-remove' | 'start-up'
  readonly entry: Entry | undefined
  /** The number of the request to answer. Undefined for the machine's own work. */
  readonly number: number | undefined
  plan: Plan
  isChanged: boolean
  /** Why the job has failed. Its plan is then empty. */
  failure: { readonly error: unknown } | undefined
}

export type Plan = readonly Step[]

export type Step =
  | { readonly kind: 'decide'; readonly rule: () => Plan }
  | {
      readonly kind: 'call' | 'calling'
      readonly call: Call
      readonly onResult: (result: Result) => Plan
    }
  | { readonly kind: 'until'; readonly isOver: () => boolean; readonly untilMs: number }
  | { readonly kind: 'turn' | 'end-turn'; readonly entry: Entry; readonly plan: Plan }
  | {
      readonly kind: 'attempt' | 'end-attempt'
      readonly plan: Plan
      readonly onFailure: (error: unknown) => Plan
    }
  /** Notes for the answer that there was nothing to do. */
  | { readonly kind: 'unchanged' }

/** Returns a step that applies `rule`, and is replaced by the rule's plan. */
export function decide(rule: () => Plan): Step {
  return { kind: 'decide', rule }
}

/** Returns a step that changes the state and needs no further steps. */
export function act(change: () => void): Step {
  return decide(() => {
    change()
    return []
  })
}

export function fail(error: unknown): Step {
  return decide(() => {
    throw error
  })
}

/** Returns a step that has the shell make a call. The step fails if the call fails. */
export function call(call: Call, onResult: (result: Result) => Plan = () => []): Step {
  return { kind: 'call', call, onResult }
}

/** Returns a step that lasts until a condition holds, or at most until a monotonic time. */
export function until(isOver: () => boolean, untilMs: number = Number.POSITIVE_INFINITY): Step {
  return { kind: 'until', isOver, untilMs }
}

/**
 * Returns a step that applies `rule` after all earlier turns on the container have ended. The turn
 * lasts until the rule's plan has ended. That plan must not contain another turn.
 */
export function inTurn(entry: Entry, rule: () => Plan): Step {
  return { kind: 'turn', entry, plan: [decide(rule)] }
}

/** Returns a step that runs `plan`. If a step of it fails, `onFailure` replaces the rest. */
export function attempt(plan: Plan, onFailure: (error: unknown) => Plan = () => []): Step {
  return { kind: 'attempt', plan, onFailure }
}

/** Takes a job's next step. Returns false if the job cannot go on. */
export function advance(job: Job, nowMs: number, effects: Effect[]): boolean {
  const [step] = job.plan
  if (step === undefined) return false
  try {
    const next = takeStep(job, step, nowMs, effects)
    if (next === undefined) return false
    job.plan = [...next, ...job.plan.slice(1)]
  } catch (error) {
    skipToRemedy(job, error)
  }
  return true
}

/** Ends the call that the job is waiting for. */
export function finishCall(job: Job, result: Result): void {
  const [step, ...rest] = job.plan
  assert(step?.kind === 'calling', 'only a job that has made a call gets a result')
  job.plan = [
    result.kind === 'failed' ? fail(result.error) : decide(() => step.onResult(result)),
    ...rest,
  ]
}

/** Returns the steps that replace `step`, or undefined if it must wait. */
function takeStep(job: Job, step: Step, nowMs: number, effects: Effect[]): Plan | undefined {
  switch (step.kind) {
    case 'decide':
      return step.rule()
    case 'call':
      effects.push({ kind: 'call', job: job.id, call: step.call })
      return [{ ...step, kind: 'calling' }]
    case 'calling':
      return undefined
    case 'until':
      return nowMs >= step.untilMs || step.isOver() ? [] : undefined
    case 'turn': {
      const { turns } = step.entry
      if (!turns.includes(job.id)) turns.push(job.id)
      return turns[0] === job.id ? [...step.plan, { ...step, kind: 'end-turn' }] : undefined
    }
    case 'end-turn':
      step.entry.turns.shift()
      return []
    case 'attempt':
      return [...step.plan, { ...step, kind: 'end-attempt' }]
    case 'end-attempt':
      return []
    case 'unchanged':
      job.isChanged = false
      return []
    default:
      return step satisfies never
  }
}

/** Skips to the end of the innermost attempt. Without one, the whole job fails. */
function skipToRemedy(job: Job, error: unknown): void {
  for (const [at, step] of job.plan.entries()) {
    if (step.kind === 'end-turn') step.entry.turns.shift()
    if (step.kind !== 'end-attempt') continue
    job.plan = [decide(() => step.onFailure(error)), ...job.plan.slice(at + 1)]
    return
  }
  job.plan = []
  job.failure = { error }
}
