/**
 * Deploys, lists and removes stacks (`/tsswarm/v1/stacks`). Docker's API has no stack routes: its
 * clients create a stack's objects one by one and label them. Here, a single request carries the
 * specs of all objects, in Docker's formats. Services can refer to secrets and configs by name
 * alone.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { findBranch } from '../../../manager/model/following/branches.ts'
import { findStackName, listRevisions } from '../../../manager/model/stacks.ts'
import { planRollback } from '../../../manager/requests/stacks.ts'
import {
  emptyStackRollback,
  type ObjectChange,
  type StackRollback,
} from '../../../proto/gen/control.ts'
import { isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route, readView } from '../../route.ts'
import { formatTime } from '../../shape/objects.ts'
import type { JsonObject } from '../../shape/shape.ts'
import { describeData, describeStoredData, withChanged } from '../../stacks/data-notes.ts'
import { prepareVolumes } from '../../stacks/external-volumes.ts'
import { newPlanContext } from '../../stacks/plan-context.ts'
import { parseRevision } from '../../stacks/revision-number.ts'
import {
  applyDeployment,
  CHANGES_SCHEMA,
  changeToJson,
  describeDeployment,
  describeReply,
  describeStack,
  readDeployment,
} from '../../stacks/stack-deployment.ts'
import { describePlan, forecastPlan } from '../../stacks/stack-plan.ts'
import { untilTasksLeave } from '../../swarm/network-removal-wait.ts'
import { stackFileRoutes } from './stack-files.ts'

const textSchema = { type: 'string' }
const LIST_SCHEMA: JsonObject = {
  type: 'array',
  items: {
    type: 'object',
    required: ['Name', 'Services', 'Revision', 'UpdatedAt'],
    properties: {
      Name: textSchema,
      Services: { type: 'integer' },
      Revision: {
        type: 'integer',
        description: 'number of the last deployment; 0 if a Docker client created the stack',
      },
      UpdatedAt: { ...textSchema, description: 'time of the last change of a service' },
    },
  },
}

const specsSchema = { type: 'array', items: { type: 'object' } }
const STACK_SCHEMA: JsonObject = {
  type: 'object',
  required: ['Name', 'Revision', 'Networks', 'Secrets', 'Configs', 'Services'],
  properties: {
    Name: textSchema,
    Revision: { type: 'integer', description: 'number of the last deployment, or 0' },
    Networks: specsSchema,
    Secrets: specsSchema,
    Configs: specsSchema,
    Services: {
      type: 'array',
      items: { type: 'object', required: ['Spec'], properties: { Spec: { type: 'object' } } },
    },
  },
}

const EXPECTED = {
  description: 'refuse unless this is the newest revision',
  schema: { type: 'integer' },
}
const success = { status: 200, contentType: 'application/json', schema: CHANGES_SCHEMA }
const ROLLBACK = {
  params: { name: 'of the stack' },
  query: {
    revision: { description: 'the last one that worked if absent', schema: { type: 'integer' } },
    expected: EXPECTED,
  },
  refusals: { 400: 'the revision is not a number', 404: 'there is no such stack' },
}

export const stackRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/tsswarm/v1/stacks',
    permission: 'stack:read',
    answer: listStacks,
    operation: {
      id: 'listStacks',
      summary: 'All stacks, including those created by Docker clients',
      success: { ...success, description: 'stacks by name', schema: LIST_SCHEMA },
    },
  },
  {
    method: 'GET',
    path: '/tsswarm/v1/stacks/:name',
    permission: 'stack:read',
    answer: showStack,
    operation: {
      id: 'showStack',
      summary: 'The objects of a stack in the format of a deployment, without the data of secrets',
      params: { name: 'of the stack' },
      success: { ...success, description: 'the objects', schema: STACK_SCHEMA },
      refusals: { 404: 'there is no such stack' },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/stacks/:name',
    permission: 'stack:update',
    answer: deployStack,
    operation: {
      id: 'deployStack',
      summary: 'Creates or changes all objects of a stack in one step',
      params: { name: 'of the stack' },
      query: {
        plan: { description: 'only return what would change', schema: { type: 'boolean' } },
      },
      success: { ...success, description: 'what was changed' },
      refusals: { 400: 'an object is invalid, and nothing was changed' },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/stacks/:name/rollback',
    permission: 'stack:update',
    answer: rollBackStack,
    operation: {
      id: 'rollBackStack',
      summary: 'Deploys an earlier revision again',
      ...ROLLBACK,
      success: { ...success, description: 'what was changed' },
    },
  },
  {
    method: 'POST',
    path: '/tsswarm/v1/stacks/:name/rollback/plan',
    permission: 'stack:update',
    answer: planStackRollback,
    operation: {
      id: 'planStackRollback',
      summary: 'What a rollback would change',
      ...ROLLBACK,
      success: { ...success, description: 'what would be changed' },
    },
  },
  {
    method: 'DELETE',
    path: '/tsswarm/v1/stacks/:name',
    permission: 'stack:delete',
    answer: removeStack,
    isPatient: true,
    operation: {
      id: 'removeStack',
      summary: 'Removes all objects of a stack, and waits until its tasks have left its networks',
      params: { name: 'of the stack' },
      query: { expected: EXPECTED },
      success: { ...success, description: 'what was removed' },
      refusals: { 400: 'the revision is not a number', 404: 'there is no such stack' },
    },
  },
  ...stackFileRoutes,
]

async function listStacks(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await readView(api, ask)
  const stacks = new Map<string, { count: number; updatedMs: number }>()
  for (const service of view.services.list()) {
    const name = findStackName(service)
    if (name === undefined) continue
    const stack = stacks.get(name) ?? { count: 0, updatedMs: 0 }
    stack.count += 1
    stack.updatedMs = Math.max(stack.updatedMs, service.meta?.updatedMs ?? 0)
    stacks.set(name, stack)
  }
  const names = [...stacks].sort(([left], [right]) => (left < right ? -1 : 1))
  return json(
    names.map(([name, { count, updatedMs }]) => ({
      Name: name,
      Services: count,
      Revision: listRevisions(view, name)[0]?.revision ?? 0,
      UpdatedAt: formatTime(updatedMs),
    })),
  )
}

async function showStack(api: Api, ask: ApiRequest): Promise<Answer> {
  return json(describeStack(await readView(api, ask), nameOf(ask)))
}

async function deployStack(api: Api, ask: ApiRequest): Promise<Answer> {
  const request = await prepareVolumes(api.backend, readDeployment(nameOf(ask), ask.body ?? {}))
  if (!isSet(ask.query, 'plan')) return json(await applyDeployment(api, ask, request))
  return json(await describeDeployment(api, ask, request))
}

async function rollBackStack(api: Api, ask: ApiRequest): Promise<Answer> {
  const before = await api.backend.read('stale')
  const reply = await api.backend.write({ kind: 'stackRollback', stackRollback: readRollback(ask) })
  const changes = await describeReply(api, nameOf(ask), reply)
  const subjects = withChanged(reply.objectChanges)
  const { Warnings, Notes } = await describeStoredData(api.backend, ask, subjects, {
    before,
    wantsNotes: true,
  })
  return json({ ...changes, Notes, Warnings: [...reply.warnings, ...Warnings] })
}

async function planStackRollback(api: Api, ask: ApiRequest): Promise<Answer> {
  const request = readRollback(ask)
  const view = await api.backend.read('linearizable')
  const plan = planRollback(view, request, newPlanContext(view, api.wallMs()))
  const later = forecastPlan(api.backend, plan)
  return json({
    Name: request.name,
    Revision: listRevisions(view, request.name)[0]?.revision ?? 0,
    Changes: describePlan(view, plan, later),
    ...describeData(ask, { now: view, later }, withChanged(plan.outcomes)),
  })
}

function readRollback(ask: ApiRequest): StackRollback {
  const revision = parseRevision('revision', ask.query.get('revision') ?? '0')
  return { ...emptyStackRollback, name: nameOf(ask), revision, expectedRevision: expectedOf(ask) }
}

function expectedOf(ask: ApiRequest): number | undefined {
  const expected = ask.query.get('expected')
  return expected === null ? undefined : parseRevision('expected', expected)
}

/**
 * Removes a stack. Its networks are removed last, because its tasks use them until they have
 * stopped.
 */
async function removeStack(api: Api, ask: ApiRequest): Promise<Answer> {
  const name = nameOf(ask)
  const stackRemove = { name, expectedRevision: expectedOf(ask) }
  const before = await readView(api, ask)
  const networks = [...before.networks.list()].filter(
    ({ spec }) => spec?.annotations?.labels.get(STACK_LABEL) === name,
  )
  const reply = await api.backend.write({ kind: 'stackRemove', stackRemove })
  if (
    reply.objectChanges.length + reply.warnings.length + networks.length === 0 &&
    !findBranch(before, name)
  )
    throw new SwarmError('not-found', `nothing found in stack: ${name}`)
  const removed: ObjectChange[] = [...reply.objectChanges]
  for (const { id, spec } of networks) {
    await untilTasksLeave(api.backend, await api.backend.read('linearizable'), id)
    await api.backend.write({ kind: 'networkRemove', networkRemove: { id } })
    removed.push({ kind: 'network', name: spec?.annotations?.name ?? '', id, action: 'remove' })
  }
  return json({
    Name: name,
    Revision: 0,
    Changes: removed.map(changeToJson),
    Warnings: reply.warnings.length > 0 ? reply.warnings : undefined,
  })
}

function nameOf(ask: ApiRequest): string {
  return ask.params['name'] ?? ''
}
