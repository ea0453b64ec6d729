/**
 * Describes what deploying a stack would change: each object's changed fields, and how many tasks
 * would restart. Nothing is deployed, but the changes are computed by the same code as in a real
 * deployment.
 */

import { defined } from '../../lib/assert.ts'
import { isObject, type Json } from '../../lib/json/json.ts'
import { toShownSpec } from '../../manager/model/autoscaling/replicas.ts'
import { isScheduled } from '../../manager/model/mode.ts'
import { newDirtyTest } from '../../manager/model/outdated-task.ts'
import { listStoredValues } from '../../manager/model/stack-settings/settings.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import type { PlannedChanges } from '../../manager/requests/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { ObjectChange } from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyServiceSpec } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import type { ChangeJson, Difference } from '../../rules/api/stacks.ts'
import { CHANGED_KINDS } from '../../rules/api/stacks.ts'
import { newValueHider } from '../../rules/stack/stored-env.ts'
import type { Forecaster } from '../backend.ts'
import { serviceSpec } from '../shape/service-spec.ts'
import { toJson } from '../shape/shape.ts'
import { describePlacement } from './plan-placement.ts'

/** Returns the state that the cluster would reach after the changes. */
export function forecastPlan(forecaster: Forecaster, { outcomes, after }: PlannedChanges): View {
  const changed = outcomes.filter(({ kind, action }) => kind === 'service' && action !== 'none')
  const ids = new Set(changed.map(({ id }) => id))
  return ids.size === 0 ? after : forecaster.forecastTasks(after, ids)
}

/**
 * Returns the objects that deploying the stack would change, each with its changed fields and the
 * number of tasks that would restart or stop. `later` comes from `forecastPlan`.
 */
export function describePlan(
  view: View,
  { outcomes, after }: PlannedChanges,
  later: View,
): readonly ChangeJson[] {
  const hiders = new Map<string, (text: string) => string>()
  return outcomes.map(({ kind, name, id, action }) => {
    const head = changeToJson({ kind, name, id: action === 'create' ? '' : id, action })
    if (kind !== 'service' || action === 'none') return head
    const [service, next] = [view.services.get(id), after.services.get(id)]
    const placement = next === undefined ? {} : describePlacement(view, later, id)
    if (service === undefined) return { ...head, ...placement }
    const stack = findStackName(service) ?? ''
    const hideStored = hiders.getOrInsertComputed(stack, () =>
      newValueHider(listStoredValues(view, stack)),
    )
    return {
      ...head,
      Fields:
        next === undefined
          ? []
          : listDifferences(specOf(service), specOf(next), '').map((field) =>
              withoutValues(field, hideStored),
            ),
      Restarts: countRestarts(view, service, next),
      ...placement,
    }
  })
}

function specOf(service: Service): Json {
  return toJson(serviceSpec, toShownSpec(service) ?? emptyServiceSpec)
}

/** Matches a password in command arguments or volume options. */
const PASSWORD = /(pass|passwd|password|secret|token)=[^,\s]+/gi

/**
 * Redacts likely passwords from the preview of a stack deployment. Previews can be shared widely,
 * for example in a code review. Environment variables lose their values and keep only their names.
 * In all other spec fields, only stored variables and patterns such as `password=…` are redacted.
 */
function withoutValues(
  { Path, Before, After }: Difference,
  hideStored: (text: string) => string,
): Difference {
  const isEnvironment = Path === 'TaskTemplate.ContainerSpec.Env'
  const hide = (value: Json): Json => {
    if (Array.isArray(value)) return value.map(hide)
    if (isObject(value))
      return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, hide(each)]))
    if (typeof value !== 'string') return value
    return isEnvironment ? value.replace(/=.*/s, '=…') : hideStored(value).replace(PASSWORD, '$1=…')
  }
  return {
    Path,
    ...(Before === undefined ? {} : { Before: hide(Before) }),
    ...(After === undefined ? {} : { After: hide(After) }),
  }
}

/**
 * Returns how many running tasks the new spec would restart. If the service would be removed, all
 * of its running tasks count.
 */
function countRestarts(view: View, service: Service, changed: Service | undefined): number {
  const running = [...view.tasks.by('service', service.id)].filter((task) =>
    isWanted(task.desiredState),
  )
  if (changed === undefined) return running.length
  if (isScheduled(changed)) return 0
  return running.filter(newDirtyTest(changed, (nodeId) => view.nodes.get(nodeId))).length
}

/**
 * Returns the values that differ between two specs. For a list, returns the items that were added
 * or removed. If only the order of the items changed, returns the whole list.
 */
export function listDifferences(before: Json, after: Json, path: string): readonly Difference[] {
  if (Array.isArray(before) || Array.isArray(after)) {
    const [old, now] = [before, after].map((list) =>
      (Array.isArray(list) ? list : []).map((item) => JSON.stringify(item)),
    )
    const items = [
      ...missingFrom(now, old).map((item) => ({ Path: path, Before: JSON.parse(item) })),
      ...missingFrom(old, now).map((item) => ({ Path: path, After: JSON.parse(item) })),
    ]
    const isReordered = items.length === 0 && String(old) !== String(now)
    return isReordered ? [{ Path: path, Before: before, After: after }] : items
  }
  if (isObject(before) || isObject(after)) {
    const [old, now] = [before, after].map((value) => (isObject(value) ? value : {}))
    const names = new Set([...Object.keys(old ?? {}), ...Object.keys(now ?? {})])
    return [...names].flatMap((name) =>
      listDifferences(old?.[name], now?.[name], path === '' ? name : `${path}.${name}`),
    )
  }
  return before === after ? [] : [{ Path: path, Before: before, After: after }]
}

function missingFrom(
  others: readonly string[] = [],
  items: readonly string[] = [],
): readonly string[] {
  const known = new Set(others)
  return items.filter((item) => !known.has(item))
}

export function changeToJson({ kind, name, id, action }: ObjectChange): ChangeJson {
  const Kind = defined(
    CHANGED_KINDS.find((each) => each === kind),
    'the kind of a change',
  )
  return { Kind, Name: name, ID: id, Action: action }
}
