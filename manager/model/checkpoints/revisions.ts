/** Finds the points that belong to a revision of a stack. `origin.ts` looks the other way. */
import type { Checkpoint } from '../../../proto/gen/checkpoints.ts'
import type { View } from '../../store/view.ts'
import { listRevisions } from '../stacks.ts'
import { findRevisionOf } from './origin.ts'
import { isFinal, listPoints } from './points.ts'
import { listSet, stateOf } from './sets.ts'

/**
 * Returns the revision that the stack had just before this time. It is only for data that names no
 * revision, such as an old backup. The answer is unknown if the clock has stepped back over that time.
 */
export function findRevisionAt(view: View, stack: string, wallMs: number): number | undefined {
  const history = listRevisions(view, stack)[0]?.history ?? []
  const at = history.findIndex(({ createdMs }) => createdMs < wallMs)
  const { number } = history[at] ?? {}
  // The last good revision outlives those after it, and one of them may have run at that time.
  const hasGap = at > 0 && history[at - 1]?.number !== (number ?? 0) + 1
  const isAmbiguous = history.slice(at + 1).some(({ createdMs }) => createdMs >= wallMs)
  return hasGap || isAmbiguous ? undefined : number
}

/** Returns the revisions that undo a rewind. */
export function listUndoRevisions(view: View, stack: string): readonly number[] {
  return listSet(view, stack)
    .flatMap((volume) => stateOf(volume).points)
    .filter(({ cause, isDropped }) => cause === 'rewind' && !isDropped)
    .flatMap(({ origin }) => findRevisionOf(view, stack, origin) ?? [])
}

/** Returns when the stack's last deployment was asked for, or 0 if that is not known. */
export function getDeployedWallMs(view: View, stack: string): number {
  const states = listSet(view, stack).map(stateOf)
  const last = states
    .sort((a, b) => a.deployedMs - b.deployedMs || a.deployedWallMs - b.deployedWallMs)
    .at(-1)
  return last?.deployedWallMs || (listRevisions(view, stack)[0]?.history[0]?.createdMs ?? 0)
}

/** Returns the newest point of each revision that has one. */
export function listLastPoints(view: View, stack: string): ReadonlyMap<number, Checkpoint> {
  const points = listSet(view, stack)
    .flatMap((volume) => listPoints(view, volume))
    .sort((a, b) => a.takenMs - b.takenMs)
  const byOrigin = Map.groupBy(points, ({ origin }) => `${origin?.revision} ${origin?.changesSum}`)
  const lasts = [...byOrigin.values()].flatMap((each) => each.slice(-1))
  return new Map(
    lasts
      .sort((a, b) => a.takenMs - b.takenMs)
      .flatMap((point) => {
        const revision = findRevisionOf(view, stack, point.origin)
        return revision === undefined ? [] : [[revision, point] as const]
      }),
  )
}

/** Returns the point with the data of the last moment of a revision. */
export function findFinalPoint(view: View, stack: string, number: number): Checkpoint | undefined {
  const point = listLastPoints(view, stack).get(number)
  return point && isFinal(point) ? point : undefined
}

/**
 * Returns the point before the failed deployments that the managers have undone, one after the other,
 * up to this revision. Each has changed the data, so only the point before the first one is free of them.
 */
export function findFirstTryPoint(
  view: View,
  stack: string,
  number: number,
): Checkpoint | undefined {
  return listBeforeTries(view, stack, number)
    .map((revision) => findFinalPoint(view, stack, revision))
    .find(Boolean)
}

/** Returns whether the first of those deployments has no point before it, or none on a node that is up. */
export function lacksFirstTryPoint(view: View, stack: string, number: number): boolean {
  const [first] = listBeforeTries(view, stack, number)
  return first !== undefined && findFinalPoint(view, stack, first) === undefined
}

/** Returns the revisions that those deployments have replaced, oldest first. */
function listBeforeTries(view: View, stack: string, number: number): readonly number[] {
  const { verification } =
    listRevisions(view, stack).find((each) => each.verification?.rollbackRevision === number) ?? {}
  if (verification === undefined) return []
  const { formerRevision } = verification
  return [...listBeforeTries(view, stack, formerRevision), formerRevision]
}

export function describeLostRevision(
  stack: string,
  commands: readonly string[] = ['tsswarm volume restore VOLUME --at POINT --replace'],
): string {
  return `stack ${stack} has no stored revision from that time: stop it with 'tsswarm stack rm ${stack}', which keeps its volumes, return them with '${commands.join("' and '")}', and then deploy the Compose file of that time; 'tsswarm volume timeline VOLUME' lists the points`
}
