/** Handles the two requests that delete copies of a volume: `discard` and `forget`. */
import { refusal } from '../../lib/errors.ts'
import type { KeptCopy, SwarmVolume, VolumeDiscard } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { isDead } from '../model/task.ts'
import { hasHomeCopy, isDiscarded, isSetBack } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import { isHomeLost, isNodeUp, nameOfNodeId } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import type { Moment } from './step.ts'

export function discardCopies(
  { view, now }: Moment,
  volume: SwarmVolume,
  { nodeId, epoch }: VolumeDiscard,
): SwarmVolume {
  const { name, claim, operation } = volume
  const meant = volume.copies.filter(
    (copy) => (nodeId || copy.nodeId) === copy.nodeId && (epoch || copy.epoch) === copy.epoch,
  )
  const where = nodeId === '' ? '' : ` on ${nameOfNodeId(view, nodeId)}`
  if (meant.length === 0)
    refuse(`volume ${name} has no old copy${epoch ? ` ${epoch}` : ''}${where}`)
  const adopted = meant.find((copy) => copy.epoch === (operation?.claim ?? claim)?.fromEpoch)
  if (adopted !== undefined)
    refuse(`volume ${name} is switching to copy ${adopted.epoch}: wait until it is ready`)
  const newer = meant.find((copy) => copy.isNewer && copy.epoch !== epoch && !isDiscarded(copy))
  if (newer !== undefined)
    refuse(
      `copy ${newer.epoch} of volume ${name} is newer than the current one: to delete it anyway, add --copy ${newer.epoch}`,
    )
  const left = meant.filter((copy) => !isDiscarded(copy))
  const removed = left.find(({ removedUntilMs }) => removedUntilMs !== undefined)
  const other = left.find(({ removedUntilMs }) => removedUntilMs === undefined)
  if (epoch === 0 && removed !== undefined && other !== undefined)
    refuse(
      `copy ${removed.epoch} of volume ${name} has the files of a removed volume, and copy ${other.epoch} has other data: name the one to delete with --copy`,
    )
  if (epoch === 0 && isHomeLost(view, volume))
    refuse(
      `the home of volume ${name} is not up, so its old copies may be the last ones: name the one to delete with --copy`,
    )
  if (epoch === 0 && isSetBack(view, volume))
    refuse(
      `the home of volume ${name} was set back, so its old copies may be newer: name the one to delete with --copy`,
    )
  return {
    ...volume,
    copies: volume.copies.map((copy) => (meant.includes(copy) ? toDiscarded(copy, now) : copy)),
    // Such a job may be making one of these copies, and its result would count for another one.
    jobs: volume.jobs.filter(({ kind, isOfOperation }) => kind !== 'promote' || isOfOperation),
  }
}

export function forgetVolume(
  { view, now }: Moment,
  volume: SwarmVolume,
  force: boolean,
): SwarmVolume {
  const { name, nodeId, users, otherServiceIds, standbys, copies } = volume
  const isMounted = [...users.map(({ serviceId }) => serviceId), ...otherServiceIds].some(
    (id) => view.services.get(id) !== undefined,
  )
  if (isMounted) refuse(`a service mounts volume ${name}: remove or change the service first`)
  const kept = copies.filter((copy) => !isDiscarded(copy))
  if (!force && !hasHomeCopy(view, volume) && standbys.length + kept.length > 0)
    refuse(
      `the home of volume ${name} ${isNodeUp(view, nodeId) ? 'has not confirmed its copy' : 'is not up'}, so its other copies may be the last ones: add --force to 'tsswarm volume forget ${name}' to delete them`,
    )
  const diverged = kept.find(({ reason }) => reason === 'diverged')
  if (!force && diverged !== undefined)
    refuse(
      `${nameOfNodeId(view, diverged.nodeId)} keeps a copy of volume ${name} with writes that may exist nowhere else: first delete it with 'tsswarm volume discard ${name} --copy ${diverged.epoch}'`,
    )
  const forgotten: SwarmVolume = {
    ...volume,
    isForgotten: true,
    claim: undefined,
    search: undefined,
    baseSnapshot: '',
    standbys: [],
    mirror: undefined,
    jobs: [],
    copies: copies.map((copy) => toDiscarded(copy, now)),
  }
  return withUntidy(
    forgotten,
    standbys.map((standby) => standby.nodeId),
  )
}

/**
 * Throws if a task still mounts the volume, although its service no longer does. Without the home,
 * that task or its successor could start on an empty folder.
 */
export function refuseOlderTasks(view: View, { name }: SwarmVolume): void {
  const task = [...view.tasks.list()].find(
    (each) =>
      isWanted(each.desiredState) &&
      !isDead(each) &&
      view.services.get(each.serviceId) !== undefined &&
      listVolumeMounts(each).some((mount) => mount.isMovable && mount.name === name),
  )
  if (task !== undefined)
    refuse(
      `a task of service ${task.serviceAnnotations?.name} still mounts volume ${name}: let the update of the service finish, or remove the service first`,
    )
}

export function toDiscarded(copy: KeptCopy, now: number): KeptCopy {
  return { ...copy, isDiscarded: true, untilMs: now, snapshot: '' }
}

function refuse(reason: string): never {
  throw refusal(reason, 'failed-precondition')
}
