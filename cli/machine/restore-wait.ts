/**
 * Follows a restored swarm until its volumes, its services and their second copies are back. A wait
 * has no time limit while data is copied. It ends when nothing has moved for a while.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isCode } from '../../lib/errors.ts'
import { at, type Json, numberAt, textAt } from '../../lib/json/json.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import type { World } from '../command.ts'
import { describeBytes, describeStep } from '../volume/phrases.ts'
import type { Progress } from './progress.ts'

const POLL_MS = 2 * SECOND_MS
/** This is enough for a few of the manager's retries. */
const PATIENCE_MS = MINUTE_MS
/** A task may have to pull its image, and a database may have to replay its log. */
export const SERVICE_PATIENCE_MS: number = 3 * MINUTE_MS
/** A program that cannot use its data may need a while to crash. */
const WATCH_MS = 30 * SECOND_MS
/** The managers call a route failing once their probes have failed for a minute. */
const ROUTE_WATCH_MS = 90 * SECOND_MS
const WITHOUT_DATA: readonly VolumeStatus['State'][] = [
  ...(['home-down', 'home-removed', 'needs-restore', 'searching'] as const),
  ...(['restoring', 'promoting', 'adopting'] as const),
]

export type Pending = { readonly name: string; readonly text: string; readonly isMoving: boolean }

export function listMissingVolumes(volumes: readonly VolumeStatus[]): readonly Pending[] {
  return volumes
    .filter(({ Users, State }) => Users.length > 0 && WITHOUT_DATA.includes(State))
    .map((volume) => {
      const { Name: name, Operation, Hindrance, Problems } = volume
      if (Operation !== undefined) {
        const text = [describeStep(volume), describeBytes(volume)].filter(Boolean).join(', ')
        return { name, text, isMoving: true }
      }
      const problem = [Problems[0]?.Message, Problems[0]?.Advice].filter(Boolean).join(': ')
      return { name, text: Hindrance || problem || 'it waits', isMoving: false }
    })
}

/**
 * Returns a function that lists the services that have not yet run without a break for the time of
 * the watch. It leaves out jobs, and the services whose volumes are missing.
 */
export function newServiceWatch(
  world: Pick<World, 'nowMs'>,
  routedIds: readonly string[],
): (services: readonly Json[], volumes: readonly VolumeStatus[]) => readonly Pending[] {
  const sinceMs = new Map<string, number>()
  return (services, volumes) => {
    const nowMs = world.nowMs()
    const blocked = volumes
      .filter(({ State }) => WITHOUT_DATA.includes(State))
      .flatMap(({ Users }) => Users.map(({ ServiceID }) => ServiceID))
    return services.flatMap((service) => {
      const id = textAt(service, 'ID')
      const running = numberAt(service, 'ServiceStatus', 'RunningTasks')
      const desired = numberAt(service, 'ServiceStatus', 'DesiredTasks')
      const isJob = ['ReplicatedJob', 'GlobalJob'].some((mode) => at(service, 'Spec', 'Mode', mode))
      if (isJob || desired === 0 || blocked.includes(id)) return []
      if (running < desired) sinceMs.set(id, nowMs)
      const watchMs = routedIds.includes(id) ? ROUTE_WATCH_MS : WATCH_MS
      if (nowMs - sinceMs.getOrInsert(id, nowMs) >= watchMs) return []
      const text =
        running < desired
          ? `${running} of ${desired} tasks run`
          : `it has not yet run for ${watchMs / SECOND_MS} s without a break`
      return [{ name: textAt(service, 'Spec', 'Name'), text, isMoving: false }]
    })
  }
}

export function listMissingCopies(volumes: readonly VolumeStatus[]): readonly Pending[] {
  return volumes
    .filter(({ Users, State }) => Users.length > 0 && State !== 'new')
    .filter(({ State }) => !WITHOUT_DATA.includes(State))
    .filter(({ Settings }) => Settings.Mirrors || Settings.Standbys)
    .filter(({ Standbys }) =>
      Standbys.every(({ Mirror, TakenAt }) => (Mirror ? Mirror.State !== 'in-sync' : !TakenAt)),
    )
    .map(({ Name: name, Standbys: [first], Failures }) => ({
      name,
      text: Failures[0]?.Error ?? first?.Mirror?.Text ?? 'it has no second copy yet',
      isMoving: Failures.length === 0 && first !== undefined && first.Mirror?.State !== 'behind',
    }))
}

export type Wait = {
  readonly what: string
  readonly look: () => Promise<readonly Pending[]>
  readonly patienceMs?: number
}

/** Returns what is still pending at the end. */
export function waitFor(
  { world, progress }: { readonly world: World; readonly progress: Progress },
  { what, look, patienceMs = PATIENCE_MS }: Wait,
): Promise<readonly Pending[]> {
  return progress.during('swarm', `waiting for ${what}`, async (setDetail) => {
    const seen = new Set<string>()
    for (let movedMs = world.nowMs(); ;) {
      const isLate = world.nowMs() - movedMs >= patienceMs
      // A read fails for a moment while the managers elect a leader.
      const pending = await look().catch((error: unknown) => {
        if (isLate || !isCode(error, 'unavailable')) throw error
        return undefined
      })
      if (pending !== undefined) {
        const text = pending.map((each) => `${each.name}: ${each.text}`).join('; ')
        // A service that keeps crashing repeats its states, and that is no progress.
        const isMoving = pending.some((each) => each.isMoving) || !seen.has(text)
        if (pending.length === 0 || (isLate && !isMoving)) return pending
        if (isMoving) movedMs = world.nowMs()
        seen.add(text)
        setDetail(text)
      }
      await world.sleep(POLL_MS, new AbortController().signal)
    }
  })
}
