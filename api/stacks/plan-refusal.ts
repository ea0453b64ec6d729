/** Warns in a plan that the caller may not carry it out. A token that may only plan still gets one. */

import { SwarmError } from '../../lib/errors.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { CLAIMS } from '../../manager/model/claims/table.ts'
import { readSettings } from '../../manager/model/stack-settings/settings.ts'
import { RefusedDeployment } from '../../manager/requests/faults/refused-deployment.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { PlanJson } from '../../rules/api/stacks.ts'
import type { Api } from '../route.ts'
import { foreseeRefusal, type PlannedWrite } from './foreseen-refusal.ts'
import { newPlanContext } from './plan-context.ts'

/** Adds the refusal that the write would get to the plan's warnings. */
export async function withRefusal<T extends PlanJson>(
  api: Api,
  body: PlannedWrite,
  plan: T,
): Promise<T> {
  const refusal = await (api.backend.foreseeRefusal?.(body, api.wallMs()) ??
    foreseeForAdmin(api, body))
  if (refusal === undefined) return plan
  const Warnings = [`this would be refused: ${refusal}`, ...(plan.Warnings ?? [])]
  return { ...plan, Warnings, Refusal: refusal }
}

/** Throws the error of a plan. If the caller also lacks rights, it lists those too. */
export async function throwWithDenials(
  api: Api,
  stackDeploy: StackDeploy,
  error: unknown,
): Promise<never> {
  if (!(error instanceof RefusedDeployment)) throw error
  const all = await api.backend.foreseeRefusal?.({ kind: 'stackDeploy', stackDeploy }, api.wallMs())
  // A single line has the same fault, or says that the caller may only plan.
  throw all?.includes('\n') ? new SwarmError(error.code, all) : error
}

/** An administrator is refused only as an agent, or for the rights of those who have stored an input. */
async function foreseeForAdmin(
  { backend, wallMs }: Api,
  body: PlannedWrite,
): Promise<string | undefined> {
  if (body.kind === 'serviceCreate') return undefined
  if (body.kind === 'serviceUpdate' && !body.serviceUpdate.rollback) return undefined
  const view = await backend.read('stale')
  const hasNoAuthors =
    body.kind === 'stackDeploy' &&
    !body.stackDeploy.keepsGuards &&
    CLAIMS.inputs(view, body.stackDeploy).length === 0 &&
    !readSettings(view, body.stackDeploy.name).routes.some(({ author }) => author)
  if (hasNoAuthors) return undefined
  const context = newPlanContext(view, wallMs())
  return backend.runPlan(() => foreseeRefusal(view, { identity: ADMIN, body }, context))
}
