/** Handles what users ask of a stack that follows a branch. `reports.ts` has the leader's writes. */

import { isEqual } from '../../lib/equal.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  type BranchAction,
  type BranchChange,
  type BranchSettings,
  emptyFollowedBranch,
} from '../../proto/gen/branches.ts'
import { checkBranchSettings } from '../../rules/git-settings.ts'
import { BRANCHES_MAX } from '../model/access/shares.ts'
import { toClaims } from '../model/claims/inputs.ts'
import {
  type Branch,
  checkFollower,
  findBranch,
  findSettingsAuthor,
  labelsOfStack,
  putBranch,
  toBranch,
  toPaused,
  withoutBuild,
} from '../model/following/branches.ts'
import { getOwnerRights, newOwner } from '../model/following/owner.ts'
import { withCheckRequest, withResume } from '../model/following/state.ts'
import { findPreview } from '../model/stack-settings/previews.ts'
import { getSender } from '../model/stack-settings/writers.ts'
import { checkAs } from '../requests/stack-settings/authors.ts'
import { checkStackName } from '../requests/stacks.ts'
import type { Change } from '../store/change.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

export const handleBranchChange: Handle<BranchChange> = (view, { stack, body }, context) => {
  if (body === undefined) throw refusal('this version does not know the type of the request')
  const change =
    body.kind === 'follow'
      ? follow(view, stack, body.follow, context)
      : act(view, getBranch(view, stack), body.action, context)
  return { changes: change ? [change] : [], reply: { id: stack } }
}

function getBranch(view: View, stack: string): Branch {
  const branch = findBranch(view, stack)
  if (branch === undefined) throw refusal(`stack ${stack} follows no branch`, 'not-found')
  return branch
}

function follow(
  view: View,
  stack: string,
  settings: BranchSettings,
  context: HandlerContext,
): Change {
  checkStackName(stack)
  checkBranchSettings(settings)
  if (findPreview(view, stack) !== undefined)
    throw refusal(
      `stack ${stack} expires, so it cannot follow a branch: first run 'tsswarm stack keep ${stack}'`,
      'failed-precondition',
    )
  const known = findBranch(view, stack)
  if (known === undefined && view.branches.size >= BRANCHES_MAX)
    throw refusal(`${BRANCHES_MAX} stacks follow a branch, which is the limit`)
  const before = known ?? toBranch({ ...emptyFollowedBranch, id: newId(context.random), stack })
  // With other files or variables, the same commit is another deployment.
  const following = isSameDeployment(before.settings, settings)
    ? before.following
    : { ...before.following, deployed: '', failed: [] }
  const settingsAuthor = getSender(view, context)
  const object = resume(view, { ...before, settings, following, settingsAuthor }, context)
  return { kind: known === undefined ? 'create' : 'update', table: 'branches', object }
}

function isSameDeployment(was: BranchSettings, is: BranchSettings): boolean {
  const { repository, branch, everyMs, credentialsSecret, webhookSecret } = is
  return isEqual({ ...was, repository, branch, everyMs, credentialsSecret, webhookSecret }, is)
}

function act(
  view: View,
  branch: Branch,
  action: BranchAction,
  context: HandlerContext,
): Change | undefined {
  const { id, stack, following } = branch
  switch (action) {
    case 'check':
      if (following.pause === 'none') return requestCheck(branch)
      throw refusal(
        `the following of stack ${stack} is paused: run 'tsswarm stack follow resume ${stack}'`,
        'failed-precondition',
      )
    case 'pause':
      return putBranch(toPaused(branch, 'request'))
    case 'resume':
      return putBranch(resume(view, branch, context))
    case 'retry': {
      const hasFailed = following.failed.some(({ version }) => version === following.deployed)
      const forgetful = { ...following, deployed: hasFailed ? '' : following.deployed, failed: [] }
      return putBranch(resume(view, { ...branch, following: forgetful }, context))
    }
    case 'remove':
      return { kind: 'remove', table: 'branches', id }
    default:
      return action satisfies never
  }
}

/**
 * A check answers one request. If two are open, a check begins after now anyway, so a flood of
 * webhooks writes nothing more.
 */
function requestCheck(branch: Branch): Change | undefined {
  const { following } = branch
  if (following.checksRequested - following.checksDone >= 2) return undefined
  return putBranch({ ...branch, following: withCheckRequest(following) })
}

/**
 * The sender becomes the owner, and the settings keep the rights of their author too. A build under
 * way has the former owner's rights, so it ends.
 */
function resume(view: View, branch: Branch, context: HandlerContext): Branch {
  const owner = newOwner(view, context.identity)
  checkFollower(view, getOwnerRights(view, owner, context.wallMs), branch)
  const settingsAuthor = findSettingsAuthor(branch)
  for (const claim of toClaims('branch', settingsAuthor))
    checkAs(view, claim, labelsOfStack(branch.stack), context, (caller, isGone) =>
      // Otherwise nobody could resume a following after its token has expired.
      checkFollower(view, isGone ? { ...caller, grants: ['git-server'] } : caller, branch),
    )
  const following = withResume(branch.following, owner, false)
  return { ...withoutBuild(branch), following, settingsAuthor, turn: branch.turn + 1 }
}
