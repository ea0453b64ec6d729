/**
 * Lets a user's request end an operation that would be in its way by surprise: a first or an hourly
 * backup, which is made again afterwards, or a restore that the managers have begun by themselves.
 */
import type { SwarmVolume, VolumeChange } from '../../proto/gen/volumes.ts'
import { isBackedUpHourly } from '../model/backups/hourly.ts'
import { isForOthers } from '../model/backups/sets.ts'
import { isFirstBackupDue } from '../model/volumes/backups.ts'
import { findVolume, listGroup } from '../model/volumes/homes.ts'
import { viewAfter } from '../store/draft.ts'
import type { Handled } from '../store/handler.ts'
import { abandonOperation } from './operations.ts'
import type { Moment } from './step.ts'
import { storeVolume } from './transitions.ts'

type ActionKind = NonNullable<VolumeChange['action']>['kind']

const ENDS_BOTH: readonly ActionKind[] = ['adopt', 'restore', 'promote', 'forget']
const ENDS_RESTORE: readonly ActionKind[] = [...ENDS_BOTH, 'remove']
/** A removal waits for the backup, because none can follow it. */
const ENDS_BACKUP: readonly ActionKind[] = [...ENDS_BOTH, 'move', 'backup', 'fill']

/** Calls `handle` as if those operations had ended. If it refuses the request, they go on. */
export function withTakeover(
  moment: Moment,
  { name, action }: VolumeChange,
  handle: (moment: Moment) => Handled,
): Handled {
  const volume = findVolume(moment.view, name)
  if (volume === undefined || action === undefined) return handle(moment)
  const isOfGroup = action.kind === 'move' || action.kind === 'promote'
  const ended = (isOfGroup ? listGroup(moment.view, volume) : [volume])
    .filter((each) => givesWay(each, action.kind))
    .map((each) => storeVolume(moment.view, abandonOperation(moment, each)))
  if (ended.length === 0) return handle(moment)
  // The handler's changes build on the draft. A volume that it leaves alone keeps its operation.
  return handle({ ...moment, view: viewAfter(moment.view, ended) })
}

function givesWay(volume: SwarmVolume, action: ActionKind): boolean {
  const { kind, cause } = volume.operation ?? {}
  if (kind === 'restore') return cause === 'lost-home' && ENDS_RESTORE.includes(action)
  return (
    cause === 'schedule' &&
    (isFirstBackupDue(volume) || isBackedUpHourly(volume) || isForOthers(volume)) &&
    ENDS_BACKUP.includes(action)
  )
}
