/** An Attempt is what the steps for one host's certificate know, and how they end. */
import type { Random } from '../../lib/random.ts'
import type { HostCertificate } from '../../proto/gen/routes.ts'
import type { View } from '../store/view.ts'
import type { Call, Problem, Result, Step } from './calls.ts'
import { newFailure, QUICK, SLOW } from './schedule.ts'

export type Attempt = {
  readonly view: View
  /** The stored certificate, or an empty one without an ID. */
  readonly certificate: HostCertificate
  readonly wallMs: number
  /** When this manager became the leader. */
  readonly leadingMs: number
  /** The kinds of calls that this leader has made successfully for the certificate's order. */
  readonly made: ReadonlySet<Call['kind']>
  readonly random: Random
}

type ResultOf<K extends Result['kind']> = Extract<Result, { readonly kind: K }>

/** Makes a call, and goes on with its result. By default, a failure is stored with the certificate. */
export function ask<A extends Attempt, K extends Result['kind']>(
  attempt: A,
  [call, kind]: readonly [Call, K],
  onResult: (result: ResultOf<K>, later: A) => Step,
  onProblem: (later: A, problem: Problem) => Step = fail,
): Step {
  const isWanted = (result: Result): result is ResultOf<K> => result.kind === kind
  const next = (result: Result, wallMs: number): Step => {
    const later = { ...attempt, wallMs }
    if (result.kind === 'failed') return onProblem(later, result.problem)
    if (isWanted(result)) return onResult(result, later)
    throw new Error(`${call.kind} returned ${result.kind} instead of ${kind}`)
  }
  return { kind: 'call', call, next }
}

export function store({ certificate }: Attempt, part: Partial<HostCertificate>): Step {
  const putCertificate = { ...certificate, ...part }
  return { kind: 'write', change: { body: { kind: 'putCertificate', putCertificate } } }
}

/** Stores a failure. An order is kept only if the same call may work later. */
export function fail(attempt: Attempt, problem: Problem): Step {
  const { view, certificate, wallMs } = attempt
  const { message, isTemporary, retryAfterMs } = problem
  const pace = isTemporary ? QUICK : SLOW
  const failure = newFailure(certificate.failure, message, { view, wallMs, pace, retryAfterMs })
  return store(attempt, { failure, order: isTemporary ? certificate.order : undefined })
}

export function newProblem(message: string, isTemporary: boolean): Problem {
  return { message, type: '', isTemporary, retryAfterMs: 0 }
}
