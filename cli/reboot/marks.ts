/**
 * Decides which machines a rolling reboot still has to do. Its progress is kept in a label of each
 * node, so any computer can continue a run, and no host is rebooted twice.
 */
import { DAY_MS } from '../../lib/clock.ts'
import { type Json, type JsonObject, objectAt, textAt } from '../../lib/json/json.ts'
import { REBOOT_LABEL } from '../../rules/node-reports.ts'
import type { Problem } from '../machine/checks.ts'
import { nameOfNode } from '../machine/removal-checks.ts'

export type Mark = {
  readonly startedMs: number
  /** The host's boot ID before its reboot. It is empty once the host is back. */
  readonly bootId: string
  /** The availability to restore. It is empty unless this command has drained the node. */
  readonly availability: string
}

export type Choice = {
  readonly node: Json
  readonly bootId: string
  readonly isWanted: boolean
}

export function findMark(node: Json): Mark | undefined {
  const text = textAt(node, 'Spec', 'Labels', REBOOT_LABEL)
  const [started = '', bootId = '', availability = ''] = text.split(',')
  return text === '' ? undefined : { startedMs: Date.parse(started) || 0, bootId, availability }
}

/** Returns the node's spec with this mark, or without any. */
export function withMark(spec: JsonObject, mark: Mark | undefined): JsonObject {
  const { [REBOOT_LABEL]: _, ...others } = objectAt(spec, 'Labels')
  const value = mark && [new Date(mark.startedMs).toISOString(), mark.bootId, mark.availability]
  return { ...spec, Labels: value ? { ...others, [REBOOT_LABEL]: value.join() } : others }
}

export function isPending(node: Json): boolean {
  return (findMark(node)?.bootId ?? '') !== ''
}

/** Returns whether a run has drained the node for its reboot. */
export function hasTurn(node: Json): boolean {
  return (findMark(node)?.availability ?? '') !== ''
}

/** Names those of the nodes that another run may reboot at any moment. */
export function judgeOtherRun(nodes: readonly Json[], nowMs: number): readonly Problem[] {
  return nodes
    .filter((node) => isPending(node) && isRecent(findMark(node), nowMs))
    .map((node) => ({
      host: nameOfNode(node),
      cause: 'another run has not finished its reboot',
      fix: `wait for that run, name this machine too, or add --skip ${nameOfNode(node)}`,
    }))
}

/** The hosts of an abandoned run have got more updates since then. */
function isRecent(mark: Mark | undefined, nowMs: number): boolean {
  return nowMs - (mark?.startedMs ?? 0) < DAY_MS
}

/** Returns the marks with which a run begins or continues. A node without one is left alone. */
export function planMarks(
  choices: readonly Choice[],
  nowMs: number,
): { readonly marks: ReadonlyMap<Json, Mark>; readonly isContinued: boolean } {
  const recent = choices.filter(({ node }) => isRecent(findMark(node), nowMs))
  // The marks are removed one by one at the end, so a node without one may then be done too.
  const isOver = recent.length > 0 && !recent.some(({ node }) => isPending(node))
  const marks = choices.flatMap(({ node, bootId, isWanted }): [Json, Mark][] => {
    const mark = findMark(node)
    if (mark !== undefined && isRecent(mark, nowMs)) return [[node, mark]]
    const availability = mark?.availability ?? ''
    if (isWanted && !isOver) return [[node, { startedMs: nowMs, bootId, availability }]]
    // An abandoned node still gets its availability back.
    return mark === undefined ? [] : [[node, { ...mark, bootId: 'abandoned' }]]
  })
  return { marks: new Map(marks), isContinued: recent.length > 0 }
}
