/** Finds the code that belongs to a stack's data of some time. */
import type { View } from '../../store/view.ts'
import { listRevisions } from '../stacks.ts'
import { listPoints } from './points.ts'
import { listSet, stateOf } from './sets.ts'

/** Returns the revision that the stack had just before this time, unless it is not stored any more. */
export function findRevisionAt(view: View, stack: string, wallMs: number): number | undefined {
  const revisions = listRevisions(view, stack)
  const history = revisions[0]?.history ?? []
  const at = history.findIndex(({ createdMs }) => createdMs < wallMs)
  const { number } = history[at] ?? {}
  // The last good revision outlives those after it, and one of them may have run at that time.
  const hasGap = at > 0 && history[at - 1]?.number !== (number ?? 0) + 1
  return hasGap ? undefined : number
}

/** Returns the revisions that undo a rewind, each with the next one, which shows when it has ended. */
export function listUndoRevisions(view: View, stack: string): readonly number[] {
  const points = listSet(view, stack).flatMap((volume) => stateOf(volume).points)
  const times = points.flatMap((each) =>
    each.cause === 'rewind' && !each.isDropped ? each.asOfWallMs : [],
  )
  return [...new Set(times)]
    .flatMap((wallMs) => findRevisionAt(view, stack, wallMs) ?? [])
    .flatMap((number) => [number, number + 1])
}

/** Returns when the stack's last deployment was asked for, or 0 if that is not known. */
export function getDeployedWallMs(view: View, stack: string): number {
  const noted = Math.max(0, ...listSet(view, stack).map((each) => stateOf(each).deployedWallMs))
  return noted || (listRevisions(view, stack)[0]?.history[0]?.createdMs ?? 0)
}

/**
 * Returns when the failed deployments began that the managers have undone, one after the other, up to
 * this revision. Each has changed the data, so only the point before the first one is free of them.
 */
export function findFirstTryWallMs(view: View, stack: string, number: number): number | undefined {
  const revisions = listRevisions(view, stack)
  const failed = revisions.find(({ verification }) => verification?.rollbackRevision === number)
  const entry = revisions[0]?.history.find((each) => each.number === failed?.revision)
  if (failed?.verification === undefined || entry === undefined) return undefined
  const earlier = findFirstTryWallMs(view, stack, failed.verification.formerRevision)
  return earlier !== undefined && findPointAt(view, stack, earlier) ? earlier : entry.createdMs
}

/** Returns the id of the point that was made before the deployment of this time. */
export function findPointAt(view: View, stack: string, wallMs?: number): string | undefined {
  return listSet(view, stack)
    .flatMap((volume) => listPoints(view, volume))
    .find(({ asOfWallMs }) => asOfWallMs === wallMs)?.id
}

export function describeLostRevision(
  stack: string,
  commands: readonly string[] = ['tsswarm volume restore VOLUME --at POINT --replace'],
): string {
  return `stack ${stack} has no stored revision from that time: return its volumes with '${commands.join("' and '")}', and deploy the Compose file of that time; 'tsswarm volume timeline VOLUME' lists the points`
}
