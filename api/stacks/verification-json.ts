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
  return {
    ...describeState(at, subject, verification),
    Obstacle: obstacle,
    Tasks: [...tasks].map(([ID, Service]) => ({ ID, Service })),
    Notes: notes,
    Change: change === 'deployment' ? undefined : change,
    CanGoBack: (state === 'failed' && !isUndone && formerRevision > 0) || undefined,
    RestoredRevision: isUndone ? formerRevision : undefined,
    Rollback: isUndone ? findRollback(at, subject, rollbackRevision) : undefined,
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

function findRollback(at: Moment, subject: Subject, number: number): State | undefined {
  if (!isStack(subject)) {
    const own = listOwnVerifications(subject).get(number)
    return own && describeState(at, subject, own)
  }
  const stack = listRevisions(at.view, subject.name).find(({ revision }) => revision === number)
  return stack?.verification && describeState(at, stack, stack.verification)
}
