/**
 * Handles dry runs of creating or updating a service. A dry run reports what would change and where
 * the tasks would run. Dry runs have their own route, so that a daemon without this feature rejects
 * the request instead of making the change.
 */
import { refusal } from '../../../lib/errors.ts'
import { handleServiceCreate, handleServiceUpdate } from '../../../manager/requests/services.ts'
import { planServices } from '../../../manager/requests/stacks.ts'
import { emptyServiceUpdate } from '../../../proto/gen/control.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { serviceSpec } from '../../shape/service-spec.ts'
import { fieldsOf, type JsonObject, maybe, object, type Shape, text } from '../../shape/shape.ts'
import {
  describeData,
  lookUpImages,
  NOTES_PROPERTIES,
  withChanged,
} from '../../stacks/data-notes.ts'
import { newPlanContext } from '../../stacks/plan-context.ts'
import { parseRevision } from '../../stacks/revision-number.ts'
import { describePlan, forecastPlan } from '../../stacks/stack-plan.ts'
import { findService } from './services.ts'

type Wanted = { readonly spec: ServiceSpec | undefined; readonly id: string }

const of = fieldsOf<Wanted>()
const wanted: Shape<Wanted> = object<Wanted>(
  { spec: undefined, id: '' },
  { Spec: of.always('spec', maybe(serviceSpec)), ID: of.some('id', text) },
  { required: ['Spec'] },
)

const SCHEMA: JsonObject = {
  type: 'object',
  required: ['Name', 'Changes'],
  properties: {
    Name: { type: 'string' },
    ...NOTES_PROPERTIES,
    Changes: { type: 'array', items: { type: 'object' }, description: 'as in the plan of a stack' },
  },
}
const success = {
  status: 200,
  description: 'the changes',
  contentType: 'application/json',
  schema: SCHEMA,
}

export const servicePlanRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/tsswarm/v1/services/plan',
    permission: 'service:update',
    answer: planService,
    operation: {
      id: 'planService',
      summary: 'What the creation or update of a service would change',
      success,
      refusals: { 400: 'the spec is invalid', 404: 'there is no such service' },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/services/:id/rollback/plan',
    permission: 'service:update',
    answer: planRollback,
    operation: {
      id: 'planServiceRollback',
      summary: 'What the rollback of a service would change',
      params: { id: 'id or name of the service' },
      query: {
        revision: {
          description: 'the last one that worked if absent',
          schema: { type: 'integer' },
        },
      },
      success,
      refusals: { 400: 'the revision is not stored', 404: 'there is no such service' },
    },
  },
]

async function planRollback(api: Api, ask: ApiRequest): Promise<Answer> {
  const revision = parseRevision('revision', ask.query.get('revision') ?? '0')
  const view = await api.backend.read('linearizable')
  const { id, meta, spec } = findService(view, ask.params['id'] ?? '')
  const request = {
    ...emptyServiceUpdate,
    id,
    version: meta?.version ?? 0,
    rollback: true,
    revision,
  }
  const { changes, reply } = handleServiceUpdate(view, request, newPlanContext(view, api.wallMs()))
  const plan = planServices(view, changes)
  const later = forecastPlan(api.backend, plan)
  const { Warnings, Notes } = describeData(ask, { now: view, later }, withChanged(plan.outcomes))
  return json({
    Name: spec?.annotations?.name ?? '',
    Changes: describePlan(view, plan, later),
    Warnings: [...(reply.warnings ?? []), ...Warnings],
    Notes,
  })
}

async function planService(api: Api, ask: ApiRequest): Promise<Answer> {
  const { spec, id } = wanted.read(ask.body ?? {}, '')
  if (spec === undefined) throw refusal('Spec: must be given')
  const [paths = []] = (await lookUpImages(api.backend, [spec])).values()
  const view = await api.backend.read('linearizable')
  const context = newPlanContext(view, api.wallMs())
  const service = id === '' ? undefined : findService(view, id)
  const { changes } =
    service === undefined
      ? handleServiceCreate(view, { spec }, context)
      : handleServiceUpdate(
          view,
          {
            ...emptyServiceUpdate,
            id: service.id,
            version: service.meta?.version ?? 0,
            spec,
            canary: ask.query.get('canary') || undefined,
          },
          context,
        )
  const plan = planServices(view, changes)
  const later = forecastPlan(api.backend, plan)
  // The handler names a service that has no name.
  const name = spec.annotations?.name || (plan.outcomes[0]?.name ?? '')
  return json({
    Name: spec.annotations?.name ?? '',
    Changes: describePlan(view, plan, later),
    ...describeData(ask, { now: view, later }, new Map([[name, paths]])),
  })
}
