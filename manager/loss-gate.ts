/**
 * Every write passes this gate, whichever client has sent it. The gate compares the state before and
 * after the write, and refuses it if it would lose data, or put other data in its place, that the user
 * has not given up with `--accept-loss` (docs/stack-data.md).
 */
import type { WriteRequest } from '../proto/gen/control.ts'
import type { SwarmVolume, VolumeChange } from '../proto/gen/volumes.ts'
import { checkLosses, type Loss } from '../rules/data/accepted-losses.ts'
import { REBOOT_LABEL } from '../rules/node-reports.ts'
import { MANAGERS } from './model/history/service-history.ts'
import { listUnkeptLosses } from './model/mounts/unkept-data.ts'
import { nameOfNodeId } from './model/volumes/homes.ts'
import { hasCompleteMirror } from './model/volumes/mirror-link.ts'
import { isOfFailure, listChangedSwaps, listSwaps } from './model/volumes/swaps.ts'
import type { Change } from './store/change.ts'
import { viewAfter } from './store/draft.ts'
import type { HandlerContext } from './store/handler.ts'
import type { View } from './store/view.ts'
import { listDrainLosses, listRemovalLosses } from './volumes/departures.ts'

type Write = {
  readonly view: View
  readonly body: WriteRequest['body']
  readonly changes: readonly Change[]
}

/** Throws unless the user has accepted each loss that these changes would cause. */
export function passGate(
  view: View,
  { body: outer }: WriteRequest,
  changes: readonly Change[],
  context: HandlerContext,
): void {
  const body = outer?.kind === 'restricted' ? outer.restricted.request?.body : outer
  const write = { view, body, changes }
  const losses = [
    ...listServiceLosses(write, context),
    ...listUnkeptLosses(view, changes),
    ...changes.flatMap((each) => listOf(write, each)),
  ]
  checkLosses(losses, context.acceptedLosses)
}

function listOf(write: Write, change: Change): readonly Loss[] {
  const { body } = write
  // A node that leaves only reports what has happened, and a refusal could not undo that.
  if (change.table === 'nodes')
    return body?.kind === 'nodeLeave' ? [] : listNodeLosses(write, change)
  if (change.table !== 'volumes' || change.kind !== 'update') return []
  return body?.kind === 'volumeChange'
    ? listCopyLosses(write.view, change.object, body.volumeChange)
    : []
}

function listServiceLosses(
  { view, body, changes }: Write,
  context: HandlerContext,
): readonly Loss[] {
  // A user who goes back with the data has asked for the volumes of that time.
  if (context.isOfRewind || body?.kind === 'checkpointChange') return []
  if (body?.kind === 'stackDeploy') {
    const { name, leavesVolumes } = body.stackDeploy
    const swaps = listSwaps({ before: view, after: viewAfter(view, changes) }, name)
    return swaps.filter(({ volume }) => !leavesVolumes.includes(volume))
  }
  const swaps = listChangedSwaps(view, changes)
  return context.author === MANAGERS ? swaps.filter((swap) => !isOfFailure(view, swap)) : swaps
}

function listNodeLosses(
  { view, changes }: Write,
  change: Extract<Change, { table: 'nodes' }>,
): readonly Loss[] {
  const was = view.nodes.get(change.kind === 'remove' ? change.id : change.object.id)
  if (was === undefined) return []
  if (change.kind === 'remove') return listRemovalLosses(view, was)
  const { spec } = change.object
  if (spec?.availability !== 'drain' || was.spec?.availability === 'drain') return []
  // A reboot watches its own drain, and takes it back if a task cannot leave.
  if (spec.annotations?.labels.has(REBOOT_LABEL)) return []
  return listDrainLosses(viewAfter(view, changes), change.object)
}

/**
 * Returns the loss of a switch to another copy. `--force`, `--empty` and `--copy` name that loss, as
 * `--replace` does for a restore or an import, whose handlers refuse without it.
 */
function listCopyLosses(
  view: View,
  { id, name, operation }: SwarmVolume,
  { action }: VolumeChange,
): readonly Loss[] {
  const was = view.volumes.get(id)
  if (!was?.nodeId || operation === undefined || operation.id === was.operation?.id) return []
  const isBehind =
    action?.kind === 'promote'
      ? operation.kind === 'promote' &&
        !action.promote.force &&
        !hasCompleteMirror(was, operation.nodeId)
      : action?.kind === 'adopt' &&
        !action.adopt.empty &&
        action.adopt.epoch === 0 &&
        operation.nodeId !== was.nodeId
  const [from, to] = [was.nodeId, operation.nodeId].map((each) => nameOfNodeId(view, each))
  const text = `volume ${name} would switch to the copy on ${to}, which lacks the latest writes of ${from}`
  return isBehind ? [{ volume: name, text }] : []
}
