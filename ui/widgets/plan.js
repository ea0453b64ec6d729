/** Shows what a stack deployment or a service update would change. */
import { call } from '../data/api.js'
import { html } from '../html.js'
import { plural } from '../model/format.js'
import { formatSetting } from '../model/settings.js'
import { Badge, ErrorBox, Loading } from './basics.js'
import { useLoaded } from './loading.js'

/** @typedef {import('../../rules/api/stacks.ts').ChangeJson} Change */

/** @typedef {import('../../rules/api/stacks.ts').PlanJson} Planned */

const TONES = { create: 'running', update: 'starting', remove: 'failed', none: 'stopped' }
const NODES_SHOWN = 12
/** The debounce delay: the preview is requested once the user stops typing for this long. */
const TYPING_MS = 250

/** Waits until the user may have stopped typing. */
export function afterTyping() {
  return new Promise((resolve) => setTimeout(resolve, TYPING_MS))
}

/**
 * Previews what a change to a service would do. `words` holds the arguments of the equivalent
 * `tsswarm` command. The preview is requested again whenever they change.
 * @param {{ words: string[], request: () => Promise<import('../../rules/api/operations.ts').Input<'POST /services/plan'>['body']> }} props
 */
export function ServicePlan({ words, request }) {
  /** @param {AbortSignal} signal */
  const load = async (signal) => {
    const [body] = await Promise.all([request(), afterTyping()])
    return call('POST /services/plan', { body }, { signal })
  }
  return html`<${Preview} load=${load} inputs=${[JSON.stringify(words)]} />`
}

/** @param {{ load: (signal: AbortSignal) => Promise<Planned>, inputs: unknown[] }} props */
export function Preview({ load, inputs }) {
  const { value, error } = useLoaded(load, inputs)
  return html`
    <div class="preview">
      <${ErrorBox} error=${error} />
      ${value ? html`<${Plan} ...${value} />` : !error && html`<${Loading} />`}
    </div>`
}

/** @param {Planned} plan */
export function Plan({ Changes, Warnings = [], Notes = [] }) {
  const real = Changes.filter(({ Action }) => Action !== 'none')
  return html`
    ${Warnings.map((warning) => html`<p class="box waiting">${warning}</p>`)}
    <ul class="plan" aria-label="Plan">
      ${real.map((change) => html`<${PlannedChange} ...${change} />`)}
      ${real.length === 0 && html`<li class="muted">Nothing would change.</li>`}
    </ul>
    ${Notes.map((note) => html`<p class="muted">${note}</p>`)}`
}

/** @param {Change} change */
function PlannedChange({
  Kind,
  Name,
  Action,
  Fields = [],
  Restarts = 0,
  Placement = [],
  Waiting = [],
}) {
  const places = Placement.slice(0, NODES_SHOWN).map(({ Node, Tasks }) => `${Tasks} on ${Node}`)
  if (Placement.length > NODES_SHOWN)
    places.push(`more on ${plural(Placement.length - NODES_SHOWN, 'other node')}`)
  return html`
    <li>
      <div class="row"><${Badge} tone=${TONES[Action]} word=${Action} /><span>${Kind} <strong>${Name}</strong></span></div>
      ${Fields.map(
        ({ Path, Before, After }) => html`
          <p class="difference">
            <code class="muted">${Path.replace(/^TaskTemplate\.(?:ContainerSpec\.)?/, '')}</code>
            ${Before !== undefined && html`<del class="failed">− ${formatSetting(Path, Before)}</del>`}
            ${After !== undefined && html`<ins class="running">+ ${formatSetting(Path, After)}</ins>`}
          </p>`,
      )}
      ${Restarts > 0 && html`<p>${plural(Restarts, 'task')} would ${Action === 'remove' ? 'stop' : 'restart'}.</p>`}
      ${places.length > 0 && html`<p>Tasks would start: ${places.join(', ')}.</p>`}
      ${Waiting.map(({ Reason, Tasks }) => html`<p class="box waiting">${plural(Tasks, 'task')} would wait: ${Reason}</p>`)}
    </li>`
}
