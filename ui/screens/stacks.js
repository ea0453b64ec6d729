/** The list of stacks. With `?new=1` in the URL, it shows the editor for a new stack. */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { compareText, STACK_LABEL } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { listStacks, toUndeployedStack } from '../model/stacks.js'
import { href, readQuery } from '../router.js'
import { Ago, Empty, Heading } from '../widgets/basics.js'
import { DialogButton } from '../widgets/dialog.js'
import { Field } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { table } from '../widgets/table.js'
import { StackEditor } from './stack-editor.js'
import { NewGitStackDialog } from './stack-git.js'
import { formatExpiry, usePreviews } from './stack-preview.js'
import { SetVariablesDialog } from './stack-variables.js'

/** @import { ClusterState } from '../model/cluster-state.js' */

const BRANCHES_POLL_MS = 10_000
const EXAMPLE = `services:
  web:
    image: nginx:alpine
    ports:
      - "8080:80"
    deploy:
      replicas: 2
`

/** @param {{ state: ClusterState }} props */
export function StacksScreen({ state }) {
  const isNew = may('stack:update') && readQuery('new') !== ''
  return isNew ? html`<${NewStack} state=${state} />` : html`<${StackList} state=${state} />`
}

/** @param {{ state: ClusterState }} props */
function StackList({ state }) {
  const mayDeploy = may('stack:update')
  const { value: branches = [] } = usePolled(
    (signal) => call('GET /branches', {}, { signal }),
    [],
    BRANCHES_POLL_MS,
  )
  const deployed = listStacks(state)
  const { previews } = usePreviews(deployed.length)
  const expires = {
    title: 'Expires',
    value: (/** @type {{ ID: string }} */ { ID }) => previews.get(ID)?.ExpiresAt ?? '',
    show: (/** @type {{ ID: string }} */ { ID }) => formatExpiry(previews.get(ID)),
  }
  const waiting = branches.filter(({ Stack }) => !deployed.some(({ ID }) => ID === Stack))
  const rows = [...deployed, ...waiting.map(toUndeployedStack)].sort((a, b) =>
    compareText(a.ID, b.ID),
  )
  return html`
    <${Heading} title="Stacks" summary=${plural(rows.length, 'stack')}>
      ${mayDeploy && may('service:update') && html`<${DialogButton} label="New stack from Git" dialog=${NewGitStackDialog} state=${state} />`}
      ${mayDeploy && html`<a class="button primary" href="#/stacks?new=1">New stack</a>`}
    <//>
    ${
      rows.length === 0
        ? html`<${Empty} title="No stacks" words=${['stack', 'deploy', '-c', 'compose.yaml', 'shop']}>A stack is a group of services from one Compose file.<//>`
        : table({
            label: 'Stacks',
            rows,
            hasFilter: true,
            columns: [
              {
                title: 'Name',
                value: ({ ID }) => ID,
                show: ({ ID }) => html`<a href=${href('stacks', ID)}>${ID}</a>`,
              },
              { title: 'State', status: ({ status }) => status },
              { title: 'Services', value: ({ services }) => services.length },
              {
                title: 'Tasks',
                value: ({ running }) => running,
                show: ({ running, desired }) =>
                  html`<span class="number">${running}/${desired}</span>`,
              },
              {
                title: 'Updated',
                value: ({ updatedMs }) => updatedMs,
                show: ({ updatedMs }) => updatedMs > 0 && html`<${Ago} ms=${updatedMs} />`,
              },
              ...([...previews.values()].some(Boolean) ? [expires] : []),
            ],
          })
    }`
}

/** @param {{ state: ClusterState }} props */
function NewStack({ state }) {
  const [name, setName] = useState('')
  const isFree = name !== '' && !listStacks(state).some(({ ID }) => ID === name)
  return html`
    <${Heading} title="New stack" above=${html`<a href="#/stacks">Stacks</a>`}>
      ${isFree && may('stack:update', { [STACK_LABEL]: name }) && html`<${DialogButton} label="Set variables" dialog=${SetVariablesDialog} stack=${name} />`}
    <//>
    <${StackEditor} name=${name} file=${EXAMPLE} revision=${0} isEditable>
      <${Field} label="Name" required value=${name} onValue=${setName} />
    <//>`
}
