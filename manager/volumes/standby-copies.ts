/**
 * Orders the copies to standbys. Volumes that share a task are copied together: their jobs have one
 * moment, and the results count only if all succeed. So a standby never mixes two moments.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { newId } from '../../lib/id.ts'
import type { SwarmVolume, VolumeJob } from '../../proto/gen/volumes.ts'
import { getIntervalMs } from '../../rules/volume-settings.ts'
import { hasEnded } from '../model/volumes/orders.ts'
import { getStandby, listHomeGroup } from '../model/volumes/promotion.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { View } from '../store/view.ts'
import { getSettledMs, mayCopyTo, newJob, takeReport } from './jobs.ts'
import type { Step } from './step.ts'

export const copyToStandbys: Step = (round, volume) => {
  const { view, now, random } = round
  let nextMs: number | undefined
  for (const { nodeId } of volume.standbys) {
    const isReady = (each: SwarmVolume): boolean =>
      mayCopyTo(view, each, nodeId) && each.jobs.every((job) => job.nodeId !== nodeId)
    if (!isReady(volume)) continue
    const dueMs = getDueMs(volume, nodeId)
    const members = dueMs > now ? [volume] : listMembers(view, volume, nodeId)
    const retryMs = members
      .flatMap(({ failures }) => failures)
      .filter((failure) => failure.nodeId === nodeId && failure.kind === 'copy')
      .map((failure) => failure.retryMs)
    const atMs = Math.max(dueMs, ...retryMs)
    if (atMs > now || !members.every(isReady)) {
      nextMs = earlier(nextMs, atMs > now ? atMs : now + SECOND_MS)
      continue
    }
    const momentId = members.length > 1 ? newId(random) : ''
    const withJob = (each: SwarmVolume): SwarmVolume => ({
      ...each,
      jobs: [...each.jobs, { ...newJob(round, nodeId, 'copy'), momentId }],
    })
    return { volumes: members.map(withJob) }
  }
  return { nextMs }
}

export const takeMoments: Step = (round, volume) => {
  const ended = volume.jobs.filter((job) => job.momentId !== '' && hasEnded(job))
  for (const { nodeId, momentId } of ended) {
    const findJob = ({ jobs }: SwarmVolume): VolumeJob | undefined =>
      jobs.find((job) => job.momentId === momentId)
    const own = listMembers(round.view, volume, nodeId)
    // A volume without users has no group, but can still be copied with another volume's group.
    const others = [...round.view.volumes.by('home', volume.nodeId)].filter(
      (each) => findJob(each) !== undefined && !own.some(({ id }) => id === each.id),
    )
    const members = [...own, ...others]
    const jobs = members.map(findJob)
    if (jobs.some((job) => job !== undefined && !hasEnded(job))) continue
    const isWhole = jobs.every((job) => job?.report?.state === 'done')
    const take = (member: SwarmVolume): SwarmVolume => {
      const job = findJob(member)
      if (job === undefined) return member
      // A first copy replaces nothing, and would be costly to repeat.
      const counts = job.report?.state === 'failed' || getStandby(member, nodeId).snapshot === ''
      if (isWhole || counts) return takeReport(round, member, job)
      return { ...member, jobs: member.jobs.filter((each) => each !== job) }
    }
    return { volumes: members.map(take) }
  }
  // The job of another member may be withdrawn, which does not bring this volume back to the loop.
  return ended.length === 0 ? {} : { nextMs: round.now + SECOND_MS }
}

function listMembers(view: View, volume: SwarmVolume, nodeId: string): readonly SwarmVolume[] {
  return listHomeGroup(view, volume).filter(
    (each) => each === volume || (each.hasSnapshots && getStandby(each, nodeId).nodeId !== ''),
  )
}

/** A new fence counts only after the next copy, so that one is made at once. */
function getDueMs(volume: SwarmVolume, nodeId: string): number {
  const { snapshot, takenMs } = getStandby(volume, nodeId)
  const isUrgent = snapshot === '' || takenMs < volume.orderedMaxLossSinceMs
  return isUrgent ? getSettledMs(volume) : takenMs + getIntervalMs(volume.settings)
}
