/**
 * Pauses or resumes a service update or rollback at the user's request. Only the update status
 * changes. The previous spec, which a rollback needs, is kept.
 */

import { refusal, SwarmError } from '../../lib/errors.ts'
import type { ServicePause } from '../../proto/gen/control.ts'
import type { UpdateStatus } from '../../proto/gen/objects.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { findCurrentStatus, isPaused, isRollback, isUnderWay } from '../model/update-status.ts'
import type { Handle } from '../store/handler.ts'

export const handleServicePause: Handle<ServicePause> = (view, request) => {
  const service = view.services.get(request.id)
  if (service === undefined) throw new SwarmError('not-found', `service ${request.id} not found`)
  const status = findCurrentStatus(service)
  if (status === undefined || !(isUnderWay(status) || isPaused(status)))
    throw refusal(`service ${service.spec?.annotations?.name} has no unfinished update or rollback`)
  if (service.canary !== undefined && request.isPaused)
    throw refusal(
      `service ${service.spec?.annotations?.name} has a canary, which replaces no task: to keep it as it is, update the service with --promote manual`,
    )
  const reply = { id: service.id }
  if (isPaused(status) === request.isPaused) return { changes: [], reply }
  const updateStatus = request.isPaused ? pause(status) : resume(status)
  return {
    changes: [{ kind: 'update', table: 'services', object: { ...service, updateStatus } }],
    reply,
  }
}

function pause(status: UpdateStatus): UpdateStatus {
  const codes = ['paused-on-request'] as const
  return isRollback(status)
    ? { ...status, state: 'rollback-paused', ...newMessage('rollback paused on request', codes) }
    : { ...status, state: 'paused', ...newMessage('update paused on request', codes) }
}

/**
 * Returns the new status for resuming an update or rollback. The list of failed tasks is kept and
 * still counts toward `maxFailureRatio`. The next failure might therefore cause another pause.
 */
function resume(status: UpdateStatus): UpdateStatus {
  return isRollback(status)
    ? { ...status, state: 'rollback-started', ...newMessage('rollback in progress', ['plain']) }
    : { ...status, state: 'updating', ...newMessage('update in progress', ['plain']) }
}
