/** The detail screen for a stack: its services, its Compose file and its history. */

import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { STACK_LABEL } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { listStacks } from '../model/stacks.js'
import { href } from '../router.js'
import { Ago, Empty, Heading } from '../widgets/basics.js'
import { Tabs } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { notify } from '../widgets/notices.js'
import { StackHistoryTab } from './history.js'
import { serviceTable } from './services.js'
import { StackBranch } from './stack-branch.js'
import { FileTab } from './stack-file.js'

/** @import { ClusterState } from '../model/cluster-state.js' */

/** @param {{ state: ClusterState, name: string, tab: string }} props */
export function StackScreen({ state, name, tab }) {
  const stack = listStacks(state).find(({ ID }) => ID === name)
  if (stack === undefined)
    return html`<${Empty} title=${`There is no stack ${name}`}>It was removed, or you may not see it.<//><${StackBranch} stack=${name} />`
  const { services, status, running, desired, updatedMs } = stack
  const labels = services[0]?.Labels ?? { [STACK_LABEL]: name }
  const summary = html`${plural(services.length, 'service')}, ${running} of ${desired} tasks running, updated <${Ago} ms=${updatedMs} />`
  const isEditable = may('stack:update', labels)
  const list =
    tab === 'history'
      ? html`<${StackHistoryTab} ...${{ name, updatedMs, isEditable }} />`
      : serviceTable(state, services)
  return html`
    <${Heading} title=${name} above=${html`<a href="#/stacks">Stacks</a>`} ...${{ status, summary }}>
      ${may('stack:delete', labels) && html`<${DialogButton} label="Remove" look="risky" dialog=${RemoveDialog} stack=${name} count=${services.length} />`}
    <//>
    <${Tabs} path=${['stacks', name]} current=${tab} tabs=${[['', 'Services'], ['file', 'File'], ['history', 'History']]} />
    ${tab === 'file' ? html`<${FileTab} ...${{ name, isEditable }} />` : list}
    ${tab === '' && html`<${StackBranch} stack=${name} />`}`
}

/** @param {{ stack: string, count: number, onClose: () => void }} props */
function RemoveDialog({ stack, count, onClose }) {
  const run = async () => {
    const screen = location.hash
    // Show errors as a notice too, because the dialog may already be closed. The dialog closes as
    // soon as the stack disappears from the screen, but removing the stack's networks can fail
    // after that.
    await call('DELETE /stacks/:name', { name: stack }).catch((error) => {
      notify('failed', `Cannot remove ${stack}: ${error.message}`)
      throw error
    })
    notify('running', `Removed ${stack}.`)
    if (location.hash === screen) location.hash = href('stacks')
  }
  return html`
    <${ActionDialog} title=${`Remove ${stack}`} verb="Remove" isDestructive words=${['stack', 'rm', stack]} ...${{ run, onClose }}>
      <p>This removes ${plural(count, 'service')}, and the networks, secrets and configs of the stack. Volumes stay.</p>
    <//>`
}
