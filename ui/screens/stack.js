/**
 * The detail screen for a stack: its services with their protection, its Compose file, its history,
 * and its variables and routes. A stack that follows a branch has this screen before its first deployment.
 */

import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { STACK_LABEL, sortByName } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { findBranchFault, listStacks, toUndeployedStack } from '../model/stacks.js'
import { href } from '../router.js'
import { Ago, Empty, Heading, Loading } from '../widgets/basics.js'
import { Tabs } from '../widgets/details.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { lazy, usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { StackHistoryTab } from './history.js'
import { Protection } from './protection.js'
import { serviceTable } from './services.js'
import { StackBranch } from './stack-branch.js'
import { FileTab } from './stack-file.js'
import { PreviewBox } from './stack-preview.js'
import { RoutesTab } from './stack-routes.js'
import { VariablesTab } from './stack-variables.js'
import { VolumeSection } from './volume-table.js'

/** @import { ClusterState } from '../model/cluster-state.js' */

const BRANCH_POLL_MS = 2_000
const LogSearch = lazy(async () => (await import('./logs.js')).LogSearch)

/** @param {{ state: ClusterState, name: string, tab: string }} props */
export function StackScreen({ state, name, tab }) {
  const { value, error, reload } = usePolled(
    (signal) => call('GET /branches', { stack: name }, { signal }),
    [name],
    BRANCH_POLL_MS,
  )
  const [branch] = value ?? []
  const stack =
    listStacks(state).find(({ ID }) => ID === name) ?? (branch && toUndeployedStack(branch))
  if (stack === undefined && value === undefined && error === '') return html`<${Loading} />`
  if (stack === undefined) return html`<${MissingStack} ...${{ state, name, tab }} />`
  const { services, status, running, desired, updatedMs } = stack
  const isDeployed = services.length > 0
  const labels = services[0]?.Labels ?? { [STACK_LABEL]: name }
  const summary = isDeployed
    ? html`${plural(services.length, 'service')}, ${running} of ${desired} tasks running, updated <${Ago} ms=${updatedMs} />`
    : 'Its services appear with its first deployment from Git.'
  const isEditable = may('stack:update', labels)
  const fault = branch && findBranchFault(branch)
  const ids = new Set(services.map(({ ID }) => ID))
  const volumes = sortByName(state.volumes).filter(({ Users }) =>
    Users.some(({ ServiceID }) => ids.has(ServiceID)),
  )
  // A deployment can leave a volume behind, and going back then needs it.
  const ownVolumes = sortByName(state.volumes).filter(
    (each) => each.Home && (each.Labels[STACK_LABEL] === name || volumes.includes(each)),
  )
  const overview = html`
    ${isDeployed && serviceTable(state, services)}
    ${branch && html`<${StackBranch} ...${{ state, branch, reload }} />`}
    ${isDeployed && may('service:read') && html`<${Protection} state=${state} stack=${name} />`}
    <${VolumeSection} ...${{ state, volumes }} />`
  const tabs = [
    ['', 'Services'],
    isDeployed && may('service:logs', labels) && ['logs', 'Logs'],
    isDeployed && ['file', 'File'],
    ['variables', 'Variables'],
    ['routes', 'Routes'],
    isDeployed && ['history', 'History'],
  ]
  return html`
    <${Heading} title=${name} above=${html`<a href="#/stacks">Stacks</a>`} ...${{ status, summary }}>
      ${may('stack:delete', labels) && html`<${DialogButton} label="Remove" look="risky" dialog=${RemoveDialog} stack=${name} count=${services.length} />`}
    <//>
    ${fault && html`<p class="box failed" role="status"><strong>The deployment from Git has failed:</strong> ${fault}</p>`}
    <${PreviewBox} stack=${name} updatedMs=${updatedMs} />
    <${Tabs} path=${['stacks', name]} current=${tab} tabs=${tabs} />
    ${tab === '' && overview}
    ${tab === 'logs' && html`<${LogSearch} kind="stack" ...${{ state, name }} />`}
    ${tab === 'file' && html`<${FileTab} ...${{ name, isEditable }} />`}
    ${tab === 'variables' && html`<${VariablesTab} stack=${name} ...${{ updatedMs, branch }} />`}
    ${tab === 'routes' && html`<${RoutesTab} stack=${name} ...${{ state, services, updatedMs, isEditable }} />`}
    ${tab === 'history' && html`<${StackHistoryTab} key=${name} ...${{ state, name, labels, updatedMs, isEditable }} volumes=${ownVolumes} />`}`
}

/** The variables of a stack stay after its removal, and can be stored before its first deployment. @param {{ state: ClusterState, name: string, tab: string }} props */
function MissingStack({ state, name, tab }) {
  if (tab !== 'variables' && tab !== 'logs')
    return html`<${Empty} title=${`There is no stack ${name}`}>It was removed, or you may not see it. It may still have <a href=${href('stacks', name, 'variables')}>stored variables</a> and <a href=${href('stacks', name, 'logs')}>logs</a>.<//>`
  return html`
    <${Heading} title=${name} above=${html`<a href="#/stacks">Stacks</a>`} summary="This stack is not deployed." />
    ${tab === 'logs' ? html`<${LogSearch} kind="stack" ...${{ state, name }} />` : html`<${VariablesTab} stack=${name} updatedMs=${0} />`}`
}

/** @param {{ stack: string, count: number, onClose: () => void }} props */
function RemoveDialog({ stack, count, onClose }) {
  const run = async () => {
    const screen = location.hash
    // Show errors as a notice too, because the dialog may already be closed. The dialog closes as
    // soon as the stack disappears from the screen, but removing the stack's networks can fail
    // after that.
    const { Warnings = [] } = await call('DELETE /stacks/:name', { name: stack }).catch((error) => {
      notify('failed', `Cannot remove ${stack}: ${error.message}`)
      throw error
    })
    notify('running', `Removed ${stack}.`)
    // The dialog has announced what the other warnings say.
    for (const warning of Warnings) if (warning.startsWith('tasks may')) notify('waiting', warning)
    if (location.hash === screen) location.hash = href('stacks')
  }
  return html`
    <${ActionDialog} title=${`Remove ${stack}`} verb="Remove" isDestructive words=${['stack', 'rm', stack]} ...${{ run, onClose }}>
      <p>This removes ${plural(count, 'service')}, and the networks, secrets and configs of the stack. It forgets its routes, and follows no branch any more. Volumes and stored variables stay, those of a preview only until it expires.</p>
    <//>`
}
