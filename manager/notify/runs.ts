/**
 * Reports the results of what runs again and again: scheduled jobs, and the backups of volumes and
 * of the swarm. Failures in a row give one message, and the next success ends them.
 */
import { formatDiskSize, formatMilliseconds } from '../../lib/amount.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyReport, type ReportUpdate } from '../../proto/gen/notify.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { SwarmVolume, VolumeOutcome } from '../../proto/gen/volumes.ts'
import type { Labels } from '../model/access/access.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { isBackedUpHourly, isPassingFailure } from '../model/backups/hourly.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import {
  type Findings,
  getStack,
  hasQuietLabel,
  listIds,
  newUpdate,
  type Survey,
  wants,
  wantsSuccess,
  wasTold,
} from './survey.ts'

/** A run that has ended. `text` is the error if it has failed. */
type Run = {
  readonly id: string
  readonly endedWallMs: number
  readonly isFailed: boolean
  readonly text: string
  /** If true, a success is reported only after a reported failure. */
  readonly isQuiet?: boolean
}

type Series = {
  readonly id: string
  readonly kind: 'job' | 'backup'
  readonly subject: string
  readonly labels?: Labels | undefined
  /** The command that tells more about a failure. */
  readonly command: string
  /** The runs that the store still has, oldest first. */
  readonly runs: readonly Run[]
}

export function surveyRuns(survey: Survey): Findings {
  const { view } = survey
  const all = [
    ...[...view.services.list()].filter(({ spec }) => spec?.schedule).map(ofJob),
    ...[...view.volumes.list()].map(ofVolume),
    ofSwarm(view),
  ]
  return {
    updates: all.flatMap(
      (series) => isolate('reports', series.id, () => findUpdate(survey, series)) ?? [],
    ),
    neededIds: all.map(({ id }) => id),
  }
}

/** A run that nobody has to hear of is not even stored, so it costs no write. */
function findUpdate({ view, destinations }: Survey, series: Series): ReportUpdate | undefined {
  const { id, kind, subject, labels, command, runs } = series
  const stored = view.reports.get(id)
  const stack = getStack(labels)
  for (const [index, { isFailed, ...run }] of runs.entries()) {
    if (stored?.runIds.includes(run.id)) continue
    const recipients = destinations.filter(
      (each) =>
        wants(each, { kind, stack }) &&
        run.endedWallMs >= each.sinceWallMs &&
        (isFailed
          ? !wasTold(stored, each)
          : wantsSuccess(each, stored, run.isQuiet || hasQuietLabel(labels))),
    )
    if (recipients.length === 0 && (isFailed || !stored?.isFailed)) continue
    const runIds = runs
      .map((each) => each.id)
      .filter((each, at) => at <= index || stored?.runIds.includes(each))
    const told = destinations.filter((each) => recipients.includes(each) || wasTold(stored, each))
    const destinationIds = isFailed ? listIds(told) : []
    const status = isFailed ? 'failed' : 'succeeded'
    const text = isFailed ? `${run.text}\nDetails: ${command}` : run.text
    return newUpdate(
      view,
      { ...emptyReport, id, isFailed, destinationIds, runIds },
      { kind, status, stack, title: `${subject} has ${status}`, text },
      listIds(recipients),
    )
  }
  return undefined
}

function ofJob({ id, spec, scheduleStatus }: Service): Series {
  const { name = id, labels } = spec?.annotations ?? {}
  const runs = (scheduleStatus?.runs ?? [])
    .filter(({ result }) => ['succeeded', 'failed', 'timed-out'].includes(result))
    .map(({ number, result, reason, startedWallMs, endedWallMs }) => {
      const isFailed = result !== 'succeeded'
      const took = formatMilliseconds(Math.max(0, endedWallMs - startedWallMs))
      const text = isFailed ? `Run ${number}: ${reason}` : `Run ${number} took ${took}.`
      return { id: String(number), endedWallMs, isFailed, text }
    })
    .reverse()
  const command = `tsswarm service logs ${name}`
  return { id: `job/${id}`, kind: 'job', subject: `job ${name}`, labels, command, runs }
}

function ofVolume(volume: SwarmVolume): Series {
  const { id, name, labels, outcomes, backups } = volume
  const isHourly = isBackedUpHourly(volume)
  const all = outcomes
    .filter(({ kind }) => kind === 'backup')
    .map((each): Run => ({ ...toBackupRun(each), isQuiet: isHourly && each.cause === 'schedule' }))
  // A backup that could not even begin has no outcome.
  const { failedWallMs: endedWallMs = 0, error = '' } = backups ?? {}
  if (error !== '' && all.every((run) => run.endedWallMs < endedWallMs))
    all.push({
      id: String(endedWallMs),
      endedWallMs,
      isFailed: true,
      text: error,
      isQuiet: isHourly,
    })
  // A failed hourly backup is reported only if it is the newest, and its first retries have failed too.
  const lasting = error === '' || isPassingFailure(volume) ? undefined : all.at(-1)
  const runs = all.filter((run) => !run.isFailed || !run.isQuiet || run === lasting)
  const subject = `the backup of volume ${name}`
  const command = `tsswarm volume status ${name}`
  // The labels are those of the first service, whose own results may be meant.
  const scope = new Map([...labels].filter(([key]) => key === STACK_LABEL))
  return { id: `backup/${id}`, kind: 'backup', subject, labels: scope, command, runs }
}

function ofSwarm(view: View): Series {
  const { succeeded, failed } = getBackupSchedule(view)
  const runs = [succeeded, failed].flatMap((run) =>
    run?.result ? toBackupRun({ ...run, ...run.result }) : [],
  )
  const subject = 'the backup of the swarm'
  return { id: 'backup/swarm', kind: 'backup', subject, command: 'tsswarm backup status', runs }
}

function toBackupRun(
  backup: Pick<VolumeOutcome, 'id' | 'endedWallMs' | 'error' | 'snapshot' | 'bytes'>,
): Run {
  const { id, endedWallMs, error, snapshot, bytes } = backup
  const text = error || `Backup ${snapshot.slice(0, 8)}, ${formatDiskSize(bytes)}`
  return { id, endedWallMs, isFailed: error !== '', text }
}
