/**
 * Judges the deployment of a commit by the services that it created or changed, and by its
 * verification if it has one. It reads only the store, so a new leader goes on.
 */
import type { CommitRun } from '../../../proto/gen/branches.ts'
import { judgeProgress } from '../history/deployment-progress.ts'
import type { Moment } from '../history/result.ts'
import { listRevisions } from '../stacks.ts'

export type Verdict =
  | { readonly kind: 'deployed' | 'replaced' }
  /** `held` has no result either, and waits for a user. */
  | { readonly kind: 'open' | 'held'; readonly reason: string }
  | {
      readonly kind: 'failed'
      readonly reason: string
      readonly culpritId: string | undefined
      /** Whether the commit stays although there is a revision to go back to. */
      readonly isKept: boolean
    }

export function judgeCommit(at: Moment, stack: string, run: CommitRun): Verdict {
  const [revision] = listRevisions(at.view, stack)
  if (revision?.revision !== run.revision) return { kind: 'replaced' }
  const { kind, reason, service } = judgeProgress(at, revision, run)
  if (kind === 'failed' || kind === 'late')
    return { kind: 'failed', reason, culpritId: service?.id, isKept: false }
  const { verification } = revision
  if (verification?.state === 'failed' && verification.isCommit) {
    const { reason, obstacle, culpritId } = verification
    const isKept = obstacle !== ''
    const explained = isKept ? `${reason}; it was not rolled back, because ${obstacle}` : reason
    return { kind: 'failed', reason: explained, culpritId, isKept }
  }
  if (kind !== 'done') return { kind: kind === 'held' ? 'held' : 'open', reason }
  return verification?.state === 'open'
    ? { kind: 'open', reason: 'the managers watch the new version' }
    : { kind: 'deployed' }
}
