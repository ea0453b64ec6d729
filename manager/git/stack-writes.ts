/**
 * Adds to the deployment, rollback and removal of a stack, and to a change of its variables, what
 * they mean for the branch that it follows. A commit counts as deployed in the same write that
 * deploys it, so it is deployed once.
 */
import { isEqual } from '../../lib/equal.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import type { CommitRun } from '../../proto/gen/branches.ts'
import type {
  ServiceUpdate,
  StackDeploy,
  StackRemove,
  StackRollback,
} from '../../proto/gen/control.ts'
import type { StackSettingsChange } from '../../proto/gen/stack-settings.ts'
import { shortCommit } from '../../rules/git-settings.ts'
import { ADMIN, getCaller } from '../model/access/access.ts'
import {
  type Branch,
  checkFollower,
  findActiveRun,
  findBranch,
  findSettingsAuthor,
  isBranchInScope,
  putBranch,
  toPaused,
  withoutBuild,
  withRun,
} from '../model/following/branches.ts'
import { newOwner } from '../model/following/owner.ts'
import { limitText, withCheckRequest } from '../model/following/state.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import { findRollbackTarget } from '../model/history/stack-history.ts'
import { planUndo } from '../model/history/undo.ts'
import { findStackName, listRevisions, listStackServices } from '../model/stacks.ts'
import { handleSettingsChange } from '../requests/stack-settings/change.ts'
import { handleStackDeploy, handleStackRemove, handleStackRollback } from '../requests/stacks.ts'
import { viewAfter } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { newOutdated, withFailure } from './reports.ts'

export const deployStack: Handle<StackDeploy> = (view, request, context) => {
  const { name, commitRunId } = request
  if (commitRunId === '') return handleStackDeploy(view, request, context)
  const branch = findBranch(view, name)
  const run = branch?.commits[0]
  if (branch === undefined || run?.id !== commitRunId || run.state !== 'building')
    throw newOutdated()
  const subject = limitText(request.commitSubject)
  const reason = `commit ${shortCommit(run.commit)}${subject && ` (${subject})`}`
  const handled = deployWithinLimits(view, request, { ...context, reason })
  const after = viewAfter(view, handled.changes)
  const changed = listStackServices(after, name).filter(
    ({ id, specVersion }) => view.services.get(id)?.specVersion !== specVersion,
  )
  const following = { ...branch.following, deployed: run.commit, trouble: undefined }
  const unjudged = findUnjudgedRun(view, branch)
  const commits = branch.commits.map((each) => ({ ...each, specVersions: new Map() }))
  return withBranch(
    handled,
    withRun(
      { ...branch, following, commits },
      {
        state: 'deploying',
        subject,
        deployedClusterMs: context.now,
        revision: listRevisions(after, name)[0]?.revision ?? 0,
        formerRevision: unjudged?.formerRevision ?? handled.reply.formerRevision ?? 0,
        formerCommit: unjudged?.formerCommit ?? branch.following.deployed,
        specVersions: new Map([
          ...(unjudged?.specVersions ?? []),
          ...changed.map(({ id, specVersion }) => [id, specVersion] as const),
        ]),
      },
    ),
  )
}

/** Returns the stack's present deployment, if new variables have ended it before its verdict. */
function findUnjudgedRun(view: View, { stack, commits }: Branch): CommitRun | undefined {
  const revision = listRevisions(view, stack)[0]?.revision
  return commits.find((run) => run.specVersions.size > 0 && run.revision === revision)
}

/** The API reports an exceeded limit like a busy leader, so the commit would be built forever. */
const deployWithinLimits: Handle<StackDeploy> = (view, request, context) => {
  try {
    return handleStackDeploy(view, request, context)
  } catch (error) {
    throw isCode(error, 'resource-exhausted') ? refusal(messageOf(error)) : error
  }
}

export const rollBackStack: Handle<StackRollback> = (view, request, context) => {
  if (context.author === MANAGERS) return handleStackRollback(view, request, context)
  const { name } = request
  const { now, wallMs } = context
  const branch = findBranch(view, name)
  const target = request.revision || findRollbackTarget({ view, now }, name) || 0
  const culpritId = listRevisions(view, name)[0]?.verification?.culpritId ?? ''
  const kept = request.isAutomatic ? planUndo(view, name, target, culpritId) : { view, notes: [] }
  const { changes, reply } = handleStackRollback(kept.view, request, context)
  const warnings = [...(reply.warnings ?? []), ...kept.notes]
  const handled = { changes, reply: { ...reply, warnings } }
  return branch ? withBranch(handled, afterUserRollback(branch, target, wallMs)) : handled
}

function afterUserRollback(before: Branch, target: number, wallMs: number): Branch {
  const branch = toPaused(before, 'rollback')
  const { deployed } = branch.following
  const run = branch.commits.find(({ commit, revision }) => commit === deployed && revision > 0)
  const isReverted = run !== undefined && run.revision > target
  const restored = branch.commits.find(({ revision }) => revision === target)?.commit
  const following = { ...branch.following, deployed: restored ?? (isReverted ? '' : deployed) }
  const after = { ...branch, following }
  const reason = `a user went back to revision ${target}`
  return isReverted ? withFailure(after, 'reverted', { reason, wallMs }, run) : after
}

/** A user who rolls back one service of the stack also pauses the following. */
export function withServiceRollback(
  view: View,
  { id, rollback }: ServiceUpdate,
  { wallMs }: HandlerContext,
  handled: Handled,
): Handled {
  const service = rollback ? view.services.get(id) : undefined
  const found = service && findBranch(view, findStackName(service) ?? '')
  if (found === undefined) return handled
  const branch = toPaused(found, 'rollback')
  const reason = `a user rolled back service ${service?.spec?.annotations?.name}`
  const isAffected = findActiveRun(branch)?.specVersions.has(id) === true
  return withBranch(
    handled,
    isAffected ? withFailure(branch, 'reverted', { reason, wallMs }) : branch,
  )
}

/** The next commit would bring a removed stack back, so its following ends with it. */
export const removeStack: Handle<StackRemove> = (view, request, context) => {
  const handled = handleStackRemove(view, request, context)
  const id = findBranch(view, request.name)?.id
  if (id === undefined) return handled
  // A token with a scope of labels may remove any stack that has no services.
  const caller = getCaller(view, context.identity ?? ADMIN, context.wallMs)
  if (!isBranchInScope(caller, request.name) && listStackServices(view, request.name).length === 0)
    return handled
  return { ...handled, changes: [{ kind: 'remove', table: 'branches', id }, ...handled.changes] }
}

/** With other variables, the same commit is another deployment. */
export const changeStackSettings: Handle<StackSettingsChange> = (view, request, context) => {
  const handled = handleSettingsChange(view, request, context)
  const branch = findBranch(view, request.stack)
  const kind = request.body?.kind
  if (branch === undefined || handled.changes.length === 0) return handled
  // Running services get a route at once. The first commit may have been refused for a wrong one.
  if (kind === 'routes')
    return listStackServices(view, request.stack).length > 0
      ? handled
      : withBranch(handled, toDueAgain(branch))
  if (kind === 'envRemove' && branch.following.pause === 'none')
    throw refusal(
      `stack ${request.stack} follows a branch, whose next commit would be deployed without the variables: first run "tsswarm stack follow pause ${request.stack}"`,
      'failed-precondition',
    )
  const caller = getCaller(view, context.identity ?? ADMIN, context.wallMs)
  const sender = newOwner(view, context.identity)
  // A variable can choose an image or a mount, so it must not be deployed with another's rights.
  const takesOver = !caller.isAdmin && !isEqual(sender, branch.following.owner)
  if (takesOver) checkFollower(view, caller, branch)
  const owner = takesOver ? sender : branch.following.owner
  const settingsAuthor = findSettingsAuthor(branch)
  const owned = { ...branch, settingsAuthor, following: { ...branch.following, owner } }
  const warnings = takesOver
    ? [`stack ${request.stack} now follows its branch with the rights of ${sender.name}`]
    : []
  const changed = kind === 'envRemove' ? owned : toDueAgain(owned)
  return withBranch({ ...handled, reply: { ...handled.reply, warnings } }, changed)
}

/** Ends the attempt under way, and forgets all results except that a user went back from a commit. */
function toDueAgain(before: Branch): Branch {
  const idle = withoutBuild(before)
  // The run keeps its services, which the next one must judge too.
  const branch = findActiveRun(idle) ? withRun(idle, { state: 'replaced' }) : idle
  const failed = branch.following.failed.filter(({ version }) =>
    branch.commits.some(({ commit, state }) => commit === version && state === 'reverted'),
  )
  const following = withCheckRequest({ ...branch.following, deployed: '', failed })
  return { ...branch, following, turn: branch.turn + 1 }
}

/** A large deployment takes several log entries, and has happened only with the last one. */
function withBranch(handled: Handled, branch: Branch): Handled {
  return { ...handled, changes: [...handled.changes, putBranch(branch)] }
}
