/**
 * Checks what the managers decide about the homes of volumes (rules V1 and V2 in
 * docs/contributing/invariants.md). `volume-data.ts` checks what happens to the data.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'
import { isPlaced, isWanted, stateOf } from './task-facts.ts'
import { findNamed, isClosed, listBound } from './volume-facts.ts'

export type VolumeStep = { readonly before: SwarmVolume; readonly after: SwarmVolume }

export class HomeChecker implements StepChecker {
  *check(step: Step): Iterable<string> {
    for (const { table, id } of step.changed) {
      const was = table === 'volumes' ? step.before.volumes.get(id) : undefined
      const isUsed = was?.users.some(({ serviceId }) => step.after.services.get(serviceId))
      if (was?.nodeId && isUsed && step.after.volumes.get(id) === undefined)
        yield `V1: volume ${id} is in use and is removed`
    }
    for (const volume of listVolumeSteps(step)) {
      const problem = findWrongEpoch(volume) ?? findWrongHome(step, volume)
      if (problem !== undefined) yield `V1: volume ${volume.after.id} ${problem}`
    }
    for (const task of step.tasks) if (isAssigned(task)) yield* checkAssigned(step, task.after)
  }
}

/** Returns the volumes that exist before and after the log entry, and that it changes. */
export function listVolumeSteps({ before, after, changed }: Step): readonly VolumeStep[] {
  return changed.flatMap(({ table, id }) => {
    const [was, is] = table === 'volumes' ? [before.volumes.get(id), after.volumes.get(id)] : []
    return was === undefined || is === undefined ? [] : [{ before: was, after: is }]
  })
}

export function isAssigned(task: TaskStep): task is TaskStep & { readonly after: Task } {
  const { before, after } = task
  return after !== undefined && isPlaced(after) && (before === undefined || !isPlaced(before))
}

/** Returns the operation with which the log entry gives the volume a new home, if it does. */
export function findSwitch({ before, after }: VolumeStep): SwarmVolume['outcomes'][0] | undefined {
  return after.outcomes.findLast(
    ({ id, kind, error }) =>
      kind !== 'backup' && error === '' && before.outcomes.every((old) => old.id !== id),
  )
}

function findWrongEpoch({ before, after }: VolumeStep): string | undefined {
  const { operation } = after
  if (after.lastEpoch < Math.max(before.lastEpoch, after.epoch, operation?.epoch ?? 0))
    return `forgets that it gave out an epoch after ${after.lastEpoch}`
  const isBegun = operation !== undefined && operation.id !== before.operation?.id
  if (isBegun && operation.epoch > 0 && operation.epoch <= before.lastEpoch)
    return `gives out epoch ${operation.epoch} again`
  if (after.epoch === before.epoch)
    return after.nodeId === before.nodeId
      ? undefined
      : `has two homes in epoch ${after.epoch}: ${before.nodeId} and ${after.nodeId}`
  const isPrepared =
    before.operation?.epoch === after.epoch && before.operation.nodeId === after.nodeId
  return after.epoch === 0 || isPrepared || after.epoch > before.lastEpoch
    ? undefined
    : `uses epoch ${after.epoch} again`
}

/** Only a move keeps all data, so any other change of the home needs the user's consent. */
function findWrongHome(step: Step, volume: VolumeStep): string | undefined {
  const { before, after } = volume
  if (before.epoch === after.epoch) return undefined
  const outcome = findSwitch(volume)
  if (outcome?.cause === 'request' || outcome?.kind === 'move') return undefined
  if (before.nodeId === '') return findLeftBehind(step, after)
  const isAllowed = outcome?.kind === 'promote' || before.claim?.isFirstUse === true
  return isAllowed ? undefined : `leaves its data on ${before.nodeId} without a request`
}

/** A volume that running tasks use already must get its first home where one of them runs. */
function findLeftBehind({ before, after }: Step, volume: SwarmVolume): string | undefined {
  const isRunning = (task: Task | undefined): boolean =>
    task !== undefined && isWanted(task) && stateOf(task) === 'running'
  const tasks = [...after.tasks.list()].filter(
    (task) =>
      isRunning(task) &&
      volume.users.some(({ serviceId }) => serviceId === task.serviceId) &&
      listBound(after, task).includes(volume),
  )
  const left = tasks.find(({ id }) => isRunning(before.tasks.get(id)))
  return left === undefined || tasks.some(({ nodeId }) => nodeId === volume.nodeId)
    ? undefined
    : `gets its home on ${volume.nodeId}, but task ${left.id} uses it on ${left.nodeId}`
}

function* checkAssigned({ before, after }: Step, task: Task): Iterable<string> {
  if (!isWanted(task)) return
  const name = findUnknown(after, task)
  if (name !== undefined && name === findUnknown(before, task))
    yield `V2: task ${task.id} is assigned, but its volume ${name} has no home`
  for (const { id } of listBound(after, task)) {
    const [first, last] = [before, after].map((view) => findObjection(view, task, id))
    const isNew = before.volumes.get(id) === undefined
    if (last !== undefined && (first !== undefined || isNew))
      yield `V2: task ${task.id} is assigned to ${task.nodeId}, but volume ${id} ${last}`
  }
}

/** Returns the name of a volume that only this task uses, and that the managers do not know. */
function findUnknown(view: View, task: Task): string | undefined {
  const service = view.services.get(task.serviceId)
  const mode = service?.spec?.mode
  if (mode?.kind !== 'replicated') return undefined
  if (service?.specVersion !== task.specVersion || task.slot > mode.replicated.replicas)
    return undefined
  return listVolumeMounts(task).find(
    ({ name, isMovable, isPerSlot }) =>
      isMovable && (isPerSlot || mode.replicated.replicas === 1) && !findNamed(view, name),
  )?.name
}

function findObjection(view: View, task: Task, id: string): string | undefined {
  const volume = listBound(view, task).find((each) => each.id === id)
  if (volume === undefined) return undefined
  if (isClosed(volume) || volume.needsRestore) return 'is closed'
  return volume.nodeId === task.nodeId ? undefined : `lives on ${volume.nodeId || 'no node'}`
}
