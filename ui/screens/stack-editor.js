/**
 * Edits the Compose file of a stack. The user must preview the resulting changes before the file
 * can be deployed.
 */
import { useRef, useState } from 'preact/hooks'
import { ApiError, call, messageOf } from '../data/api.js'
import { html } from '../html.js'
import { hideVariables } from '../model/settings.js'
import { href } from '../router.js'
import { Command, ErrorBox } from '../widgets/basics.js'
import { Checkbox } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'
import { Plan } from '../widgets/plan.js'

/** @typedef {import('../../rules/api/operations.ts').Reply<'POST /stacks/:name/file/plan'>} Reply */
/** @typedef {{ input?: string, plan?: Reply, error?: string, errorLine?: number | undefined, busy?: string }} Progress */

/** @param {{ name: string, file: string, revision: number, isEditable: boolean, isGenerated?: boolean, children: unknown }} props */
export function StackEditor({ name, file, revision, isEditable, isGenerated, children }) {
  const [text, setText] = useState(file)
  const [showsValues, setShowsValues] = useState(false)
  // Variables often contain passwords. They can be hidden only in the layout of a generated file
  // that the user has not edited.
  const hidden = isGenerated && text === file ? hideVariables(file) : text
  const shown = showsValues ? text : hidden
  const [isPruning, setPruning] = useState(false)
  const [progress, setProgress] = useState(/** @type {Progress} */ ({}))
  const [confirmed, setConfirmed] = useState('')
  const body = { File: text, Expect: revision, Prune: isPruning }
  const input = JSON.stringify([name, body])
  const plan = progress.input === input ? progress.plan : undefined
  const left = [...new Set(plan?.Swaps?.map(({ Volume }) => Volume))]
  const LeaveVolumes = confirmed === input ? left : []
  /** @param {'plan' | 'deploy'} step */
  const run = async (step) => {
    if (progress.busy) return
    setProgress({ ...progress, busy: step })
    try {
      const reply = await call(`POST /stacks/:name/file/${step}`, {
        name,
        body: step === 'plan' ? body : { ...body, LeaveVolumes },
      })
      setProgress({ input, plan: reply })
      if (step === 'plan') return
      notify(
        'running',
        `Deploying revision ${reply.Revision} of ${name}. Its history shows the result.`,
      )
      // A plan cannot know everything, such as a registry that did not answer a login.
      const seen = listWarnings(plan)
      for (const warning of listWarnings(reply))
        if (!seen.includes(warning)) notify('waiting', warning)
      location.hash = href('stacks', name)
    } catch (error) {
      setProgress({
        error: messageOf(error),
        errorLine: error instanceof ApiError ? error.line : undefined,
      })
    }
  }
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault()
    void run('plan')
  }
  const words = [
    'stack',
    'deploy',
    '-c',
    'compose.yaml',
    ...(isPruning ? ['--prune'] : []),
    ...LeaveVolumes.flatMap((volume) => ['--accept-loss', volume]),
    name || 'NAME',
  ]
  return html`
    <form class=${isEditable ? 'halves' : ''} onSubmit=${submit}>
      <div class="section">
        ${children}
        ${hidden !== text && html`<${Checkbox} label=${`Show the values of variables${isEditable ? ', and edit the file' : ''}`} isOn=${showsValues} onValue=${setShowsValues} />`}
        <${CodeArea} text=${shown} isEditable=${isEditable && shown === text} errorLine=${progress.errorLine} onValue=${setText} />
      </div>
      ${
        isEditable &&
        html`
          <div class="card padded section">
            <h2>Plan</h2>
            <${Checkbox} label="Remove services that are no longer in the file" isOn=${isPruning} onValue=${setPruning} />
            <${ErrorBox} error=${progress.error} />
            ${plan ? html`<${PlanReply} ...${plan} />` : html`<p class="muted">See what your file would change before you deploy it.</p>`}
            ${left.length > 0 && html`<${Checkbox} label=${`Start without the data in ${left.join(', ')}`} isOn=${confirmed === input} onValue=${(/** @type {boolean} */ isOn) => setConfirmed(isOn ? input : '')} />`}
            <div class="row">
              <button class=${plan ? '' : 'primary'}>${progress.busy === 'plan' ? 'Planning…' : 'Show plan'}</button>
              ${plan && html`<button type="button" class="primary" disabled=${LeaveVolumes.length < left.length} onClick=${() => run('deploy')}>${progress.busy === 'deploy' ? 'Deploying…' : 'Deploy'}</button>`}
            </div>
            <${Command} words=${words} />
          </div>`
      }
    </form>`
}

/** @param {Reply | undefined} reply */
function listWarnings(reply) {
  return [...(reply?.Notices ?? []), ...(reply?.Warnings ?? [])]
}

/** @param {Reply} reply */
function PlanReply({ ChangedSince = [], Notices, ...plan }) {
  return html`
    ${ChangedSince.length > 0 && html`<p class="box waiting">Changed since the last deployment: ${ChangedSince.join(', ')}</p>`}
    ${Notices.map((notice) => html`<p class="box waiting">${notice}</p>`)}
    <${Plan} ...${plan} />`
}

/** @param {{ text: string, errorLine: number, isEditable: boolean, onValue: (text: string) => void }} props */
function CodeArea({ text, errorLine, isEditable, onValue }) {
  const numbers = useRef(/** @type {HTMLElement | null} */ (null))
  /** @param {{ currentTarget: HTMLTextAreaElement }} event */
  const onScroll = ({ currentTarget }) => numbers.current?.scrollTo(0, currentTarget.scrollTop)
  /** @param {{ currentTarget: HTMLTextAreaElement }} event */
  const onInput = ({ currentTarget }) => onValue(currentTarget.value)
  return html`
    <div class="card editor">
      <div class="line-numbers" ref=${numbers} aria-hidden="true">
        ${text.split('\n').map((_, at) => html`<div class=${at + 1 === errorLine ? 'failed' : undefined}>${at + 1}</div>`)}
      </div>
      <textarea aria-label="Compose file" wrap="off" spellcheck=${false} autocapitalize="off" readonly=${!isEditable} value=${text} ...${{ onInput, onScroll }} />
    </div>`
}
