/**
 * Describes a deployment that has failed its verification, for `deployments.ts`. The services alone
 * do not show the failure: their tasks may run, or the rollback may have removed them.
 */
import { isRollbackDue } from '../model/history/verification.ts'
import { listRevisions } from '../model/stacks.ts'
import type { View } from '../store/view.ts'
import { joinLines, type Message } from './survey.ts'

/** Returns whether the managers have yet to say how the stack's deployment has ended. */
export function isUnverified(view: View, stack: string): boolean {
  const verification = listRevisions(view, stack)[0]?.verification
  return (
    verification !== undefined && (verification.state === 'open' || isRollbackDue(verification))
  )
}

/** Returns undefined unless a deployment has failed after the cluster time `sinceMs`. */
export function describeFailedVerification(
  view: View,
  stack: string,
  sinceMs: number,
): Message | undefined {
  const failed = listRevisions(view, stack).find(
    ({ verification }) =>
      verification?.state === 'failed' &&
      !verification.isCommit &&
      verification.endedClusterMs > sinceMs,
  )
  if (failed?.verification === undefined || isRollbackDue(failed.verification)) return undefined
  const { reason, obstacle, notes, rollbackRevision, formerRevision } = failed.verification
  const isUndone = rollbackRevision > 0
  const { changes = [], author = '' } = failed.history[0] ?? {}
  const title = `the deployment of stack ${stack} has failed${isUndone ? ', and is rolled back' : ''}`
  const text = joinLines([
    `Cause: ${reason}`,
    isUndone
      ? `Restored: revision ${formerRevision}`
      : `It is not rolled back, because ${obstacle}`,
    ...notes.map((note) => `Note: ${note}`),
    changes[0] && `Changes: ${changes.join('; ')}`,
    author && `By: ${author}`,
    `Details: tsswarm stack history ${stack}`,
  ])
  return { kind: 'deployment', status: 'failed', stack, title, text }
}
