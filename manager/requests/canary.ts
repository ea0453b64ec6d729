/**
 * Begins, changes and promotes the canary of a service (docs/canaries.md). Only the stored service
 * changes here. `canary-obstacles.ts` refuses a canary that cannot work, and
 * `orchestrator/canary.ts` looks after the tasks.
 */

import { CANARY_LABEL } from '../../lib/docker/canary-label.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { CanaryVerdict, ServicePromote } from '../../proto/gen/control.ts'
import { type Canary, emptyCanary, type Service } from '../../proto/gen/objects.ts'
import { NO_CANARY, parseCanary } from '../../rules/canary.ts'
import { newChanges, newMessage } from '../../rules/reasons/codes.ts'
import { limitChanges } from '../model/history/changes.ts'
import { getChangedMs } from '../model/history/result.ts'
import { occasionOf } from '../model/history/service-history.ts'
import { checkCanary, findNeedlessness, readCanaryLabel } from '../model/routes/canary-obstacles.ts'
import { replacesTasks } from '../model/start-order.ts'
import { findCurrentStatus } from '../model/update-status.ts'
import type { Handle, Handled } from '../store/handler.ts'
import type { View } from '../store/view.ts'

/**
 * Returns what becomes of a running canary when the service's spec changes. A change that replaces
 * tasks begins the canary again, so that it reaches no more users than the canary did. A change back
 * to the stable tasks ends the canary.
 */
export function continueCanary(before: Service, after: Service): Canary | undefined {
  const { canary } = before
  if (canary === undefined || !replacesTasks(before, after)) return canary
  if (!replacesTasks({ ...after, spec: after.previousSpec }, after)) return undefined
  return { ...emptyCanary, settings: canary.settings, specVersion: after.specVersion }
}

/**
 * Returns the canary of a service after an update. `after` has the result of `continueCanary`.
 * `asked` is what the request says about a canary. It goes before the service's label.
 */
export function chooseCanary(
  view: View,
  { before, after, asked }: { before: Service; after: Service; asked: string },
): Canary | undefined {
  const labelled = readCanaryLabel(view, after.spec)
  const isOff = asked === NO_CANARY
  if (isOff && (after.canary === undefined || replacesTasks(before, after))) return undefined
  const [was, is] = [before, after].map(({ spec }) => spec?.annotations?.labels.get(CANARY_LABEL))
  const running = after.canary?.settings
  const base = was === is ? (running ?? labelled) : (labelled ?? running)
  const settings = asked === '' || isOff ? base : parseCanary(asked, base)
  if (settings === undefined) return undefined
  const needless = after.canary === undefined ? findNeedlessness(view, before, after) : undefined
  if (needless !== undefined && asked === '') return undefined
  const canary = after.canary ?? { ...emptyCanary, specVersion: after.specVersion }
  checkCanary(view, after, needless)
  if (isEqual(settings, canary.settings)) return canary
  const isReady = canary.isReady && settings.percent === canary.settings?.percent
  const servingPercent = Math.min(canary.servingPercent, settings.percent)
  return { ...canary, settings, isReady, servingPercent, awaited: '' }
}

/** Ends the canary at the user's request, so that the update goes on with the other tasks. */
export const handleServicePromote: Handle<ServicePromote> = (view, { id }, context) => {
  const service = view.services.get(id)
  if (service === undefined) throw new SwarmError('not-found', `service ${id} not found`)
  const name = service.spec?.annotations?.name
  if (service.canary === undefined)
    throw refusal(`service ${name} has no canary: see "tsswarm service history ${name}"`)
  if (!mayPromote(service.canary))
    throw refusal(
      `the canary of service ${name} does not run yet, or has failed: see "tsswarm service ps ${name}"`,
    )
  return store(promote(service, context, `by ${occasionOf(view, context).author}`))
}

/** Stores the leader's judgement of a canary, unless the canary has changed in the meantime. */
export const handleCanaryVerdict: Handle<CanaryVerdict> = (view, verdict, context) => {
  const { id, specVersion, awaited, failure } = verdict
  const service = view.services.get(id)
  const canary = service?.canary
  const isOpen = canary?.specVersion === specVersion && canary.settings?.isAutomatic === true
  if (service === undefined || !isOpen || canary.failure !== '') return { changes: [], reply: {} }
  if (failure !== '') return store({ ...service, canary: { ...canary, failure } })
  if (!isEqual(verdict.settings, canary.settings) || !mayPromote(canary))
    return { changes: [], reply: {} }
  if (awaited !== '') return store({ ...service, canary: { ...canary, awaited } })
  return store(promote(service, context, 'automatically'))
}

function mayPromote({ isReady, failure }: Canary): boolean {
  return isReady && failure === ''
}

function promote(service: Service, { now }: { readonly now: number }, how: string): Service {
  const status = findCurrentStatus(service)
  const promoted = newMessage(`canary promoted ${how}`, ['canary-promoted'])
  return {
    ...service,
    canary: undefined,
    // The time limits of the update and of its trial do not include the time of the canary.
    updateStatus: status && { ...status, startedClusterMs: now, ...promoted },
    trial: service.trial && {
      ...service.trial,
      startedClusterMs: now,
      changedClusterMs: getChangedMs(service),
    },
    history: service.history.map((entry) =>
      entry.number === service.canary?.specVersion
        ? { ...entry, ...newChanges(limitChanges([`promoted ${how}`, ...entry.changes])) }
        : entry,
    ),
  }
}

function store(object: Service): Handled {
  return { changes: [{ kind: 'update', table: 'services', object }], reply: { id: object.id } }
}
