/**
 * Foresees whether the leader would refuse a write of a caller with limited rights. A plan needs
 * this, because it sees only the caller's scope and checks no rights (docs/stacks.md).
 */

import { SwarmError } from '../../lib/errors.ts'
import { passOpenGate } from '../../manager/requests/guards/open-gate.ts'
import { handleRestricted } from '../../manager/requests/restricted-write.ts'
import { handleServiceCreate, handleServiceUpdate } from '../../manager/requests/services.ts'
import { checkRollback } from '../../manager/requests/stack-settings/rollback-authors.ts'
import { handleStackDeploy, handleStackRollback } from '../../manager/requests/stacks.ts'
import type { Handled, HandlerContext } from '../../manager/store/handler.ts'
import type { View } from '../../manager/store/view.ts'
import type { RestrictedWrite, WriteRequest } from '../../proto/gen/control.ts'

/** The writes that have a plan. */
export type PlannedWrite = Extract<
  WriteRequest['body'],
  { kind: 'stackDeploy' | 'stackRollback' | 'serviceCreate' | 'serviceUpdate' }
>

/** Returns the error that the caller would get, or undefined if the write would be accepted. */
export function foreseeRefusal(
  view: View,
  { identity, body }: Pick<RestrictedWrite, 'identity'> & { readonly body: PlannedWrite },
  context: HandlerContext,
): string | undefined {
  const write = { identity, request: { caller: context.caller, body } }
  try {
    const { changes } = handleRestricted(view, write, context, (seen, _request, inner) =>
      checkRollback(seen, body, handlePlanned(seen, body, inner), inner),
    )
    passOpenGate(view, { kind: 'restricted', restricted: write }, changes, context)
    return undefined
  } catch (error) {
    if (error instanceof SwarmError) return error.message
    throw error
  }
}

/** Computes the changes of a write without a look at anybody's rights. */
export function handlePlanned(view: View, body: PlannedWrite, context: HandlerContext): Handled {
  switch (body.kind) {
    case 'stackDeploy':
      return handleStackDeploy(view, body.stackDeploy, context)
    case 'stackRollback':
      return handleStackRollback(view, body.stackRollback, context)
    case 'serviceCreate':
      return handleServiceCreate(view, body.serviceCreate, context)
    case 'serviceUpdate':
      return handleServiceUpdate(view, body.serviceUpdate, context)
    default:
      return body satisfies never
  }
}
