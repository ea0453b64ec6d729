/**
 * Shows why a service's tasks failed, along with their last output. Identical errors are shown
 * once.
 */
import { may } from '../data/caller.js'
import { readLastLines } from '../data/logs.js'
import { html } from '../html.js'
import { nameOfNode, nameOfTask } from '../model/cluster-state.js'
import { Ago } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { useLoaded } from '../widgets/loading.js'

/** @import { TabProps } from './service.js' */

const ERRORS_SHOWN = 3
const LINES_SHOWN = 5

/** @param {TabProps} props */
export function RecentErrors({ state, service, tasks }) {
  const failed = tasks
    .filter(({ State }) => State === 'failed' || State === 'rejected')
    .sort((a, b) => b.Since - a.Since)
  const groups = [...Map.groupBy(failed, ({ Err, State }) => Err ?? State)]
  if (groups.length === 0) return undefined
  return html`
    <${Section} title="Recent errors">
      <ul class="card problems">
        ${groups.slice(0, ERRORS_SHOWN).map(
          ([text, [last, ...others]]) =>
            last &&
            html`
              <li key=${text}>
                <div class="problem-text">
                  <span class="error">${text}</span>
                  <p>${nameOfTask(state, last)} on ${nameOfNode(state, last.Node)}${others.length > 0 && `, and ${others.length} more`}</p>
                  ${last.State === 'failed' && may('service:logs', service.Labels) && html`<${LastOutput} task=${last.ID} />`}
                </div>
                <${Ago} ms=${last.Since} />
              </li>`,
        )}
      </ul>
    <//>`
}

/** @param {{ task: string }} props */
function LastOutput({ task }) {
  const { value: lines = [] } = useLoaded(
    (signal) => readLastLines(task, LINES_SHOWN, signal),
    [task],
  )
  if (lines.length === 0) return undefined
  return html`<pre aria-label="Last output">${lines.map(({ plain }) => plain).join('\n')}</pre>`
}
