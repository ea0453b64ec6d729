/**
 * Judges the revisions of a stack by the results of their services, and chooses the one that a
 * rollback restores. `requests/stack-revisions.ts` stores them.
 */
import {
  emptyRevision,
  type Revision,
  type RevisionResult,
  type Stack,
} from '../../../proto/gen/objects.ts'
import { nameOf, nameOfSpec } from '../../../proto/object-name.ts'
import { nameKey } from '../../store/schema.ts'
import { isRefused } from '../checkpoints/refusal.ts'
import { listChangedSince, listRevisions, listStackServices } from '../stacks.ts'
import { replacesTasks } from '../start-order.ts'
import { isStillFailed, judgeService, type Moment } from './result.ts'
import { listServices } from './verification.ts'

/** Returns an entry for each stored revision of the stack, newest first. */
export function listStackHistory(at: Moment, name: string): readonly Revision[] {
  const revisions = listRevisions(at.view, name)
  const [current] = revisions
  return revisions.map((stack) => {
    const entry = current?.history.find(({ number }) => number === stack.revision) ?? {
      ...emptyRevision,
      number: stack.revision,
      createdMs: stack.meta?.createdMs ?? 0,
    }
    return stack === current ? { ...entry, result: judgeRevision(at, stack) } : entry
  })
}

/** Returns the number of the revision that a rollback restores, or undefined if there is none. */
export function findRollbackTarget(at: Moment, name: string): number | undefined {
  // A rollback that got no point has not happened yet, so the next one repeats it.
  const [current] = listRevisions(at.view, name)
  const services = listStackServices(at.view, name)
  if (
    current?.verification?.change === 'rollback' &&
    services.some((each) => isRefused(at.view, each))
  )
    return current.revision
  // If a change outside of a deployment broke the stack, the newest revision repairs it.
  const changed = new Set(listChangedSince(at.view, name))
  const isBrokenSince = services.some(
    (service) => changed.has(nameOf(service)) && judgeService(at, service) !== 'succeeded',
  )
  return findLastGood(listStackHistory(at, name).slice(isBrokenSince ? 0 : 1))?.number
}

/**
 * Returns the newest revision that worked, or else the newest one that has not failed. Revisions
 * that older managers stored have no result, and count as working.
 */
export function findLastGood(history: readonly Revision[]): Revision | undefined {
  const candidates = history.filter(({ result }) => result !== 'failed')
  return candidates.find(({ result }) => result !== 'unfinished') ?? candidates[0]
}

function judgeRevision(at: Moment, stack: Stack): RevisionResult {
  const { services, specVersions, verification } = stack
  if (isStillFailed(at, verification, listServices(at.view, stack))) return 'failed'
  const results = services.map((spec, index) => {
    const [service] = at.view.services.by('name', nameKey(nameOfSpec(spec)))
    if (service === undefined) return 'unknown'
    if (!replacesTasks({ ...service, spec }, service)) return judgeService(at, service)
    return service.history.find(({ number }) => number === specVersions[index])?.result ?? 'unknown'
  })
  // A rollback need not finish to prove its specs.
  if (verification?.state === 'open' && verification.change === 'deployment')
    results.push('unfinished')
  return (
    (['failed', 'unfinished', 'unknown'] as const).find((each) => results.includes(each)) ??
    'succeeded'
  )
}
