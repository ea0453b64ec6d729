/** Lets stacks follow the branches of Git repositories (docs/deploy-from-git.md). */
import { toBranch } from '../../../manager/model/following/branches.ts'
import type { BranchAction, BranchChange } from '../../../proto/gen/branches.ts'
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
  serve('POST /stacks/:name/follow', (api, _ask, { name, body }) =>
    write(api, name, { kind: 'follow', follow: branchSettings.read(body, '') }),
  ),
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

function act(api: Api, stack: string, action: BranchAction): Promise<void> {
  return write(api, stack, { kind: 'action', action })
}

async function write(api: Api, stack: string, body: BranchChange['body']): Promise<void> {
  await api.backend.write({ kind: 'branchChange', branchChange: { stack, body } })
}
