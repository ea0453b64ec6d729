/** Declares the operations with which stacks follow branches, and services follow tags. */
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  duration,
  flag,
  type Infer,
  integer,
  labels,
  list,
  object,
  some,
  text,
  texts,
  time,
} from './schema.ts'

export type BranchSettingsJson = Infer<typeof BranchSettingsJson>
const BranchSettingsJson = object(
  { Repository: text },
  {
    Branch: about(text, 'a branch or a tag; HEAD stands for main, or else the default branch'),
    Files: texts,
    Profiles: texts,
    EnvFiles: texts,
    Env: labels,
    Prune: flag,
    Interval: duration,
    CredentialsSecret: text,
    WebhookSecret: text,
  },
)

export type CommitJson = Infer<typeof CommitJson>
const CommitJson = object({
  Commit: text,
  Subject: text,
  State: choice(
    'building',
    'deploying',
    'deployed',
    'refused',
    'rolled-back',
    'failed',
    'replaced',
    'reverted',
  ),
  StartedAt: time,
  Revision: about(integer, '0 if it has changed nothing'),
  Error: text,
  Log: about(text, 'the end of the output; needs the permission service:logs'),
})

export type BranchJson = Infer<typeof BranchJson>
const BranchJson = object({
  Stack: text,
  Settings: BranchSettingsJson,
  State: choice('following', 'deploying', 'paused', 'failing', 'denied'),
  Message: about(text, 'explains the state; may be empty'),
  Owner: about(text, 'the token whose rights apply, or "local"'),
  Checking: about(flag, 'whether a requested check has no result yet'),
  Held: about(flag, 'whether the deployment waits for a user'),
  Head: about(text, 'the commit that the last check found'),
  Deployed: about(text, 'the commit that the stack has'),
  Failed: about(texts, 'the commits that are not tried again'),
  Commits: about(list(CommitJson), 'the last attempts, newest first'),
})

const query = some({ retry: about(flag, 'also try the versions again that have failed') })
const NO_BRANCH = { 404: 'the stack follows no branch' }
const NO_TAG = { 400: 'the service follows no tag', 404: 'there is no such service' }

export const FOLLOWING = {
  'GET /branches': {
    id: 'listBranches',
    permission: 'stack:read',
    summary: 'The branches that stacks follow, with their last commits',
    query: some({ stack: about(text, 'only that of this stack') }),
    reply: list(BranchJson),
  },
  'POST /stacks/:name/follow': {
    id: 'followBranch',
    permission: 'stack:update',
    summary: 'Deploys the commits of a branch from now on, with the rights of the caller',
    body: BranchSettingsJson,
    refusals: { 400: 'a setting is invalid, or a secret does not exist' },
  },
  'DELETE /stacks/:name/follow': {
    id: 'unfollowBranch',
    permission: 'stack:update',
    summary: 'Ends the following. The stack stays as it is.',
    refusals: NO_BRANCH,
  },
  'POST /stacks/:name/follow/pause': {
    id: 'pauseStackFollowing',
    permission: 'stack:update',
    summary: 'Stops deploying the commits of the branch that a stack follows',
    refusals: NO_BRANCH,
  },
  'POST /stacks/:name/follow/resume': {
    id: 'resumeStackFollowing',
    permission: 'stack:update',
    summary: 'Follows the branch again, with the rights of the caller',
    query,
    refusals: NO_BRANCH,
  },
  'POST /stacks/:name/follow/check': {
    id: 'checkStackFollowing',
    permission: 'stack:update',
    summary: 'Asks the leader to look for a new commit now',
    refusals: NO_BRANCH,
  },
  'POST /stacks/:name/follow/webhook': {
    id: 'receiveWebhook',
    permission: 'public',
    summary: 'Lets GitHub, GitLab or Gitea ask for a check. A signature replaces the token.',
    status: 202,
    reply: object({ Checking: about(flag, 'false while the following is paused') }),
    refusals: { 401: 'the signature is not valid, or the stack has no webhook' },
    isStreamed: true,
  },
  'POST /services/:id/follow/pause': {
    id: 'pauseServiceFollowing',
    permission: 'service:update',
    summary: 'Stops deploying new images of the tag that a service follows',
    refusals: NO_TAG,
  },
  'POST /services/:id/follow/resume': {
    id: 'resumeServiceFollowing',
    permission: 'service:update',
    summary: 'Follows the tag again, with the rights of the caller',
    query,
    refusals: NO_TAG,
  },
  'POST /services/:id/follow/check': {
    id: 'checkServiceFollowing',
    permission: 'service:update',
    summary: "Asks the leader to look for a new image. The service's Following shows the result.",
    refusals: { ...NO_TAG, 400: `${NO_TAG[400]}, or the following is paused` },
  },
} as const satisfies Operations
