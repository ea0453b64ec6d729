/**
 * Deploys, lists and removes stacks (`/tsswarm/v1/stacks`). Docker's API has no stack routes: its
 * clients create a stack's objects one by one and label them. Here, a single request carries the
 * specs of all objects, in Docker's formats. Services can refer to secrets and configs by name
 * alone.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { listDivisions } from '../../../manager/model/claims/divisions.ts'
import { findBranch } from '../../../manager/model/following/branches.ts'
import { listPreviews } from '../../../manager/model/stack-settings/previews.ts'
import { readSettings } from '../../../manager/model/stack-settings/settings.ts'
import { findStackName, listRevisions, listStackServices } from '../../../manager/model/stacks.ts'
import { planRollback } from '../../../manager/requests/stacks.ts'
import {
  emptyStackRollback,
  type ObjectChange,
  type StackRollback,
} from '../../../proto/gen/control.ts'
import type { Input } from '../../../rules/api/operations.ts'
import { listSwapWarnings } from '../../access/accepted-losses.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { formatTime } from '../../shape/objects.ts'
import { describeData, describeStoredData, withChanged } from '../../stacks/data-notes.ts'
import { prepareVolumes } from '../../stacks/external-volumes.ts'
import { listStrandedLogins } from '../../stacks/login-notes.ts'
import { newPlanContext } from '../../stacks/plan-context.ts'
import { withRefusal } from '../../stacks/plan-refusal.ts'
import { findPreviewJson } from '../../stacks/preview-notes.ts'
import { readRevisionObjects } from '../../stacks/revision-preview.ts'
import {
  applyDeployment,
  describeDeployment,
  describeReply,
  describeStack,
  readDeployment,
} from '../../stacks/stack-deployment.ts'
import { changeToJson, describePlan, forecastPlan } from '../../stacks/stack-plan.ts'
import { untilTasksLeave } from '../../swarm/network-removal-wait.ts'
import { stackFileRoutes } from './stack-files.ts'

export const stackRoutes: readonly Route[] = [
  serve('GET /stacks', async (api, ask) => {
    const view = await readView(api, ask)
    const stacks = new Map<string, { count: number; updatedMs: number }>()
    for (const { stack, meta } of listPreviews(view))
      stacks.set(stack, { count: 0, updatedMs: meta?.updatedMs ?? 0 })
    for (const service of view.services.list()) {
      const name = findStackName(service)
      if (name === undefined) continue
      const stack = stacks.getOrInsert(name, { count: 0, updatedMs: 0 })
      stack.count += 1
      stack.updatedMs = Math.max(stack.updatedMs, service.meta?.updatedMs ?? 0)
    }
    const names = [...stacks].sort(([left], [right]) => (left < right ? -1 : 1))
    return names.map(([name, { count, updatedMs }]) => ({
      Name: name,
      Services: count,
      Revision: listRevisions(view, name)[0]?.revision ?? 0,
      UpdatedAt: formatTime(updatedMs),
      Preview: findPreviewJson(view, name),
    }))
  }),
  serve('GET /stacks/:name', async (api, ask, { name }) =>
    describeStack(await readView(api, ask), name),
  ),
  serve('POST /stacks/:name', async (api, ask, { name, plan, body }) => {
    const view = await api.backend.read('stale')
    const given = await api.backend.runPlan(() => readDeployment(view, name, body))
    const request = await prepareVolumes(api.backend, given)
    return (plan ? describeDeployment : applyDeployment)(api, ask, request)
  }),
  serve('POST /stacks/:name/preview', async (api, ask, { name, plan, body }) => {
    const view = await api.backend.read('linearizable')
    const { Revision: revision = 0, CopySecrets: copiesSecrets = false, ...options } = body
    const wanted = { source: body.DataFrom, name, revision, copiesSecrets }
    const request = await api.backend.runPlan(() => ({
      ...readDeployment(view, name, options),
      ...readRevisionObjects(view, ask.caller, wanted),
    }))
    return (plan ? describeDeployment : applyDeployment)(api, ask, request)
  }),
  serve('POST /stacks/:name/rollback', async (api, ask, input) => {
    const before = await api.backend.read('stale')
    const reply = await api.backend.write({
      kind: 'stackRollback',
      stackRollback: toRollback(input),
    })
    const changes = await describeReply(api, input.name, reply)
    const subjects = withChanged(reply.objectChanges)
    const { Warnings, Notes } = await describeStoredData(api.backend, ask, subjects, {
      before,
      wantsNotes: true,
    })
    return { ...changes, Notes, Warnings: [...(changes.Warnings ?? []), ...Warnings] }
  }),
  serve('POST /stacks/:name/rollback/plan', async (api, ask, input) => {
    const request = toRollback(input)
    const view = await api.backend.read('linearizable')
    // Other callers are served between these steps.
    const plan = await api.backend.runPlan(() =>
      planRollback(view, request, newPlanContext(view, api.wallMs())),
    )
    const later = await api.backend.runPlan((forecaster) => forecastPlan(forecaster, plan))
    const described = await api.backend.runPlan(() => {
      const data = describeData(ask, { now: view, later }, withChanged(plan.outcomes))
      return {
        Name: request.name,
        Revision: listRevisions(view, request.name)[0]?.revision ?? 0,
        Changes: describePlan(view, plan, later),
        ...data,
        Warnings: [
          ...listSwapWarnings(ask, view, plan.changes),
          ...listDivisions(view, ask.caller, plan.changes),
          ...data.Warnings,
        ],
      }
    })
    return withRefusal(api, { kind: 'stackRollback', stackRollback: request }, described)
  }),
  serve('DELETE /stacks/:name', async (api, ask, { name, expected }) => {
    const stackRemove = { name, expectedRevision: expected }
    const before = await readView(api, ask)
    const networks = [...before.networks.list()].filter(
      ({ spec }) => spec?.annotations?.labels.get(STACK_LABEL) === name,
    )
    const reply = await api.backend.write({ kind: 'stackRemove', stackRemove })
    if (
      reply.objectChanges.length + reply.warnings.length + networks.length === 0 &&
      !findBranch(before, name) &&
      readSettings(before, name).id === ''
    )
      throw new SwarmError('not-found', `nothing found in stack: ${name}`)
    const removed: ObjectChange[] = [...reply.objectChanges]
    const warnings = [
      ...reply.warnings,
      ...listStrandedLogins(before, listStackServices(before, name)),
    ]
    // The networks go last, because the tasks use them until they have stopped.
    for (const { id, spec } of networks) {
      await untilTasksLeave(api.backend, await api.backend.read('linearizable'), id)
      const left = await api.backend.write({ kind: 'networkRemove', networkRemove: { id } })
      warnings.push(...left.warnings)
      if (left.warnings.length === 0)
        removed.push({ kind: 'network', name: spec?.annotations?.name ?? '', id, action: 'remove' })
    }
    return {
      Name: name,
      Revision: 0,
      Changes: removed.map(changeToJson),
      Warnings: warnings.length > 0 ? warnings : undefined,
    }
  }),
  ...stackFileRoutes,
]

function toRollback(input: Input<'POST /stacks/:name/rollback'>): StackRollback {
  const { name, revision = 0, expected, automatic: isAutomatic = false } = input
  const request = { ...emptyStackRollback, name, revision, expectedRevision: expected }
  return { ...request, isAutomatic, keepsGuards: input.keepguards ?? false }
}
