/**
 * Pairs the code of a restored stack with its data. A volume whose backup is from another revision
 * waits with its new copy. If all of the stack's data is from that revision, the stack returns to it.
 * Otherwise the restore goes on, and its result names the mismatch.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import type { BackupFacts } from '../../../proto/gen/backups.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { findRevisionOf, findVolumeStack, getCode } from '../../model/backups/code.ts'
import { awaitsPairing, findFlaw, findRestored } from '../../model/backups/pairing.ts'
import { listSet } from '../../model/checkpoints/sets.ts'
import { NOTHING, newReconciler } from '../../orchestrator/reconciler.ts'
import type { Change } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { Reconcile, Round } from '../../store/round.ts'
import { isolate } from '../../store/runner.ts'

/** Returns the changes that give a stack an earlier revision, or why it cannot have it. */
export type RollBack = (round: Round, stack: string, revision: number) => readonly Change[] | string

export function newPairingReconciler(rollBack: RollBack): Reconcile {
  return newReconciler({
    listTouched,
    reconcileKey: (round, stack) => {
      const { view, now } = round
      const all = listSet(view, stack)
      const volumes = all.filter((each) => awaitsPairing(view, each))
      const used = all.filter(({ users }) => users.length > 0)
      if (volumes.length === 0) return NOTHING
      if (used.some(isFetching)) return { changes: [], nextMs: now + SECOND_MS }
      return { changes: pair(round, { stack, used, volumes }, rollBack) }
    },
    subjectOf: (id) => ({ table: 'stacks', id }),
    // The limits that a rollback checks count what is stored, so each must see the one before it.
    keysPerRound: 1,
  })
}

function listTouched({ view, changed }: Round): readonly string[] {
  const volumes = changed.all
    ? [...view.volumes.list()]
    : [...changed.ids.volumes].flatMap((id) => view.volumes.get(id) ?? [])
  return volumes
    .filter((volume) => isolate('volumes', volume.id, () => awaitsPairing(view, volume)))
    .flatMap((volume) => findVolumeStack(volume) ?? [])
}

/** A volume whose restore has failed, or cannot begin, holds no other one up. */
function isFetching({ operation, isRestoreDue, hindrance }: SwarmVolume): boolean {
  return operation
    ? operation.kind === 'restore' && !operation.isStepDone
    : isRestoreDue && !hindrance
}

type Case = { readonly stack: string } & Record<'used' | 'volumes', readonly SwarmVolume[]>

function pair(round: Round, { stack, used, volumes }: Case, rollBack: RollBack): readonly Change[] {
  const { view } = round
  // Data that has survived is at least as new as the services. Data that is still missing comes later, and is judged then.
  const made = used
    .filter((each) => findRestored(each) ?? !each.isRestoreDue)
    .map(findRestored)
    .filter((facts) => !facts?.isEmpty)
  const isAlike = new Set(made.map((facts) => facts?.stack?.code)).size === 1
  const revision = isAlike ? findRevisionOf(view, stack, made[0]?.stack) : undefined
  const changes = revision === undefined ? '' : rollBack(round, stack, revision)
  if (typeof changes === 'string') {
    const obstacle = changes && `, and cannot go back (${changes})`
    return volumes
      .map((each) =>
        withFacts(each, (facts) => ({ misfit: `${findFlaw(view, each, facts)}${obstacle}` })),
      )
      .map(update)
  }
  // No user has chosen this code, so it must not use data that turns out to have survived.
  const restoredCode = getCode(viewAfter(view, changes), stack)
  const returnedRevision = revision ?? 0
  const returned = listSet(view, stack)
    .map((each) =>
      awaitsPairing(view, each) ? withFacts(each, () => ({ returnedRevision })) : each,
    )
    .map((each) => (each.restoredCode ? { ...each, restoredCode } : each))
  return [...changes, ...returned.map(update)]
}

function withFacts(
  volume: SwarmVolume,
  add: (facts: BackupFacts) => Partial<BackupFacts>,
): SwarmVolume {
  const { operation } = volume
  if (operation?.facts === undefined) return volume
  const facts = { ...operation.facts, ...add(operation.facts) }
  return { ...volume, operation: { ...operation, facts } }
}

function update(object: SwarmVolume): Change {
  return { kind: 'update', table: 'volumes', object }
}
