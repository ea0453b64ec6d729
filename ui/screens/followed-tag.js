/** Shows what a service follows, with the buttons that check, pause and resume the following. */
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { formatDuration } from '../model/format.js'
import { Ago } from '../widgets/basics.js'
import { Facts, Section } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { table } from '../widgets/table.js'

/** @import { TagRow } from '../../rules/api/overview.ts' */
/** @import { Service } from '../model/cluster-state.js' */

/** @typedef {(typeof ACTIONS)[keyof typeof ACTIONS]} Action */

const ACTIONS = /** @type {const} */ ({
  check: {
    label: 'Check now',
    path: 'check',
    words: ['run'],
    text: 'If the registry has a new image, it is deployed at once.',
  },
  pause: {
    label: 'Pause following',
    path: 'pause',
    words: ['pause'],
    text: 'No new image is deployed until you resume. An update that has begun goes on.',
  },
  resume: {
    label: 'Resume following',
    path: 'resume',
    words: ['resume'],
    text: 'New images are deployed again, with your rights.',
  },
  retry: {
    label: 'Retry failed images',
    path: 'resume',
    words: ['resume', '--retry'],
    text: 'The failed images are forgotten. The newest image is deployed with your rights, even if it has failed before.',
  },
})

/** @param {{ service: Service, tag: TagRow }} props */
export function FollowedTag({ service, tag }) {
  const { Source, IntervalMs, Owner, State, Message, IsChecking, Failed } = tag
  const isStopped = State === 'paused' || State === 'denied'
  const mayOwn = may('registry:read')
  const buttons =
    may('service:update', service.Labels) &&
    [
      !isStopped && ACTIONS.check,
      State !== 'paused' && ACTIONS.pause,
      mayOwn && isStopped && ACTIONS.resume,
      mayOwn && Failed.length > 0 && ACTIONS.retry,
    ].map(
      (action) =>
        action &&
        html`<${DialogButton} key=${action.label} label=${action.label} dialog=${FollowDialog} service=${service} action=${action} />`,
    )
  return html`
    <${Section} title="Following" tools=${buttons}>
      <${Facts} facts=${[
        ['Follows', html`<code>${Source}</code>`],
        ['State', html`<span role="status">${IsChecking ? 'checking' : State}</span>`],
        ['Reason', Message],
        ['Checked every', formatDuration(IntervalMs)],
        ['With the rights of', Owner],
      ]} />
      ${
        Failed.length > 0 &&
        table({
          label: 'Images that are not tried again',
          rows: Failed,
          columns: [
            {
              title: 'Failed image',
              width: 24,
              show: ({ ID }) =>
                html`<code title=${ID}>${ID.replace(/^.*:(.+)@sha\d+:(.{12}).*$/, '$1@$2')}</code>`,
            },
            { title: 'When', width: 11, show: ({ Time }) => html`<${Ago} ms=${Time} />` },
            { title: 'Reason', value: ({ Reason }) => Reason },
          ],
        })
      }
    <//>`
}

/** @param {{ service: Service, action: Action, onClose: () => void }} props */
function FollowDialog({ service: { ID, Name }, action, onClose }) {
  const { label, path, words, text } = action
  const input = { id: ID, ...(action === ACTIONS.retry && { retry: true }) }
  const run = () => call(`POST /services/:id/follow/${path}`, input)
  return html`
    <${ActionDialog} title=${`${label}: ${Name}`} verb=${label} words=${['service', 'follow', ...words, Name]} ...${{ run, onClose }}>
      <p>${text}</p>
    <//>`
}
