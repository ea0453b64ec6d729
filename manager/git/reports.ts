/**
 * Stores what the leader's `follower.ts` has found. A report may come late or from a former leader,
 * so each one is refused unless the stored state still waits for it.
 */
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  type BranchChecked,
  type BranchReport,
  type CommitBuilt,
  type CommitJudged,
  type CommitRun,
  type CommitState,
  emptyCommitRun,
} from '../../proto/gen/branches.ts'
import {
  type Branch,
  findActiveRun,
  findBranchFault,
  isDue,
  putBranch,
  toBranch,
  withoutBuild,
  withRun,
} from '../model/following/branches.ts'
import { limitText, withCheckRequest, withFailed, withTrouble } from '../model/following/state.ts'
import { hasEnded } from '../model/history/verification.ts'
import { listRevisions } from '../model/stacks.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

const RUNS_MAX = 10
export const LOG_LENGTH_MAX = 8_000

export const handleBranchReport: Handle<BranchReport> = (view, report, context) => {
  const stored = view.branches.get(report.id)
  if (stored === undefined) throw newOutdated()
  return { changes: [putBranch(apply(view, toBranch(stored), report, context))], reply: {} }
}

export function newOutdated(): Error {
  return refusal('the following has been changed or paused in the meantime', 'aborted')
}

/** Gives a run a result that keeps its commit from being deployed again. */
export function withFailure(
  branch: Branch,
  state: CommitState,
  { reason, wallMs }: { readonly reason: string; readonly wallMs: number },
  run: CommitRun | undefined = branch.commits[0],
): Branch {
  const version = run?.commit ?? ''
  const following = withFailed(branch.following, { version, reason, wallMs })
  return withRun(
    { ...branch, following },
    { state, error: limitText(reason), specVersions: new Map() },
    run,
  )
}

function apply(
  view: View,
  branch: Branch,
  { body }: BranchReport,
  context: HandlerContext,
): Branch {
  switch (body?.kind) {
    case 'checked':
      return noteCheck(branch, body.checked, context)
    case 'built':
      return noteBuild(view, branch, body.built, context)
    case 'judged':
      return noteVerdict(view, branch, body.judged, context)
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

function noteCheck(
  branch: Branch,
  { turn, checksRequested, runnerId, head, trouble }: BranchChecked,
  { wallMs, random }: HandlerContext,
): Branch {
  if (turn !== branch.turn || branch.following.pause !== 'none' || findActiveRun(branch))
    throw newOutdated()
  const following = { ...branch.following, checksDone: checksRequested }
  const next = { ...branch, turn: turn + 1, head: head || branch.head }
  if (trouble !== undefined || !isDue(branch, head))
    return { ...next, following: withTrouble(following, trouble, wallMs) }
  const id = newId(random)
  const run = { ...emptyCommitRun, id, commit: head, runnerId, startedWallMs: wallMs }
  const older = branch.commits.slice(0, RUNS_MAX - 1).map((each) => ({ ...each, log: '' }))
  // The trouble of an earlier attempt lasts until this one gets further.
  const lasting = following.trouble?.kind === 'deploy' ? following.trouble : undefined
  return { ...next, following: { ...following, trouble: lasting }, commits: [run, ...older] }
}

function noteBuild(
  view: View,
  branch: Branch,
  { runId, error, isRefused, log, subject }: CommitBuilt,
  { wallMs }: HandlerContext,
): Branch {
  const [run] = branch.commits
  if (run?.id !== runId) throw newOutdated()
  const output = { log: log.slice(-LOG_LENGTH_MAX).toWellFormed(), subject: limitText(subject) }
  if (run.state !== 'building') return withRun(branch, { log: output.log })
  const fault = findBranchFault({ view, wallMs }, branch)
  if (isRefused && fault === undefined) {
    const following = withTrouble(branch.following, undefined, wallMs)
    return withFailure(withRun({ ...branch, following }, output), 'refused', {
      reason: error,
      wallMs,
    })
  }
  const trouble = {
    kind: fault === undefined ? 'deploy' : 'rights',
    message: fault ?? error,
  } as const
  const { following } = branch
  // Without a cause, the build was only overtaken. The request makes the next check begin at once.
  return {
    ...withoutBuild(branch),
    following:
      trouble.message === ''
        ? withCheckRequest(following)
        : withTrouble(following, trouble, wallMs),
  }
}

function noteVerdict(
  view: View,
  branch: Branch,
  { runId }: CommitJudged,
  { wallMs }: HandlerContext,
): Branch {
  const [run] = branch.commits
  const result = run?.id === runId && run.state === 'deploying' && findResult(view, branch, run)
  if (!result) throw newOutdated()
  const { state, reason } = result
  if (reason === undefined) return withRun(branch, { state, specVersions: new Map() })
  const deployed = state === 'rolled-back' ? run.formerCommit : branch.following.deployed
  const following = { ...branch.following, deployed }
  return withFailure({ ...branch, following }, state, { reason, wallMs })
}

/** Reads the managers' verdict on a deployed commit. Returns undefined until there is one. */
export function findResult(
  view: View,
  { stack }: Branch,
  run: CommitRun,
): { readonly state: CommitState; readonly reason?: string } | undefined {
  const revision = listRevisions(view, stack).find((each) => each.revision === run.revision)
  if (revision === undefined) return { state: 'replaced' }
  const { verification } = revision
  // The commit has changed nothing that the managers watch.
  if (verification === undefined) return { state: 'deployed' }
  if (!hasEnded(verification)) return undefined
  const { state, reason, notes, obstacle, rollbackRevision, endedClusterMs } = verification
  if (state === 'passed' || endedClusterMs < run.deployedClusterMs) return { state: 'deployed' }
  if (state !== 'failed') return { state: 'replaced' }
  return rollbackRevision > 0
    ? { state: 'rolled-back', reason: [reason, ...notes].join('; ') }
    : { state: 'failed', reason: `${reason}; it was not rolled back, because ${obstacle}` }
}
