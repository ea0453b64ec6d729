/**
 * Schedules the health checks of a container that was started with `docker run`. The rules are the
 * same as for tasks (`engine/runtime/health.ts`), but an unhealthy container continues to run, as
 * in Docker.
 */

import { emptyTask } from '../../../proto/gen/objects.ts'
import type { Healthcheck } from '../../../proto/gen/specs.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import {
  beginProbe,
  endProbe,
  findCheck,
  isDue,
  newHealthMonitor,
  schedule,
  shouldReport,
} from '../../runtime/health.ts'
import { type Entry, getStatus } from './entry.ts'
import type { Input } from './messages.ts'
import type { Table } from './table.ts'

export function findCheckOf({ container, imageCheck }: Entry): Healthcheck | undefined {
  return findCheck(container.task?.spec?.container?.healthcheck, imageCheck)
}

export function watchHealth(table: Table, entry: Entry): void {
  stopChecks(table, entry)
  const check = findCheckOf(entry)
  const { state, health, startedMs } = getStatus(entry)
  if (check !== undefined && state === 'running')
    entry.monitor = schedule(newHealthMonitor(check, health), startedMs, table.now)
}

/** Returns the record with the latest results. A success that changes nothing is not saved at once. */
export function withLatestChecks({ container, monitor }: Entry): StandaloneContainer {
  const { status } = container
  if (monitor === undefined || status?.health === undefined) return container
  const { results } = monitor.health
  if (results === status.health.results) return container
  return { ...container, status: { ...status, health: { ...status.health, results } } }
}

export function stopChecks(table: Table, entry: Entry): void {
  const latest = withLatestChecks(entry)
  if (latest !== entry.container) table.change(entry, latest)
  const probeId = entry.monitor?.probe?.id
  if (probeId !== undefined) table.effects.push({ kind: 'cancel-probe', probeId })
  entry.monitor = undefined
}

/** Returns when the container's next health check is due, on the monotonic clock. */
export function findProbeMs({ monitor }: Entry): number | undefined {
  return monitor?.probe === undefined ? monitor?.schedule?.nextMs : undefined
}

export function probeIfDue(table: Table, entry: Entry): void {
  const { id, monitor, container } = entry
  if (monitor === undefined || !isDue(monitor, table.now.nowMs)) return
  const probeId = table.newId()
  entry.monitor = beginProbe(monitor, probeId, table.now)
  const { task = emptyTask } = container
  const { test, timeoutMs } = monitor.check
  table.effects.push({ kind: 'probe', id, probeId, task, probe: { test, timeoutMs } })
}

/** Records the result of a health check, unless the check was cancelled. */
export function finishProbe(
  table: Table,
  { id, probeId, result }: Input & { readonly kind: 'probe-done' },
): void {
  const entry = table.find(id)
  if (entry?.monitor?.probe?.id !== probeId) return
  const before = entry.monitor.health
  entry.monitor = endProbe(entry.monitor, result, table.now)
  const { health } = entry.monitor
  if (!shouldReport(before, health)) return
  const isNew = health.state !== getStatus(entry).health?.state
  table.changeStatus(entry, { health })
  if (isNew) table.emit(entry, `health_status: ${health.state}`)
}
