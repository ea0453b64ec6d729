/**
 * Removes secret and config versions that have been superseded (docs/secrets.md). An old version is
 * kept as long as any of these may need it:
 * - a service whose current or previous spec refers to it, because a rollback restores the previous
 *   spec
 * - a stack revision
 * - a task that has not started yet
 * - a repository with backups of volumes, which may know no later password
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { listReferences, listReplaced, listWaitedFor } from '../model/references.ts'
import { isVolumePassword } from '../model/volumes/backups.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { type KeyOutcome, NOTHING, newReconciler } from './reconciler.ts'

/**
 * How often to check if an old version of a secret or config can be removed. An old version is kept
 * as long as an unstarted task needs it. Polling avoids a check on every task change.
 */
const RECHECK_MS = 10 * SECOND_MS

/**
 * Creates the reconciler that removes old versions of secrets and configs. It checks each old
 * version separately, and identifies the version by a string of the form `secret/ID` or
 * `config/ID`.
 */
export function newReplacedReconciler(): Reconcile {
  return newReconciler({ listTouched, reconcileKey, subjectOf, keysPerRound: 10 })
}

/** Returns the keys of old secret and config versions that no service or stack needs anymore. */
function listTouched({ view, changed: { all, ids } }: Round): Iterable<string> {
  const isTouched =
    all || ids.services.size + ids.secrets.size + ids.configs.size + ids.stacks.size > 0
  return isTouched ? listUnused(view) : []
}

function listUnused(view: View): readonly string[] {
  return (['secret', 'config'] as const).flatMap((kind) => {
    const replaced = listReplaced(view, kind).filter(
      ({ spec }) => kind === 'config' || !isVolumePassword(view, spec?.annotations?.name ?? ''),
    )
    if (replaced.length === 0) return []
    const used = new Set<string>()
    for (const { spec, previousSpec } of view.services.list())
      for (const each of [spec, previousSpec])
        for (const { id } of listReferences(each, kind)) used.add(id)
    for (const { services } of view.stacks.list())
      for (const spec of services) for (const { id } of listReferences(spec, kind)) used.add(id)
    return replaced.flatMap(({ id }) => (used.has(id) ? [] : [`${kind}/${id}`]))
  })
}

function reconcileKey({ view, now }: Round, key: string): KeyOutcome {
  if (!listUnused(view).includes(key)) return NOTHING
  const { table, id } = subjectOf(key)
  for (const task of view.tasks.list())
    if (listWaitedFor(task).includes(id)) return { changes: [], nextMs: now + RECHECK_MS }
  return { changes: [{ kind: 'remove', table, id }] }
}

function subjectOf(key: string): { readonly table: 'secrets' | 'configs'; readonly id: string } {
  const [kind, id = ''] = key.split('/')
  return { table: kind === 'secret' ? 'secrets' : 'configs', id }
}
