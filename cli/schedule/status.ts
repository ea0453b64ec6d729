/** Describes the schedule of a job for `service ls`, `ps`, `inspect --pretty` and deployments. */
import { formatDuration } from '../../lib/amount.ts'
import { at, type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import type { RunJson } from '../../rules/api/services.ts'
import type { Line } from '../pretty/lines.ts'

export function isScheduled(service: Json): boolean {
  return at(service, 'ScheduleStatus') !== undefined
}

export function formatSecond(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z')
}

/** Returns `next run TIME` or `paused`, with `last run failed` if that is so. */
export function summarizeSchedule(service: Json): string {
  const hasFailed = !['', 'succeeded'].includes(
    textAt(service, 'ScheduleStatus', 'LastRun', 'Result'),
  )
  return `${hasFailed ? 'last run failed, ' : ''}${describeNext(service)}`
}

/** Returns a text that follows the job's name, or an empty string for another service. */
export function describeSchedule(service: Json): string {
  if (!isScheduled(service)) return ''
  const cron = textAt(service, 'Spec', 'Schedule', 'Cron')
  const last = describeLast(service)
  const parts = [describeNext(service), ...(last === '' ? [] : [`run ${last}`])]
  return `runs at "${cron}" (${zoneOf(service)}): ${parts.join('; ')}`
}

export function scheduleLines(service: Json): readonly Line[] {
  if (!isScheduled(service)) return []
  const [schedule, status] = [at(service, 'Spec', 'Schedule'), at(service, 'ScheduleStatus')]
  const duration = (field: string): string =>
    at(schedule, field) === undefined ? '' : formatDuration(numberAt(schedule, field))
  return [
    ['Cron', textAt(schedule, 'Cron')],
    ['Time zone', zoneOf(service)],
    ['Overlap', textAt(schedule, 'Overlap') || 'skip'],
    ['Deadline', duration('Deadline')],
    ['Timeout', duration('Timeout')],
    ['Next run', describeNext(service).replace('next run ', '')],
    ['Running', listAt(status, 'Running').join(', ')],
    ['Last run', describeLast(service)],
  ]
}

/** Returns a text such as `12 failed: task: non-zero exit (1)`. */
export function describeRun(run: Omit<RunJson, 'Tasks'>): string {
  const reason = run.Reason ?? ''
  const result = run.Result.replace('-', ' ').replace('replaced', 'was replaced')
  return `${run.Run ?? 0} ${result}${reason && `: ${reason}`}`
}

function describeLast(service: Json): string {
  const last = at(service, 'ScheduleStatus', 'LastRun')
  return last === undefined ? '' : describeRun(Object(last))
}

function describeNext(service: Json): string {
  const paused = textAt(service, 'ScheduleStatus', 'Paused')
  if (paused !== '') return paused === 'restored' ? 'paused by a restore' : 'paused'
  return `next run ${formatSecond(textAt(service, 'ScheduleStatus', 'NextRun')) || 'not known yet'}`
}

function zoneOf(service: Json): string {
  return textAt(service, 'Spec', 'Schedule', 'Timezone') || 'UTC'
}
