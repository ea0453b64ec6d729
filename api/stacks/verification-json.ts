/** Describes the verification of a revision for the history of its stack. */
import type { Moment } from '../../manager/model/history/result.ts'
import { isRollbackDue, judgeVerification } from '../../manager/model/history/verification.ts'
import type { Stack } from '../../proto/gen/objects.ts'
import type { VerificationJson } from '../../rules/api/verification.ts'

export function findVerificationJson(at: Moment, stack: Stack): VerificationJson | undefined {
  const { verification } = stack
  if (verification === undefined) return undefined
  const { state, reason, obstacle, tasks, notes, rollbackRevision, formerRevision } = verification
  const shown = { Obstacle: obstacle, Tasks: [], Notes: notes }
  if (isRollbackDue(verification)) return { ...shown, State: 'open', Reason: reason }
  if (state === 'open') {
    const judgement = judgeVerification(at, stack, verification)
    const State = judgement.kind === 'held' ? 'held' : 'open'
    const Reason = 'reason' in judgement ? judgement.reason : ''
    const HasRouteErrors = verification.troubles.length > 0 || undefined
    return { ...shown, State, Reason, HasRouteErrors }
  }
  const Tasks = [...tasks].map(([ID, Service]) => ({ ID, Service }))
  const RestoredRevision = rollbackRevision > 0 ? formerRevision : undefined
  return { ...shown, State: state, Reason: reason, Tasks, RestoredRevision }
}
