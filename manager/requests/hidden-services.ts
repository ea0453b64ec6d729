/**
 * Keeps the names of services out of the errors that a caller gets who may not read them. Request
 * handlers do not know the caller, so they give such errors two wordings. `restricted-write.ts`
 * then chooses one.
 */
import { listRefusals, Refusals } from '../../lib/compose/faults/refusal-list.ts'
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

/** Returns the error with no name of a hidden service in any of its refusals. */
export function withoutHiddenNames(caller: ApiCaller, error: SwarmError): SwarmError {
  const isShown = (service: Annotations | undefined): boolean =>
    may(caller, 'service:read', service?.labels ?? new Map())
  const refusals = new Refusals()
  for (const each of listRefusals(error)) {
    const wordings = findWordings(each)
    if (wordings === undefined || wordings.services.every(isShown)) refusals.add(each)
    else
      refusals.add(
        new SwarmError(each.code, each.message.split(wordings.named).join(wordings.unnamed)),
      )
  }
  return refusals.toError() ?? error
}

function findWordings(error: unknown): Wordings | undefined {
  if (error instanceof ConflictError) return error.wordings
  return error instanceof SwarmError ? findWordings(error.cause) : undefined
}
