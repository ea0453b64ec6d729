/** Describes the verification of a change for the history of its stack or service. */
import type { Moment } from '../../manager/model/history/result.ts'
import {
  hasEnded,
  isStack,
  judgeVerification,
  listOwnVerifications,
  removesStack,
  type Subject,
} from '../../manager/model/history/verification.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import type { Verification } from '../../proto/gen/verification.ts'
import type { VerificationJson } from '../../rules/api/verification.ts'

export function findVerificationJson(
  at: Moment,
  subject: Subject,
  verification: Verification | undefined,
): VerificationJson | undefined {
  if (verification === undefined) return undefined
  const { state, change, obstacle, tasks, notes, rollbackRevision, formerRevision } = verification
  const isUndone = rollbackRevision > 0
  const rollback = isUndone ? findRollback(at, subject, rollbackRevision) : undefined
  return {
    ...describeState(at, subject, verification),
    Obstacle: obstacle,
    Tasks: [...tasks].map(([ID, Service]) => ({ ID, Service })),
    Notes: [...notes, ...(rollback?.verification.notes ?? [])],
    Change: change === 'deployment' ? undefined : change,
    CanGoBack: (state === 'failed' && !isUndone && formerRevision > 0) || undefined,
    RestoredRevision: isUndone ? formerRevision : undefined,
    Rollback: rollback && describeState(at, rollback.subject, rollback.verification),
    RemovesStack: (state === 'failed' && removesStack(verification)) || undefined,
    HasRouteErrors: verification.troubles.length > 0 || undefined,
  }
}

type State = Pick<VerificationJson, 'State' | 'Reason'>

function describeState(at: Moment, subject: Subject, verification: Verification): State {
  const { state, reason } = verification
  if (state !== 'open') return { State: hasEnded(verification) ? state : 'open', Reason: reason }
  const judgement = judgeVerification(at, subject, verification)
  const Reason = 'reason' in judgement ? judgement.reason : ''
  return { State: judgement.kind === 'held' ? 'held' : 'open', Reason }
}

function findRollback({ view }: Moment, subject: Subject, number: number) {
  if (!isStack(subject)) {
    const verification = listOwnVerifications(subject).get(number)
    return verification && { subject, verification }
  }
  const stack = listRevisions(view, subject.name).find(({ revision }) => revision === number)
  return stack?.verification && { subject: stack, verification: stack.verification }
}
