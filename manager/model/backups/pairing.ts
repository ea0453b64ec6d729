/**
 * Judges whether the data that a restore of the swarm has brought back fits the restored services
 * (docs/recovery.md). `manager/volumes/backups/pairing.ts` acts on that before a task can use the data.
 */
import type { BackupFacts, StackTerms } from '../../../proto/gen/backups.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { CHANGING } from '../../../rules/data/backup-sets.ts'
import type { View } from '../../store/view.ts'
import { listSet } from '../checkpoints/sets.ts'
import { listRevisions, listStackServices } from '../stacks.ts'
import { isHomeLost } from '../volumes/homes.ts'
import { digestCode, findRevisionOf, findVolumeStack, getCode } from './code.ts'
import { listPartners, namePartners } from './sets.ts'

type Made = Pick<BackupFacts, 'stack' | 'wallMs' | 'isEmpty'>

/** Returns what lets the node of an automatic restore choose a backup that fits. */
export function planStackTerms(view: View, volume: SwarmVolume): StackTerms {
  const stack = findVolumeStack(volume)
  const stored = listRevisions(view, stack ?? '').map(({ services }) => digestCode(services))
  const chosen = listPartners(view, volume).map((each) => findRestored(each)?.stack?.setId)
  return {
    partners: namePartners(view, volume),
    codes: stack === undefined ? [] : [getCode(view, stack), ...stored],
    setId: chosen.find(Boolean) ?? '',
  }
}

/** Describes the backup that the restore of the swarm has fetched for the volume. */
export function findRestored({ operation, outcomes }: SwarmVolume): BackupFacts | undefined {
  const last = [...outcomes, operation].findLast((each) => each?.kind === 'restore' && !each.error)
  return last?.cause === 'lost-home' ? last.facts : undefined
}

/** Returns why the backup's data may not fit the services of the volume's stack. */
export function findMisfit(view: View, volume: SwarmVolume, made: Made): string | undefined {
  const stack = findVolumeStack(volume) ?? ''
  if (made.isEmpty || listStackServices(view, stack).length === 0) return undefined
  const code = made.stack?.code ?? ''
  if (code === getCode(view, stack)) return undefined
  if (code === CHANGING) return `it was backed up during a deployment of stack ${stack}`
  if (code === '')
    return made.wallMs < getCodeWallMs(view, stack)
      ? `it was backed up before the last deployment of stack ${stack}`
      : undefined
  const revision = findRevisionOf(view, stack, made.stack)
  if (revision !== undefined)
    return `it was written by revision ${revision} of stack ${stack}, which now has other services`
  const name = made.stack?.revision ? `revision ${made.stack.revision}` : 'a version'
  return `it was written by ${name} of stack ${stack}, which the backup of the swarm lacks`
}

/** Returns whether the volume's restore has its data, but must not put it in place yet. */
export function awaitsPairing(view: View, volume: SwarmVolume): boolean {
  const { kind, cause, isStepDone, facts } = volume.operation ?? {}
  if (kind !== 'restore' || cause !== 'lost-home' || !isStepDone || !facts) return false
  return !facts.returnedRevision && !facts.misfit && findFlaw(view, volume, facts) !== undefined
}

/**
 * Returns why a fetched backup may not fit its stack. Data that has survived is newer than any backup,
 * and nobody knows which revision has written it.
 */
export function findFlaw(view: View, volume: SwarmVolume, made: Made): string | undefined {
  const stack = findVolumeStack(volume)
  const others = stack === undefined ? [] : listSet(view, stack)
  const names = others
    .filter((each) => each.id !== volume.id && hasSurvived(view, each))
    .map(({ name }) => name)
  const mix =
    names.length > 0 &&
    `it is older than the data that has survived in ${names.join(', ')}, which a later revision may have written ('tsswarm stack rollback --with-data --at TIME ${stack}' returns them to one instant)`
  return [findMisfit(view, volume, made), mix].filter(Boolean).join(', and ') || undefined
}

/** Returns whether a volume that is in use goes on with a copy from before the restore of the swarm. */
function hasSurvived(view: View, volume: SwarmVolume): boolean {
  const { users, outcomes, operation, lostEpochsAfter, isRestoreDue } = volume
  const kinds = [...outcomes, operation].flatMap((each) => (each && !each.error ? each.kind : []))
  if (users.length === 0 || kinds.includes('restore')) return false
  if (kinds.includes('adopt') || kinds.includes('promote')) return true
  return lostEpochsAfter > 0 && !isRestoreDue && !isHomeLost(view, volume)
}

/** Returns when the stack's present code took the place of other code, or 0. */
function getCodeWallMs(view: View, stack: string): number {
  const revisions = listRevisions(view, stack)
  const code = getCode(view, stack)
  const first = revisions[revisions.findIndex(({ services }) => digestCode(services) !== code) - 1]
  return first?.history[0]?.createdMs ?? 0
}
