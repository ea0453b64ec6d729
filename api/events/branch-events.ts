/** Derives the events of a stack that follows a branch (docs/events.md). Their type is `stack`. */
import { isEqual } from '../../lib/equal.ts'
import { describeBranch, labelsOfStack, toBranch } from '../../manager/model/following/branches.ts'
import type { FollowedBranch } from '../../proto/gen/branches.ts'
import type { Attributes, SwarmEvent } from './event.ts'

export function listBranchEvents(
  was: FollowedBranch | undefined,
  is: FollowedBranch | undefined,
): readonly SwarmEvent[] {
  const name = (is ?? was)?.stack ?? ''
  const [before, after] = [was, is].map(summarize)
  const states = new Map(was?.commits.map(({ id, state }) => [id, state]))
  const changed = (is?.commits ?? []).filter(({ id, state }) => states.get(id) !== state)
  return [
    ...changed.map(({ commit, subject, state, revision, error }) =>
      newStackEvent(name, `commit: ${state}`, {
        commit,
        subject,
        revision: String(revision || ''),
        error,
      }),
    ),
    ...(isEqual(before, after) ? [] : [newStackEvent(name, 'follow', after ?? { state: 'off' })]),
  ]
}

/** Returns an event of the type `stack`, without the facts that are empty. */
export function newStackEvent(
  name: string,
  action: SwarmEvent['action'],
  facts: Attributes,
): SwarmEvent {
  const attributes = Object.fromEntries(
    Object.entries({ name, ...facts }).filter(([, text]) => text),
  )
  const labels = labelsOfStack(name)
  return { type: 'stack', action, id: name, attributes, labels, container: undefined }
}

/** The commits have events of their own, so a deployment is no change of this state. */
function summarize(stored: FollowedBranch | undefined): Attributes | undefined {
  if (stored === undefined) return undefined
  const branch = toBranch({ ...stored, commits: [], head: '' })
  const { settings, following } = branch
  const { repository, branch: name } = settings
  return { ...describeBranch(branch), repository, branch: name, owner: following.owner?.name ?? '' }
}
