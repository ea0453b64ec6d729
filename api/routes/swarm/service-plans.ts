/**
 * Handles dry runs of creating or updating a service. A dry run reports what would change and where
 * the tasks would run.
 */

import { listDivisions } from '../../../manager/model/claims/divisions.ts'
import { planServices } from '../../../manager/requests/stacks.ts'
import { emptyServiceUpdate } from '../../../proto/gen/control.ts'
import { listSwapWarnings } from '../../access/accepted-losses.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'
import { serviceSpec } from '../../shape/service-spec.ts'
import { describeData, lookUpImages, withChanged } from '../../stacks/data-notes.ts'
import { handlePlanned, type PlannedWrite } from '../../stacks/foreseen-refusal.ts'
import { newPlanContext } from '../../stacks/plan-context.ts'
import { withRefusal } from '../../stacks/plan-refusal.ts'
import { describePlan, forecastPlan } from '../../stacks/stack-plan.ts'
import { findService } from './services.ts'

export const servicePlanRoutes: readonly Route[] = [
  serve('POST /services/plan', async (api, ask, { canary, body: { Spec, ID: id = '' } }) => {
    const spec = await api.backend.runPlan(() => serviceSpec.read(Spec, 'Spec'))
    const [paths = []] = (await lookUpImages(api.backend, [spec])).values()
    const view = await api.backend.read('linearizable')
    const context = newPlanContext(view, api.wallMs())
    const service = id === '' ? undefined : findService(view, id)
    const serviceUpdate = service && {
      ...emptyServiceUpdate,
      id: service.id,
      version: service.meta?.version ?? 0,
      spec,
      canary: canary || undefined,
    }
    const write: PlannedWrite = serviceUpdate
      ? { kind: 'serviceUpdate', serviceUpdate }
      : { kind: 'serviceCreate', serviceCreate: { spec } }
    // Other callers are served between these steps.
    const { changes } = await api.backend.runPlan(() => handlePlanned(view, write, context))
    const plan = await api.backend.runPlan(() => planServices(view, changes))
    const later = await api.backend.runPlan((forecaster) => forecastPlan(forecaster, plan))
    const described = await api.backend.runPlan(() => {
      // The handler names a service that has no name.
      const name = spec.annotations?.name || (plan.outcomes[0]?.name ?? '')
      const data = describeData(ask, { now: view, later }, new Map([[name, paths]]))
      return {
        Name: spec.annotations?.name ?? '',
        Changes: describePlan(view, plan, later),
        ...data,
        Warnings: [...listDivisions(view, ask.caller, changes), ...data.Warnings],
      }
    })
    return withRefusal(api, write, described)
  }),
  serve('POST /services/:id/rollback/plan', async (api, ask, { id: reference, revision = 0 }) => {
    const view = await api.backend.read('linearizable')
    const { id, meta, spec } = findService(view, reference)
    const request = {
      ...emptyServiceUpdate,
      id,
      version: meta?.version ?? 0,
      rollback: true,
      revision,
    }
    const write: PlannedWrite = { kind: 'serviceUpdate', serviceUpdate: request }
    const described = await api.backend.runPlan((forecaster) => {
      const { changes, reply } = handlePlanned(view, write, newPlanContext(view, api.wallMs()))
      const plan = planServices(view, changes)
      const later = forecastPlan(forecaster, plan)
      const { Warnings, Notes } = describeData(
        ask,
        { now: view, later },
        withChanged(plan.outcomes),
      )
      return {
        Name: spec?.annotations?.name ?? '',
        Changes: describePlan(view, plan, later),
        Warnings: [
          ...listSwapWarnings(ask, view, changes),
          ...(reply.warnings ?? []),
          ...listDivisions(view, ask.caller, changes),
          ...Warnings,
        ],
        Notes,
      }
    })
    return withRefusal(api, write, described)
  }),
]
