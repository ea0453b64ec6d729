/**
 * Computes the specs that stop a Docker service and start it again. The update that stops a service
 * also stores its former state in a label, where a later run finds it from any computer.
 */
import {
  at,
  type Json,
  listAt,
  numberAt,
  parseJson,
  setAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { CONSTRAINTS, listMounts, REPLICAS } from './swarms.ts'

const RECORD: readonly string[] = ['Labels', 'tsswarm.migrate']
/** No node meets this constraint. It stops a global service, which cannot be scaled. */
const NOWHERE = 'node.id==moved-to-tsswarm'

/**
 * The phases of a move, in order. From `starting` on, tsswarm may have data that Docker lacks.
 * While `returning`, Docker may have data that tsswarm lacks.
 */
export const PHASES = ['stopped', 'starting', 'moved', 'returning'] as const
export type Phase = (typeof PHASES)[number]

/** The node and the slot of a task. The slot of a global service's task is 0. */
export type Place = { readonly slot: number; readonly nodeId: string }

export type Running = {
  /** The spec of the service as it runs, without a record. */
  readonly spec: Json
  /** The places of its tasks, by slot. */
  readonly places: readonly Place[]
  /** The ID of the image that the first task runs. Empty if it is unknown. */
  readonly imageId: string
}

export type Mark = {
  readonly phase: Phase
  /** The ID of the swarm that the service moves to. */
  readonly swarmId: string
  /** The volumes that are being copied. No task has used the copies, so they can be replaced. */
  readonly copying?: readonly string[]
}

/** Returns how the service ran before it was stopped, or undefined if it has no record. */
export function findRecord(spec: Json): (Running & Mark) | undefined {
  const record = parseJson(textAt(spec, ...RECORD))
  const phase = PHASES.find((each) => each === at(record, 'Phase'))
  if (phase === undefined) return undefined
  const bare = withConstraints(setAt(spec, RECORD, undefined), textsAt(record, 'Constraints'))
  return {
    phase,
    swarmId: textAt(record, 'Swarm'),
    copying: textsAt(record, 'Copying'),
    spec: isGlobal(spec) ? bare : setAt(bare, REPLICAS, numberAt(record, 'Replicas')),
    places: listAt(record, 'Tasks').map((task) => ({
      slot: numberAt(task, 'Slot'),
      nodeId: textAt(task, 'Node'),
    })),
    imageId: textAt(record, 'Image'),
  }
}

/** Returns `spec` with a record of how the service ran. */
export function withRecord(spec: Json, running: Running, { phase, swarmId, copying }: Mark): Json {
  const record = {
    Phase: phase,
    Swarm: swarmId,
    Copying: copying,
    Replicas: at(running.spec, ...REPLICAS),
    Constraints: at(running.spec, ...CONSTRAINTS),
    Tasks: running.places.map(({ slot, nodeId }) => ({ Slot: slot, Node: nodeId })),
    Image: running.imageId,
  }
  return setAt(spec, RECORD, JSON.stringify(record))
}

export function toStopped(spec: Json): Json {
  if (!isGlobal(spec)) return setAt(spec, REPLICAS, 0)
  return withConstraints(spec, [...textsAt(spec, ...CONSTRAINTS), NOWHERE])
}

export type Restart = { readonly spec: Json; readonly taskCount: number }

/**
 * Returns the specs that start a service again, one after the other. Docker would place the tasks
 * on any node, with an empty volume, so these specs exclude the nodes that had none. If each slot
 * has its own volume, the slots start one by one. Docker keeps a task when a constraint is lifted.
 */
export function listRestarts(
  { spec, places }: Running,
  nodeIds: readonly string[],
): readonly Restart[] {
  if (!isPinned(spec) || places.length === 0) return [{ spec, taskCount: places.length }]
  const counts = hasSlotVolumes(spec) ? places.map((_, index) => index + 1) : [places.length]
  return counts.map((taskCount) => {
    const used = places.slice(0, taskCount).map(({ nodeId }) => nodeId)
    const pins = nodeIds.filter((id) => !used.includes(id)).map((id) => `node.id!=${id}`)
    const pinned = withConstraints(spec, [...textsAt(spec, ...CONSTRAINTS), ...pins])
    return { spec: setAt(pinned, REPLICAS, taskCount), taskCount }
  })
}

/** Returns whether Docker could start the service's tasks away from their data. */
export function isPinned(spec: Json): boolean {
  return !isGlobal(spec) && [...listMounts(spec, 'volume'), ...listMounts(spec, 'bind')].length > 0
}

export function hasSlotVolumes(spec: Json): boolean {
  const isPerSlot = (mount: Json): boolean => textAt(mount, 'Source').includes('.Task.Slot')
  return !isGlobal(spec) && listMounts(spec, 'volume').some(isPerSlot)
}

export function isGlobal(spec: Json): boolean {
  return at(spec, 'Mode', 'Global') !== undefined
}

export function withConstraints(spec: Json, constraints: readonly string[]): Json {
  if (constraints.length > 0) return setAt(spec, CONSTRAINTS, constraints)
  return at(spec, ...CONSTRAINTS) === undefined ? spec : setAt(spec, CONSTRAINTS, undefined)
}
