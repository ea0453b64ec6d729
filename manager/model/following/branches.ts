/**
 * Reads and changes the stored state of a stack that follows a branch, and says which rights its
 * owner needs. `manager/git` makes the decisions.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { refusal } from '../../../lib/errors.ts'
import {
  type BranchSettings,
  type CommitRun,
  emptyBranchSettings,
  type FollowedBranch,
} from '../../../proto/gen/branches.ts'
import type { FollowOwner } from '../../../proto/gen/following.ts'
import { emptyFollowing, type Following, type FollowPause } from '../../../proto/gen/following.ts'
import { parseRepository, shortCommit } from '../../../rules/git-settings.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import {
  type ApiCaller,
  checkMay,
  isInScope,
  isScoped,
  type Labels,
  newDenial,
} from '../access/access.ts'
import { checkGrants, hasGrant } from '../access/grants.ts'
import { includesStack } from '../access/stack-patterns.ts'
import { checkBackupSecret } from '../backup-schedule.ts'
import { listVersions } from '../references.ts'
import { findOwnerFault } from './owner.ts'
import { describeFollowing, withPause } from './state.ts'

/** A followed branch whose optional parts are present. */
export type Branch = FollowedBranch & {
  readonly settings: BranchSettings
  readonly following: Following
}

export function toBranch(stored: FollowedBranch): Branch {
  const { settings = emptyBranchSettings, following = emptyFollowing } = stored
  return { ...stored, settings, following }
}

export function findBranch(view: View, stack: string): Branch | undefined {
  const [stored] = view.branches.by('stack', stack)
  return stored && toBranch(stored)
}

export function putBranch(object: FollowedBranch): Change {
  return { kind: 'update', table: 'branches', object }
}

export function labelsOfStack(stack: string): Labels {
  return new Map([[STACK_LABEL, stack]])
}

/** Returns the commit that is being built or deployed. */
export function findActiveRun({ commits: [run] }: FollowedBranch): CommitRun | undefined {
  return run?.state === 'building' || run?.state === 'deploying' ? run : undefined
}

/** Returns whether the commit is neither the deployed one nor one that has failed. */
export function isDue({ following }: Branch, commit: string): boolean {
  return (
    commit !== following.deployed && following.failed.every(({ version }) => version !== commit)
  )
}

/** Returns the last run of the branch's newest commit, if that commit has failed. */
export function findFailedHead({ commits, head, following }: Branch): CommitRun | undefined {
  const hasFailed = following.failed.some(({ version }) => version === head)
  return hasFailed ? commits.find(({ commit }) => commit === head) : undefined
}

/** Returns the state that users see, and a sentence that explains it, which may be empty. */
export function describeBranch(branch: Branch): ReturnType<typeof describeFollowing> {
  const { following, head } = branch
  const run = findActiveRun(branch)
  if (run !== undefined && following.pause === 'none')
    return { state: 'deploying', message: `${run.state} commit ${shortCommit(run.commit)}` }
  const failure = following.failed.find(({ version }) => version === head)
  const note = failure ? `commit ${shortCommit(head)} is not tried again: ${failure.reason}` : ''
  return describeFollowing({ ...following, note }, false)
}

/** Changes a run, by default the newest. */
export function withRun(
  branch: Branch,
  change: Partial<CommitRun>,
  run: CommitRun | undefined = branch.commits[0],
): Branch {
  const commits = branch.commits.map((each) => (each === run ? { ...run, ...change } : each))
  return { ...branch, commits }
}

/** Forgets a build that is under way. Its deployment is then refused, and its commit stays due. */
export function withoutBuild(branch: Branch): Branch {
  return { ...branch, commits: branch.commits.filter(({ state }) => state !== 'building') }
}

export function toPaused(branch: Branch, pause: FollowPause): Branch {
  return { ...withoutBuild(branch), following: withPause(branch.following, pause) }
}

/** A restored swarm has lost the tasks by which a deployment is judged. */
export function toRestoredBranch(stored: FollowedBranch): Change {
  const branch = toPaused(toBranch(stored), 'restore')
  const ended = { state: 'replaced', specVersions: new Map() } as const
  return putBranch(findActiveRun(branch) ? withRun(branch, ended) : branch)
}

/** Returns the data of a secret's newest version. */
export function findSecretData(view: View, name: string): Uint8Array | undefined {
  return name === '' ? undefined : listVersions(view, 'secret', name).at(-1)?.spec?.data
}

/** A scope of labels does not say whose a stack is before it has services. */
export function isBranchInScope(caller: ApiCaller, stack: string): boolean {
  return !isScoped(caller) || includesStack(caller.stacks, stack)
}

export function checkBranchScope(caller: ApiCaller, stack: string): void {
  if (!isBranchInScope(caller, stack))
    throw newDenial(
      caller,
      `may not change what stack ${stack} follows: this needs --stack ${stack}`,
    )
}

/** Throws unless the caller may have the leader fetch a submodule or an LFS file from this host. */
export function checkGitServer(caller: ApiCaller, host: string): void {
  checkGrants(caller, [`git-server=${host}`], `fetch files from ${host}`)
}

/** Throws unless the caller may have the leader contact this server with these secrets. */
export function checkFollower(
  view: View,
  caller: ApiCaller,
  { stack, settings }: Pick<Branch, 'stack' | 'settings'>,
): void {
  // The leader sends a secret to the caller's Git server. That is safe with `service:update`,
  // because such a caller can already read the secret by mounting it in a service.
  for (const permission of ['stack:read', 'stack:update', 'service:update'] as const)
    checkMay(caller, permission)
  checkBranchScope(caller, stack)
  const { host } = parseRepository(settings.repository)
  checkGrants(caller, [`git-server=${host}`], `follow a repository on ${host}`)
  for (const name of [settings.credentialsSecret, settings.webhookSecret].filter(Boolean)) {
    const spec = listVersions(view, 'secret', name).at(-1)?.spec
    const isOwn = isInScope(caller, spec?.annotations?.labels) || hasGrant(caller, `secret=${name}`)
    if (spec === undefined || !isOwn)
      throw refusal(`secret ${name} was not found: create it with 'tsswarm secret create'`)
    checkBackupSecret(view, caller, 'use', name)
  }
}

/** Returns the author to store. Settings without an author belong to their owner. */
export function findSettingsAuthor(branch: Branch): FollowOwner | undefined {
  return branch.settingsAuthor ?? branch.following.owner
}

/** Returns the token that has stored the settings, if somebody else owns the following now. */
export function findOtherAuthor({ settingsAuthor, following }: Branch): FollowOwner | undefined {
  const isOther = settingsAuthor?.tokenId && settingsAuthor.tokenId !== following.owner?.tokenId
  return isOther ? settingsAuthor : undefined
}

/** Returns why the branch cannot be followed with the present rights of its owner. */
export function findBranchFault(
  at: { readonly view: View; readonly wallMs: number },
  branch: Branch,
): string | undefined {
  return findOwnerFault(at, branch.following.owner, (caller) =>
    checkFollower(at.view, caller, branch),
  )
}
