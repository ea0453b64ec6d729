/** Warns in a plan that the caller may not carry it out. A token that may only plan still gets one. */

import type { PlanJson } from '../../rules/api/stacks.ts'
import type { Api } from '../route.ts'
import type { PlannedWrite } from './foreseen-refusal.ts'

/** Adds the refusal that the write would get to the plan's warnings. */
export async function withRefusal<T extends PlanJson>(
  { backend, wallMs }: Api,
  body: PlannedWrite,
  plan: T,
): Promise<T> {
  const refusal = await backend.foreseeRefusal?.(body, wallMs())
  if (refusal === undefined) return plan
  const Warnings = [`this would be refused: ${refusal}`, ...(plan.Warnings ?? [])]
  return { ...plan, Warnings, Refusal: refusal }
}
