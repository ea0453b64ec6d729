/** The History tab of a service or a stack. It lists the revisions, and rolls back to any of them. */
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
import { RollbackDialog } from './service-actions.js'

/** @import { Service } from '../model/cluster-state.js' */
/** @import { StackChanges } from '../../rules/api/stacks.ts' */
/** @typedef {import('../../rules/api/stacks.ts').RevisionJson} Revision */

/** @type {Record<string, string>} */
const TONES = { succeeded: 'running', failed: 'failed', unfinished: 'starting' }

/** @param {{ service: Service }} props */
export function ServiceHistoryTab({ service }) {
  // The rollback of a job without a schedule would run it again.
  const wouldRun = isJob(service) && !service.Schedule
  const mayRollBack = may('service:update', service.Labels) && !wouldRun
  /** @param {Revision} row */
  const actions = ({ Revision: revision, Restorable }) =>
    mayRollBack &&
    Restorable &&
    rowButton('Roll back', `to revision ${revision}`, RollbackDialog, { service, revision })
  return html`<${History} kind="service" name=${service.ID} updatedMs=${service.Updated} actions=${actions} />`
}

/** @param {{ name: string, updatedMs: number, isEditable: boolean }} props */
export function StackHistoryTab({ name, updatedMs, isEditable }) {
  /** @param {Revision} row */
  const actions = ({ Revision: revision, Restorable, Files = 0 }) =>
    isEditable && [
      Files > 0 &&
        html`<a aria-label=${`File of revision ${revision}`} href=${`${href('stacks', name, 'file')}?revision=${revision}`}>File</a>`,
      Restorable &&
        rowButton('Roll back', `to revision ${revision}`, StackRollbackDialog, {
          stack: name,
          revision,
        }),
    ]
  return html`<${History} kind="stack" name=${name} ...${{ updatedMs, actions }} />`
}

/** @param {{ kind: 'service' | 'stack', name: string, updatedMs: number, actions: (row: Revision) => unknown }} props */
function History({ kind, name, updatedMs, actions }) {
  // The result of a revision changes with its tasks, which do not count as an update.
  const { value, error } = usePolled(
    (signal) =>
      kind === 'stack'
        ? call('GET /stacks/:name/history', { name }, { signal })
        : call('GET /services/:id/history', { id: name }, { signal }),
    [kind, name, updatedMs],
  )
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
          show: ({ Revision, RollbackTarget }) => {
            const note = RollbackTarget
              ? 'rollback target'
              : Revision === value[0]?.Revision && 'newest'
            return html`Revision ${Revision} ${note && html`<span class="tag">${note}</span>`}`
          },
        },
        {
          title: 'Result',
          width: 12,
          value: (row) => row.Result,
          show: ({ Result }) =>
            html`<${Badge} tone=${TONES[Result] ?? 'stopped'} word=${Result} />`,
        },
        {
          title: 'Created',
          width: 12,
          show: ({ CreatedAt }) => CreatedAt && html`<${Ago} ms=${Date.parse(CreatedAt)} />`,
        },
        { title: 'Author', width: 12, value: (row) => row.Author },
        {
          title: 'Changes',
          show: (row) =>
            [...describeVerification(row), ...row.Changes].map(
              (change) => html`<div class="change">${change}</div>`,
            ),
        },
        { title: '', width: 13, show: actions },
      ],
    })}`
}

/** @param {Revision} revision */
function describeVerification({ Verification }) {
  if (Verification === undefined || Verification.Reason === '') return []
  const { State, Reason, Obstacle, Notes, RestoredRevision } = Verification
  if (State !== 'failed') return [`Not verified yet: ${Reason}`]
  const end = RestoredRevision
    ? [`The managers rolled back to revision ${RestoredRevision}.`]
    : Obstacle === ''
      ? []
      : [`The managers did not roll back, because ${Obstacle}.`]
  return [`Failed: ${Reason}`, ...end, ...Notes]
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
