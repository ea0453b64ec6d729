/**
 * Keeps the names of services out of the errors that a caller gets who may not read them. Request
 * handlers do not know the caller, so they give such errors two wordings. `restricted-write.ts`
 * then chooses one.
 */
import { type Code, SwarmError } from '../../lib/errors.ts'
import type { Annotations } from '../../proto/gen/specs.ts'
import { type ApiCaller, may } from '../model/access/access.ts'

type Wordings = {
  readonly named: string
  readonly unnamed: string
  /** The services that `named` mentions. Undefined stands for something that is in no scope. */
  readonly services: readonly (Annotations | undefined)[]
}

/** A refusal that mentions other services than the one that the request is about. */
export class ConflictError extends SwarmError {
  readonly wordings: Wordings

  constructor(code: Code, wordings: Wordings) {
    super(code, wordings.named)
    this.wordings = wordings
  }
}

/** Runs `work`. If it throws an error that names a hidden service, throws one without names. */
export function withoutHiddenNames<T>(caller: ApiCaller, work: () => T): T {
  try {
    return work()
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const wordings = findWordings(error)
    const isShown = (service: Annotations | undefined): boolean =>
      may(caller, 'service:read', service?.labels ?? new Map())
    if (wordings === undefined || wordings.services.every(isShown)) throw error
    throw new SwarmError(error.code, error.message.split(wordings.named).join(wordings.unnamed))
  }
}

function findWordings(error: unknown): Wordings | undefined {
  if (error instanceof ConflictError) return error.wordings
  return error instanceof SwarmError ? findWordings(error.cause) : undefined
}
