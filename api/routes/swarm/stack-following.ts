/** Lets stacks follow the branches of Git repositories (docs/deploy-from-git.md). */

import { findBranch, toBranch } from '../../../manager/model/following/branches.ts'
import type { View } from '../../../manager/store/view.ts'
import type { BranchAction, BranchChange } from '../../../proto/gen/branches.ts'
import { DEFAULT_BRANCH, FORMER_DEFAULT_BRANCH } from '../../../rules/git/default-branch.ts'
import { branchSettings, branchToJson } from '../../git/branch-json.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'

export const stackFollowingRoutes: readonly Route[] = [
  serve('GET /branches', async (api, ask, { stack }) => {
    const view = await readView(api, ask)
    const found = [
      ...(stack === undefined ? view.branches.list() : view.branches.by('stack', stack)),
    ]
    found.sort((left, right) => (left.stack < right.stack ? -1 : 1))
    return found.map((each) => branchToJson(view, ask.caller, toBranch(each)))
  }),
  serve('POST /stacks/:name/follow', async (api, _ask, { name, body }) => {
    const settings = branchSettings.read(body, '')
    const branch =
      body.Branch ?? chooseBranch(await api.backend.read('linearizable'), name, settings.repository)
    return write(api, name, { kind: 'follow', follow: { ...settings, branch } })
  }),
  serve('DELETE /stacks/:name/follow', (api, _ask, { name }) => act(api, name, 'remove')),
  serve('POST /stacks/:name/follow/pause', (api, _ask, { name }) => act(api, name, 'pause')),
  serve('POST /stacks/:name/follow/resume', (api, _ask, { name, retry }) =>
    act(api, name, retry ? 'retry' : 'resume'),
  ),
  serve('POST /stacks/:name/follow/check', (api, _ask, { name }) => act(api, name, 'check')),
  serve('POST /stacks/:name/follow/webhook', async (api, ask, { name }) => ({
    Checking: await api.receiveWebhook(name, ask),
  })),
]

/** A stack keeps its branch when its repository moves. One that has followed `main` stays there. */
function chooseBranch(view: View, stack: string, repository: string): string {
  const { settings, head } = findBranch(view, stack) ?? {}
  if (settings !== undefined && settings.repository !== repository) return settings.branch
  const staysOnMain = settings?.branch === FORMER_DEFAULT_BRANCH && head !== ''
  return staysOnMain ? FORMER_DEFAULT_BRANCH : DEFAULT_BRANCH
}

function act(api: Api, stack: string, action: BranchAction): Promise<void> {
  return write(api, stack, { kind: 'action', action })
}

async function write(api: Api, stack: string, body: BranchChange['body']): Promise<void> {
  await api.backend.write({ kind: 'branchChange', branchChange: { stack, body } })
}
