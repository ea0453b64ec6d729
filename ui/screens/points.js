/**
 * The points to go back to of a stack or a volume, with the progress and the result of going back.
 * `point-actions.js` has the dialogs, and `history.js` adds the details of a stack's revisions.
 */
import { useEffect, useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { may, mayCopyData } from '../data/caller.js'
import { nowMs } from '../data/cluster.js'
import { html } from '../html.js'
import { formatBytes, formatShortTime, formatTime, plural } from '../model/format.js'
import {
  describeEntry,
  describeRun,
  describeTarget,
  findOutcome,
  findReach,
  foldEntries,
  isEvent,
  withBackups,
} from '../model/points.js'
import { href } from '../router.js'
import { Ago, ErrorBox, Loading, showAge } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { usePolled } from '../widgets/loading.js'
import { table } from '../widgets/table.js'
import {
  CheckpointDialog,
  CopyDialog,
  GiveUpDialog,
  GoBackDialog,
  PreviewDialog,
} from './point-actions.js'

/** @import { RewindOutcomeJson, TimelineEntry, TimelineVolume } from '../../rules/api/timeline.ts' */
/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @import { Row, Subject } from '../model/points.js' */
/**
 * @typedef {object} Props
 * @property {ClusterState} state
 * @property {Subject} subject
 * @property {Readonly<Record<string, string>>} labels of the subject, for the permissions
 * @property {readonly Volume[]} volumes
 * @property {(revision: number) => unknown} [showRevision] returns the details of a deployment
 * @property {unknown} [fallback] is shown if the timeline cannot be loaded
 */
/** @typedef {(dialog: unknown, props?: object) => { onClick: () => void }} Opens */

const POLL_MS = 5_000
const BUSY_POLL_MS = 500
const KINDS = {
  deployment: 'Deployment',
  checkpoint: 'Checkpoint',
  backup: 'Backup',
  failover: 'Failover',
  rewind: 'Going back',
}

/** @param {Props} props */
export function Points(props) {
  const { state, subject, labels, volumes, fallback } = props
  const { timeline, error, backups, reload } = useTimeline(subject, volumes)
  // The dialog is kept here, because its row can be folded or thinned out while it is open.
  const [open, setOpen] = useState(
    /** @type {{ dialog: unknown, props: object } | undefined} */ (undefined),
  )
  if (timeline === undefined)
    return error ? html`<${ErrorBox} error=${error} />${fallback}` : html`<${Loading} />`
  /** @type {Opens} */
  const opens = (dialog, props = {}) => ({
    'aria-haspopup': 'dialog',
    onClick: () => setOpen({ dialog, props }),
  })
  const onClose = () => {
    setOpen(undefined)
    reload()
  }
  const entries = withBackups(timeline.Entries, backups.value?.Entries ?? [])
  const returning = timeline.Volumes.filter(({ RewindID }) => RewindID)
  const isIdle = returning.length === 0
  const mayChange = may('data:update', labels)
  const mayGoBack =
    isIdle && mayChange && (subject.kind === 'volume' || may('stack:update', labels))
  const maySave =
    isIdle && may('data:backup', labels) && timeline.Volumes.some(({ Method }) => Method !== 'none')
  const isUndoable = entries.find(({ Kind }) => Kind === 'deployment')?.Point !== undefined
  const outcome = findOutcome(timeline, nowMs.value)
  const returned = entries.find(({ Kind }) => Kind === 'rewind')?.Volumes ?? []
  const tools = html`
    ${maySave && html`<button key="save" ...${opens(CheckpointDialog)}>Make a checkpoint now</button>`}
    ${mayGoBack && isUndoable && html`<button key="undo" ...${opens(GoBackDialog, { target: 'before the last deployment' })}>Go back to before the last deployment</button>`}`
  const warnings = backups.error
    ? [`The backups cannot be listed: ${backups.error}`]
    : (backups.value?.Warnings ?? [])
  return html`
    <${ErrorBox} error=${error} />
    ${!isIdle && html`<${Progress} ...${{ subject, returning, mayChange, opens }} />`}
    ${outcome && html`<${Outcome} subject=${outcome.Stack ? { kind: 'stack', name: outcome.Stack } : { kind: 'volume', name: returned[0] ?? subject.name }} ...${{ outcome, mayGoBack, opens }} />`}
    <${Section} title="Points to go back to" tools=${tools}>
      <div class="card reach">
        <p>
          <${Reach} entries=${entries} />
          ${backups.value === undefined && !backups.error && html` <span class="muted">The backups are being listed…</span>`}
        </p>
        ${timeline.Volumes.map((volume) => html`<${VolumeLine} key=${volume.Name} volume=${volume} isLinked=${subject.kind === 'stack'} />`)}
      </div>
      ${warnings.map((warning) => html`<p class="box waiting">${warning} <button class="link" onClick=${backups.reload}>Try again</button></p>`)}
      <${Entries} ...${props} volumeCount=${timeline.Volumes.length} ...${{ entries, mayGoBack, opens }} />
    <//>
    ${open && html`<${open.dialog} ...${{ state, subject, onClose }} ...${open.props} />`}`
}

/** A node has to read the repositories, so the backups are listed only when they have changed. @param {Subject} subject @param {readonly Volume[]} volumes */
function useTimeline({ kind, name }, volumes) {
  const [isBusy, setBusy] = useState(false)
  const key = /** @type {const} */ (`GET /${kind}s/:name/timeline`)
  const { value, error, reload } = usePolled(
    (signal) => call(key, { name }, { signal }),
    [volumes.map(({ State }) => State).join()],
    isBusy ? BUSY_POLL_MS : POLL_MS,
  )
  const backups = usePolled(
    (signal) => call(key, { name, backups: true }, { signal }),
    [volumes.map(({ Backups }) => `${Backups.LastAt} ${Backups.Count}`).join()],
    0,
  )
  const hasProgress = value?.Volumes.some(({ Progress }) => Progress) === true
  useEffect(() => {
    setBusy(hasProgress)
    // The next poll is already set for the longer pause.
    if (hasProgress) reload()
  }, [hasProgress])
  return { timeline: value, error, backups, reload }
}

/** @param {{ entries: readonly TimelineEntry[] }} props */
function Reach({ entries }) {
  const reach = findReach(entries)
  if (reach === undefined) return html`<strong>There is no point to go back to.</strong>`
  return html`<strong>${plural(reach.count, 'point')}. ${reach.count === 1 ? 'It' : 'The oldest'} is from <${Ago} ms=${reach.oldestMs} />.</strong>`
}

/** @param {{ volume: TimelineVolume, isLinked: boolean }} props */
function VolumeLine({ volume, isLinked }) {
  const { Name, Text, StoredBytes, Progress: progress, RewindID, Error: error } = volume
  return html`
    <p class="muted">
      ${isLinked ? html`<a href=${href('volumes', Name, 'history')}>${Name}</a>` : Name} ${Text}.
      ${StoredBytes && ` Its checkpoints take ${formatBytes(StoredBytes)}.`}
      ${progress && !RewindID && html` <span class="tag" role="status">${progress}</span>`}
      ${error && !Text.includes(error) && html` <span class="error">Its last checkpoint has failed: ${error}</span>`}
    </p>`
}

/** @param {{ subject: Subject, returning: readonly TimelineVolume[], mayChange: boolean, opens: Opens }} props */
function Progress({ subject, returning, mayChange, opens }) {
  return html`
    <div class="box starting outcome" role="status">
      <div>
        <p><strong>${subject.name} is going back.</strong> This goes on if you leave the page.</p>
        ${returning.map(({ Name, Progress: progress }) => html`<p>${Name}: ${progress}</p>`)}
      </div>
      ${mayChange && html`<button ...${opens(GiveUpDialog, { volume: returning[0]?.Name })}>Give up</button>`}
    </div>`
}

/** `subject` is what went back, which may not be that of the page. @param {{ subject: Subject, outcome: RewindOutcomeJson, mayGoBack: boolean, opens: Opens }} props */
function Outcome({ subject, outcome, mayGoBack, opens }) {
  const { name } = subject
  const { Error: error, HasBegun, Undo, TargetAt, EndedAt, Uncovered = [] } = outcome
  const failure = HasBegun ? 'may have gone back only in part' : 'did not go back, and is as it was'
  const undo = {
    subject,
    point: Undo,
    target: describeTarget({ Kind: 'rewind' }, formatTime(EndedAt)),
  }
  return html`
    <div class="box ${error ? 'failed' : 'running'} outcome" role="status">
      ${
        error
          ? html`<p><strong>${name} ${failure}:</strong> ${error}</p>`
          : html`<p><strong>${name} has gone back to ${formatTime(TargetAt)}.</strong> That was <${Ago} ms=${Date.parse(EndedAt)} />.${Undo && ' The data that it replaced is saved.'}</p>`
      }
      ${Uncovered.map((place) => html`<p>This did not go back: ${place}.</p>`)}
      ${Undo && mayGoBack && (!error || HasBegun) && html`<button ...${opens(GoBackDialog, undo)}>Undo</button>`}
    </div>`
}

/** @param {Props & { entries: readonly TimelineEntry[], volumeCount: number, mayGoBack: boolean, opens: Opens }} props */
function Entries({ subject, labels, showRevision, entries, volumeCount, mayGoBack, opens }) {
  const [opened, setOpened] = useState(/** @type {ReadonlySet<string>} */ (new Set()))
  const isStack = subject.kind === 'stack'
  const mayCopy = isStack
    ? may('stack:update', labels) && mayCopyData(subject.name)
    : may('data:update', labels)
  /** @param {Row} row */
  const showDetails = ({ ID, entry, run }) => {
    if (run === undefined)
      return (
        (entry.Revision && showRevision?.(entry.Revision)) ||
        describeEntry(entry, volumeCount, formatShortTime)
      )
    const isOpen = opened.has(ID)
    const toggle = () =>
      setOpened(new Set(isOpen ? [...opened].filter((each) => each !== ID) : [...opened, ID]))
    return html`<button class="link" aria-expanded=${isOpen} onClick=${toggle}>${isOpen ? 'Hide' : 'Show'} ${describeRun(run)}</button> <span class="muted">since ${formatShortTime(run.at(-1)?.At ?? '')}</span>`
  }
  /** @param {Row} row */
  const showActions = ({ entry, run }) => {
    if (run !== undefined || entry.Point === undefined) return undefined
    const target = describeTarget(entry, formatTime(entry.At))
    const props = { point: entry.Point, asOf: entry.AsOf, target }
    const back = isEvent(entry) ? 'Go back to before it' : 'Go back'
    const copy = isStack ? 'Open as a preview' : 'Restore as a copy'
    return [
      mayGoBack &&
        html`<button key="back" class="link" aria-label=${`Go back to ${target}`} ...${opens(GoBackDialog, props)}>${back}</button>`,
      mayCopy &&
        html`<button key="copy" class="link" aria-label=${`${copy}: ${target}`} ...${opens(isStack ? PreviewDialog : CopyDialog, props)}>${copy}</button>`,
    ]
  }
  const list = table({
    label: 'Timeline',
    rows: foldEntries(entries, opened),
    columns: [
      {
        title: 'Event',
        width: 12,
        show: ({ entry, run }) =>
          run
            ? html`<span class="muted">Regular</span>`
            : html`<span class=${isEvent(entry) ? 'event' : entry.IsRegular ? 'muted' : ''}>${KINDS[entry.Kind]}</span>`,
      },
      { title: 'Time', width: 14, show: ({ entry }) => formatShortTime(entry.At) },
      { title: 'Age', width: 11, show: ({ entry }) => showAge(entry.At) },
      { title: 'Details', show: showDetails },
      { title: '', width: 29, show: showActions },
    ],
  })
  return html`<div class="points">${list}</div>`
}
