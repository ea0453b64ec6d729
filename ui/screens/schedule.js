/** Shows the schedule of a job and its runs, with the buttons that run and pause it. */
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { pathOf } from '../model/cluster-state.js'
import { formatDuration } from '../model/format.js'
import { href } from '../router.js'
import { Badge, ErrorBox } from '../widgets/basics.js'
import { Facts, Section } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { useLoaded } from '../widgets/loading.js'
import { table } from '../widgets/table.js'

/** @import { ScheduleRow } from '../../rules/api/overview.ts' */
/** @import { Service } from '../model/cluster-state.js' */
/** @import { Tone } from '../model/status.js' */
/** @typedef {import('../../rules/api/services.ts').RunJson} Run */
/** @typedef {{ service: Service, onClose: () => void }} DialogProps */

/** @type {Record<string, Tone>} */
const TONES = { running: 'starting', succeeded: 'running', failed: 'failed', 'timed-out': 'failed' }

/** @param {{ service: Service, schedule: ScheduleRow }} props */
export function Schedule({ service, schedule }) {
  const { Cron, Timezone, Overlap, DeadlineMs, TimeoutMs, NextRun, IsPaused } = schedule
  const { value: runs = [], error } = useLoaded(
    (signal) => call('GET /services/:id/runs', { id: service.ID }, { signal }),
    [service.Updated, service.Active],
  )
  const buttons =
    may('service:update', service.Labels) &&
    html`
      <${DialogButton} label=${IsPaused ? 'Resume' : 'Pause'} dialog=${PauseDialog} service=${service} />
      <${DialogButton} label="Run now" look="primary" dialog=${RunDialog} service=${service} />`
  const facts = [
    ['Times', html`<code>${Cron}</code> ${Timezone}`],
    ['Next run', IsPaused ? 'paused' : NextRun > 0 ? formatTime(NextRun) : ''],
    ['Overlap', Overlap],
    ['Deadline', DeadlineMs > 0 ? formatDuration(DeadlineMs) : ''],
    ['Time limit', TimeoutMs > 0 ? formatDuration(TimeoutMs) : ''],
  ]
  return html`
    <${Section} title="Schedule" tools=${buttons}>
      <${Facts} facts=${facts} />
      <${ErrorBox} error=${error} />
      ${runs.length > 0 && showRuns(service, runs)}
    <//>`
}

/** @param {Service} service @param {readonly Run[]} runs */
function showRuns(service, runs) {
  /** @param {Run} run */
  const logs = ({ Run, Tasks }) =>
    may('service:logs', service.Labels) &&
    Tasks.length > 0 &&
    html`<a aria-label=${`Logs of run ${Run}`} href=${`${href(...pathOf(service), 'logs')}?task=${Tasks.at(-1)}`}>Logs</a>`
  return table({
    label: 'Runs',
    rows: runs.map((run) => ({ ...run, ID: `${run.Run} ${run.ScheduledAt}` })),
    columns: [
      { title: 'Run', width: 7, show: ({ Run }) => Run ?? '–' },
      {
        title: 'Result',
        width: 14,
        show: ({ Result }) =>
          html`<${Badge} tone=${TONES[Result] ?? 'stopped'} word=${Result.replace('-', ' ')} />`,
      },
      { title: 'Time', width: 30, show: (run) => withTitle(describeCause(run)) },
      {
        title: 'Took',
        width: 9,
        show: ({ StartedAt = '', EndedAt }) =>
          EndedAt && formatDuration(Date.parse(EndedAt) - Date.parse(StartedAt)),
      },
      { title: 'Reason', show: ({ Reason }) => withTitle(Reason) },
      { title: '', width: 7, show: logs },
    ],
  })
}

/** @param {string | undefined} text */
function withTitle(text) {
  return text && html`<span title=${text}>${text}</span>`
}

/** @param {Run} run */
function describeCause({ ScheduledAt, LastScheduledAt = ScheduledAt, StartedAt = '', Author }) {
  if (!ScheduledAt || !LastScheduledAt) return `${formatTime(StartedAt)} by ${Author}`
  const first = formatTime(ScheduledAt)
  return LastScheduledAt === ScheduledAt ? first : `${first} to ${formatTime(LastScheduledAt)}`
}

/** Uses the browser's time zone. @param {string | number} time */
function formatTime(time) {
  // The long style names the browser's time zone, which may differ from that of the schedule.
  return new Date(time).toLocaleString(undefined, { dateStyle: 'short', timeStyle: 'long' })
}

/** @param {DialogProps} props */
function RunDialog({ service: { ID, Name }, onClose }) {
  const run = () => call('POST /services/:id/runs', { id: ID })
  return html`
    <${ActionDialog} title=${`Run ${Name} now`} verb="Run" words=${['service', 'run', Name]} ...${{ run, onClose }}>
      <p>The schedule stays as it is.</p>
    <//>`
}

/** @param {DialogProps} props */
function PauseDialog({ service: { ID, Name, Schedule }, onClose }) {
  const verb = Schedule?.IsPaused ? 'Resume' : 'Pause'
  const action = Schedule?.IsPaused ? 'resume' : 'pause'
  const run = () => call(`POST /services/:id/${action}`, { id: ID })
  return html`
    <${ActionDialog} title=${`${verb} the schedule of ${Name}`} words=${['service', action, Name]} ...${{ verb, run, onClose }}>
      <p>${Schedule?.IsPaused ? 'The job will run at its next time. The times during the pause are left out.' : 'No run will begin until you resume the schedule. A run that has begun goes on.'}</p>
    <//>`
}
