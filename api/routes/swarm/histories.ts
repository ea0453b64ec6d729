/** Lists the revisions of a service or a stack. This is a tsswarm extension to Docker's API. */

import { SwarmError } from '../../../lib/errors.ts'
import { isRestorable } from '../../../manager/model/history/former-specs.ts'
import type { Moment } from '../../../manager/model/history/result.ts'
import { listServiceHistory } from '../../../manager/model/history/service-history.ts'
import {
  findRollbackTarget,
  listStackHistory,
} from '../../../manager/model/history/stack-history.ts'
import { listOwnVerifications } from '../../../manager/model/history/verification.ts'
import {
  listChangedSince,
  listRevisions,
  listStackServices,
  listTombstones,
} from '../../../manager/model/stacks.ts'
import type { View } from '../../../manager/store/view.ts'
import { emptyRevision, type Revision, type Service } from '../../../proto/gen/objects.ts'
import type { RevisionJson } from '../../../rules/api/stacks.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { formatTime } from '../../shape/objects.ts'
import { findVerificationJson } from '../../stacks/verification-json.ts'
import { findService } from './services.ts'

export const historyRoutes: readonly Route[] = [
  serve('GET /services/:id/history', async (api, ask, { id }) => {
    const view = await readView(api, ask)
    const service = findService(view, id)
    const at = estimateMoment(view, [service], api.wallMs())
    const own = listOwnVerifications(service)
    return answer(listServiceHistory(at, service), service.previousSpecVersion, (entry) => ({
      Restorable: isRestorable(service, entry),
      Verification: findVerificationJson(at, service, own.get(entry.number)),
    }))
  }),
  serve('GET /stacks/:name/history', async (api, ask, { name }) => {
    const view = await readView(api, ask)
    const services = listStackServices(view, name)
    const at = estimateMoment(view, services, api.wallMs())
    const history = listStackHistory(at, name)
    const [removed] = history.length === 0 ? listTombstones(view, name) : []
    const Verification = removed && findVerificationJson(at, removed, removed.verification)
    // The stack is gone, and only this entry says why.
    if (removed && Verification?.RemovesStack) {
      const entry = { ...emptyRevision, number: removed.revision, result: 'failed' } as const
      return answer([entry], undefined, () => ({ Restorable: false, Verification }))
    }
    if (history.length + services.length === 0)
      throw new SwarmError('not-found', `nothing found in stack: ${name}`)
    const revisions = listRevisions(view, name)
    const isChanged = listChangedSince(view, name).length > 0
    return answer(history, findRollbackTarget(at, name), ({ number }) => ({
      Restorable: isChanged || number !== revisions[0]?.revision,
      Files: revisions.find(({ revision }) => revision === number)?.files.length,
      Verification: revisions
        .filter(({ revision }) => revision === number)
        .map((stack) => findVerificationJson(at, stack, stack.verification))[0],
    }))
  }),
]

/**
 * A view has the cluster time of the last write, which is old in a quiet cluster. A task was stored
 * no earlier than it started, so the wall clock tells how long it has been running at least.
 */
function estimateMoment(view: View, services: readonly Service[], wallMs: number): Moment {
  const [newest] = services
    .flatMap(({ id }) => [...view.tasks.by('service', id)])
    .sort((left, right) => right.runningClusterMs - left.runningClusterMs)
  const now = newest?.meta ? newest.runningClusterMs + wallMs - newest.meta.updatedMs : 0
  return { view, now: Math.max(now, view.timeMs) }
}

function answer(
  history: readonly Revision[],
  target: number | undefined,
  describe: (entry: Revision) => Pick<RevisionJson, 'Restorable' | 'Files' | 'Verification'>,
): readonly RevisionJson[] {
  return history.map((entry) => {
    const more = describe(entry)
    const isOpen = entry.result === 'succeeded' && more.Verification?.State === 'open'
    return {
      Revision: entry.number,
      CreatedAt: entry.createdMs === 0 ? undefined : formatTime(entry.createdMs),
      Author: entry.author,
      Result: isOpen ? 'unfinished' : entry.result,
      RollbackTarget: entry.number === target,
      Changes: entry.changes,
      ...more,
    }
  })
}
