/**
 * The History tab of a service or a stack. It lists the revisions, and rolls back to any of them. A
 * stack with volumes shows its revisions among the points of `points.js`.
 */
import { useRef } from 'preact/hooks'
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { isJob } from '../model/cluster-state.js'
import { href } from '../router.js'
import { Ago, Badge, Empty, ErrorBox, Loading } from '../widgets/basics.js'
import { ActionDialog, rowButton } from '../widgets/dialog.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { Preview } from '../widgets/plan.js'
import { table } from '../widgets/table.js'
import { Points } from './points.js'
import { RollbackDialog } from './service-actions.js'

/** @import { ClusterState, Service, Volume } from '../model/cluster-state.js' */
/** @import { StackChanges } from '../../rules/api/stacks.ts' */
/** @typedef {import('../../rules/api/stacks.ts').RevisionJson} Revision */

/** @type {Record<string, string>} */
const TONES = { succeeded: 'running', failed: 'failed', unfinished: 'starting' }

/** @param {{ service: Service }} props */
export function ServiceHistoryTab({ service }) {
  const revisions = useRevisions('service', service.ID, service.Updated)
  // The rollback of a job without a schedule would run it again.
  const wouldRun = isJob(service) && !service.Schedule
  const mayRollBack = may('service:update', service.Labels) && !wouldRun
  /** @param {Revision} row */
  const actions = ({ Revision: revision, Restorable }) =>
    mayRollBack &&
    Restorable &&
    rowButton('Roll back', `to revision ${revision}`, RollbackDialog, { service, revision })
  return html`<${History} ...${revisions} actions=${actions} />`
}

/** @param {{ state: ClusterState, name: string, labels: Readonly<Record<string, string>>, volumes: readonly Volume[], updatedMs: number, isEditable: boolean }} props */
export function StackHistoryTab({ state, name, labels, volumes, updatedMs, isEditable }) {
  const revisions = useRevisions('stack', name, updatedMs)
  const hasPoints = volumes.length > 0
  /** @param {Revision} row */
  const actions = ({ Revision: revision, Restorable, Files = 0 }) =>
    isEditable && [
      Files > 0 &&
        html`<a aria-label=${`File of revision ${revision}`} href=${`${href('stacks', name, 'file')}?revision=${revision}`}>File</a>`,
      Restorable &&
        rowButton('Roll back', `to revision ${revision}`, StackRollbackDialog, {
          stack: name,
          revision,
          ...(hasPoints && {
            label: 'Roll back to it without data',
            name: `Roll back to revision ${revision} without data`,
          }),
        }),
    ]
  const fallback = html`<${History} ...${revisions} actions=${actions} />`
  if (!hasPoints) return fallback
  /** @param {number} number */
  const showRevision = (number) => {
    const row = revisions.value?.find(({ Revision }) => Revision === number)
    return (
      row &&
      html`
        <div class="revision">
          <div class="row"><span>${showNumber(row, revisions.value)}${row.Author && `by ${row.Author}`}</span>${showResult(row)}</div>
          <div class="muted">${showChanges(row)}</div>
          <div class="row">${actions(row)}</div>
        </div>`
    )
  }
  return html`<${Points} subject=${{ kind: 'stack', name }} ...${{ state, labels, volumes, showRevision, fallback }} />`
}

/** @param {'service' | 'stack'} kind @param {string} name @param {number} updatedMs */
function useRevisions(kind, name, updatedMs) {
  // The result of a revision changes with its tasks, which do not count as an update.
  return usePolled(
    (signal) =>
      kind === 'stack'
        ? call('GET /stacks/:name/history', { name }, { signal })
        : call('GET /services/:id/history', { id: name }, { signal }),
    [kind, name, updatedMs],
  )
}

/** @param {{ value: readonly Revision[] | undefined, error: string, actions: (row: Revision) => unknown }} props */
function History({ value, error, actions }) {
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  if (value.length === 0)
    return html`<${Empty} title="No revisions">Docker's client stores none. Each service has its own history.<//>`
  return html`
    <${ErrorBox} error=${error} />
    ${table({
      label: 'Revisions',
      rows: value.map((each) => ({ ...each, ID: String(each.Revision) })),
      columns: [
        {
          title: 'Revision',
          width: 20,
          value: (row) => row.Revision,
          show: (row) => showNumber(row, value),
        },
        {
          title: 'Result',
          width: 12,
          value: (row) => row.Result,
          show: showResult,
        },
        {
          title: 'Created',
          width: 12,
          show: ({ CreatedAt }) => CreatedAt && html`<${Ago} ms=${Date.parse(CreatedAt)} />`,
        },
        { title: 'Author', width: 12, value: (row) => row.Author },
        { title: 'Changes', show: showChanges },
        { title: '', width: 13, show: actions },
      ],
    })}`
}

/** @param {Revision} revision @param {readonly Revision[]} [all] */
function showNumber({ Revision, RollbackTarget }, all) {
  const note = RollbackTarget ? 'rollback target' : Revision === all?.[0]?.Revision && 'newest'
  return html`Revision ${Revision} ${note && html`<span class="tag">${note}</span>`}`
}

/** @param {Revision} revision */
function showResult({ Result }) {
  return html`<${Badge} tone=${TONES[Result] ?? 'stopped'} word=${Result} />`
}

/** @param {Revision} revision */
function showChanges(revision) {
  return [...describeVerification(revision), ...revision.Changes].map(
    (change) => html`<div class="change">${change}</div>`,
  )
}

/** @param {Revision} revision */
function describeVerification({ Verification }) {
  if (Verification === undefined || Verification.Reason === '') return []
  const { State, Reason, Obstacle, Notes, RestoredRevision, Change, Rollback } = Verification
  if (State !== 'failed') return [`Not verified yet: ${Reason}`]
  const end = RestoredRevision
    ? [describeRollback(RestoredRevision, Rollback)]
    : Obstacle === '' || Change
      ? []
      : [`The managers did not roll back, because ${Obstacle}.`]
  return [`${Change ? `The ${Change} has failed` : 'Failed'}: ${Reason}`, ...end, ...Notes]
}

/** @param {number} revision @param {NonNullable<Revision['Verification']>['Rollback']} verdict */
function describeRollback(revision, verdict) {
  if (verdict?.State === 'failed')
    return `The rollback to revision ${revision} has failed too: ${verdict.Reason}`
  const isOpen = verdict?.State === 'open' || verdict?.State === 'held'
  return `The managers ${isOpen ? 'are rolling' : 'rolled'} back to revision ${revision}.`
}

/** @param {{ stack: string, revision: number, onClose: () => void }} props */
function StackRollbackDialog({ stack, revision, onClose }) {
  const planning = useRef(/** @type {Promise<StackChanges> | undefined} */ (undefined))
  const plan = () => {
    planning.current ??= call('POST /stacks/:name/rollback/plan', { name: stack, revision })
    return planning.current
  }
  const run = async () => {
    // The manager refuses the rollback if somebody has deployed since the plan was made.
    const input = { name: stack, revision, expected: (await plan()).Revision }
    const { Warnings = [] } = await call('POST /stacks/:name/rollback', input)
    notify('running', `Rolling ${stack} back to revision ${revision}.`)
    for (const warning of Warnings) notify('waiting', warning)
  }
  return html`
    <${ActionDialog} title=${`Roll ${stack} back to revision ${revision}`} verb="Roll back" words=${['stack', 'rollback', '--revision', String(revision), stack]} ...${{ run, onClose }}>
      <p>The services get the settings, secrets and configs of that revision. Jobs do not run again, and the data in volumes stays as it is.</p>
      <${Preview} load=${plan} inputs=${[]} />
    <//>`
}
