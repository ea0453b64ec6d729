/**
 * Says when a fenced task must end if its node has no further contact with the managers
 * (docs/disconnect.md). `manager-contact.ts` has the time from which the fences count.
 */
import { SECOND_MS } from '../lib/clock.ts'
import { STOP_GRACE_MS } from '../lib/docker/defaults.ts'
import type { LossLimit } from '../proto/gen/agent.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { VolumeHome } from '../proto/gen/volumes.ts'
import { getKillAfterMs } from '../rules/data/fence.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { getStopAfterMs, type Operation } from './task.ts'

/** The agent's head start. It is half of the time that the managers allow for a busy host. */
export const KEEPER_LAG_MS: number = 5 * SECOND_MS

/** When the keeper sends the stop signal and SIGKILL, in milliseconds since boot. */
export type KeeperTimes = { readonly stopBootMs: number; readonly killBootMs: number }

export function listLossLimits(homes: readonly VolumeHome[]): readonly LossLimit[] {
  return homes.flatMap(({ name, maxLossMs }) => (maxLossMs > 0 ? { name, maxLossMs } : []))
}

export function getKeeperTimes(
  task: Task,
  limits: readonly LossLimit[],
  fromBootMs: number,
): KeeperTimes {
  const stopAfterMs = getStopAfterMs(task)
  const graceMs = getGraceMs(task)
  const killAfterMs = findKillAfterMs(task, limits)
  // A deadline leaves little time, so the agent and the task get half of it each.
  const lagMs = Math.min(KEEPER_LAG_MS, ((killAfterMs ?? Infinity) - stopAfterMs) / 2)
  return {
    stopBootMs: fromBootMs + stopAfterMs + lagMs,
    killBootMs: fromBootMs + (killAfterMs ?? stopAfterMs + lagMs + graceMs),
  }
}

/** Shortens the grace period of a stop, if the task's fence has run out. That began `ageMs` ago. */
export function withGraceLeft(
  operation: Operation,
  limits: readonly LossLimit[],
  ageMs: number,
): Operation {
  const { kind, task } = operation
  const stopAfterMs = getStopAfterMs(task)
  if (kind !== 'stop' || stopAfterMs === 0 || ageMs < stopAfterMs) return operation
  const killAfterMs = findKillAfterMs(task, limits)
  if (killAfterMs === undefined || task.spec?.container === undefined) return operation
  const stopGraceMs = Math.min(getGraceMs(task), Math.max(0, Math.floor(killAfterMs - ageMs)))
  const container = { ...task.spec.container, stopGraceMs }
  return { ...operation, task: { ...task, spec: { ...task.spec, container } } }
}

export function getGraceMs({ spec }: Task): number {
  return spec?.container?.stopGraceMs ?? STOP_GRACE_MS
}

function findKillAfterMs(task: Task, limits: readonly LossLimit[]): number | undefined {
  if (limits.length === 0) return undefined
  const names = listVolumeMounts(task).map(({ name }) => name)
  const losses = limits.filter(({ name }) => names.includes(name)).map((each) => each.maxLossMs)
  if (losses.length === 0) return undefined
  return getKillAfterMs(getStopAfterMs(task), getGraceMs(task), Math.min(...losses))
}
