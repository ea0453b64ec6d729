/**
 * The table of the control loop's steps, with the states that allow each. The first step that asks
 * for a change wins, so the order is their priority. `transitions.ts` checks the results.
 */
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { isRewinding } from '../model/checkpoints/rewinding.ts'
import { isNodeUp, isShuttingDown } from '../model/volumes/homes.ts'
import { getVolumeState, type StateKind } from '../model/volumes/life-cycle.ts'
import type { View } from '../store/view.ts'
import { adoptCopy } from './adoption.ts'
import { importBequest } from './anonymous/bequests.ts'
import { advanceBackup } from './backups/stages.ts'
import { failOver, failOverToMirror, orderMaxLoss } from './failover.ts'
import { findCopies } from './found-copies.ts'
import { growIfDue } from './growth.ts'
import { handOver } from './handover.ts'
import { issueJobs, reserveForPrune, takeReports } from './jobs.ts'
import { beginLink, distrustLink, endLink, settleDifference } from './mirror-links.ts'
import { chooseMirror, settleMirrors } from './mirrors.ts'
import { balance, moveIfDue } from './moves.ts'
import { advanceOperation } from './operations.ts'
import { expireRemoved } from './removal.ts'
import { dropRemovedCheckpoints } from './removed/checkpoints.ts'
import { restoreIfDue } from './restores.ts'
import { backUpIfDue } from './schedule.ts'
import { searchNewest } from './search.ts'
import { copyToStandbys, takeMoments } from './standby-copies.ts'
import { chooseStandbys } from './standbys.ts'
import type { Step } from './step.ts'

type States = readonly StateKind[]

/** The home has the current copy, and tasks may use it. */
const USABLE: States = ['opening', 'ready']
const HOMED: States = [...USABLE, 'claiming', 'home-lost']
/** An operation could begin. */
const IDLE: States = [...HOMED, 'new', 'needs-restore', 'restore-due']
/** A search is missing here, because nothing else may choose data or change a copy during one. */
const KNOWN: States = [...IDLE, 'operating']
const NAMED: States = [...KNOWN, 'searching']
const ALL: States = [...NAMED, 'forgotten']

const STEPS: readonly (readonly [Step, States])[] = [
  // The facts come first, so that nothing is decided on old ones. No step may see a link that lost
  // log entries may have ended, or miss a newer copy that a node has listed.
  [distrustLink, KNOWN],
  [expireRemoved, KNOWN],
  [dropRemovedCheckpoints, ALL],
  [findCopies, NAMED],
  [takeReports, ALL],
  [takeMoments, KNOWN],
  [settleDifference, KNOWN],
  // What has begun ends before anything else begins.
  [advanceBackup, ['operating']],
  [advanceOperation, ['operating', 'searching']],
  [searchNewest, ['searching']],
  [orderMaxLoss, KNOWN],
  // A takeover needs the complete link, which the same fault would otherwise end.
  [failOverToMirror, HOMED],
  [endLink, KNOWN],
  // These steps find a home for tasks that have none, or soon will have none. The one that loses the
  // least comes first.
  [handOver, NAMED],
  [adoptCopy, [...HOMED, 'new', 'restore-due']],
  [restoreIfDue, ['needs-restore', 'restore-due']],
  [importBequest, ['needs-restore']],
  [failOver, ['home-lost']],
  // Planned work can wait. A move gives its copy the grown size, and a backup may need the form that
  // a move makes.
  [growIfDue, KNOWN],
  [unlessRewinding(unlessLeaving(moveIfDue)), USABLE],
  // A volume that is always due for a backup would otherwise never come to prune.
  [reserveForPrune, ALL],
  [unlessRewinding(unlessWished(unlessLeaving(backUpIfDue))), KNOWN],
  // Jobs follow from all of the above, and from where the other copies belong.
  [chooseStandbys, KNOWN],
  [chooseMirror, [...USABLE, 'operating']],
  [settleMirrors, IDLE],
  [issueJobs, ALL],
  // A node has one job at a time, and may have to set old data aside before it gets new data.
  [copyToStandbys, [...USABLE, 'operating']],
  [beginLink, [...USABLE, 'operating']],
  // Only a volume that needs nothing else moves to relieve its home.
  [unlessRewinding(balance), USABLE],
]

/** Returns the steps that the volume's state allows, in their order. */
export function listSteps(view: View, volume: SwarmVolume): readonly Step[] {
  const { kind } = getVolumeState(view, volume)
  return STEPS.filter(([, states]) => states.includes(kind)).map(([step]) => step)
}

/** A volume that goes back to an earlier point changes its home only in a failover. */
function unlessRewinding(step: Step): Step {
  return (round, volume, listed) => (isRewinding(volume) ? {} : step(round, volume, listed))
}

/** A scheduled backup has made way for the one that takes the place of a checkpoint. */
function unlessWished(step: Step): Step {
  return (round, volume, listed) => (volume.checkpoints?.wish ? {} : step(round, volume, listed))
}

/** Only `handOver` begins an operation at a home that is shutting down. */
function unlessLeaving(step: Step): Step {
  return (round, volume, listed) =>
    isShuttingDown(round.view, volume.nodeId) && isNodeUp(round.view, volume.nodeId)
      ? {}
      : step(round, volume, listed)
}
