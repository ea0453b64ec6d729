/** Converts the settings and the state of a followed branch to and from JSON. */

import { type ApiCaller, may } from '../../manager/model/access/access.ts'
import {
  type Branch,
  describeBranch,
  findActiveRun,
} from '../../manager/model/following/branches.ts'
import { listRevisions } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { BranchSettings } from '../../proto/gen/branches.ts'
import type { BranchJson, BranchSettingsJson } from '../../rules/api/following.ts'
import { DEFAULT_BRANCH_SETTINGS } from '../../rules/git-settings.ts'
import { formatTime } from '../shape/objects.ts'
import {
  declared,
  durationMs,
  fieldsOf,
  flag,
  labels,
  list,
  type Shape,
  text,
} from '../shape/shape.ts'
import { findVerificationJson } from '../stacks/verification-json.ts'

const of = fieldsOf<BranchSettings>()
export const branchSettings: Shape<BranchSettings, BranchSettingsJson> = declared(
  DEFAULT_BRANCH_SETTINGS,
  {
    Repository: of.always('repository', text),
    Branch: of.always('branch', text),
    Files: of.some('files', list(text)),
    Profiles: of.some('profiles', list(text)),
    EnvFiles: of.some('variableFiles', list(text)),
    Env: of.some('variables', labels),
    Prune: of.some('prune', flag),
    Interval: of.always('everyMs', durationMs),
    CredentialsSecret: of.some('credentialsSecret', text),
    WebhookSecret: of.some('webhookSecret', text),
  },
  'Repository',
)

export function branchToJson(view: View, caller: ApiCaller, branch: Branch): BranchJson {
  const { stack, settings, following, head, commits } = branch
  const { state, message } = describeBranch(branch)
  const run = findActiveRun(branch)
  const [revision] = run?.state === 'deploying' ? listRevisions(view, stack) : []
  const verdict =
    revision && findVerificationJson({ view, now: view.timeMs }, revision, revision.verification)
  const awaited = (state === 'deploying' && verdict?.Reason) || ''
  return {
    Stack: stack,
    Settings: branchSettings.write(settings),
    State: state,
    Message: awaited === '' ? message : `${message}: ${awaited}`,
    Owner: following.owner?.name ?? '',
    Checking: following.pause === 'none' && following.checksRequested > following.checksDone,
    Held: verdict?.State === 'held',
    Head: head,
    Deployed: following.deployed,
    Failed: following.failed.map(({ version }) => version),
    Commits: commits.map((each) => ({
      Commit: each.commit,
      Subject: each.subject,
      State: each.state,
      StartedAt: formatTime(each.startedWallMs),
      Revision: each.revision,
      Error: each.error,
      Log: may(caller, 'service:logs') ? each.log : '',
    })),
  }
}
