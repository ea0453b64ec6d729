/** The list of stacks. With `?new=1` in the URL, it shows the editor for a new stack. */
import { useState } from 'preact/hooks'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { plural } from '../model/format.js'
import { listStacks } from '../model/stacks.js'
import { href, readQuery } from '../router.js'
import { Ago, Badge, Empty, Heading } from '../widgets/basics.js'
import { Field } from '../widgets/fields.js'
import { table } from '../widgets/table.js'
import { StackEditor } from './stack-editor.js'

/** @import { ClusterState } from '../model/cluster-state.js' */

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
  const mayDeploy = may('stack:update')
  if (mayDeploy && readQuery('new') !== '') return html`<${NewStack} />`
  const rows = listStacks(state)
  return html`
    <${Heading} title="Stacks" summary=${plural(rows.length, 'stack')}>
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
              {
                title: 'State',
                value: ({ status }) => status.word,
                show: ({ status }) => html`<${Badge} ...${status} />`,
              },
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
                show: ({ updatedMs }) => html`<${Ago} ms=${updatedMs} />`,
              },
            ],
          })
    }`
}

function NewStack() {
  const [name, setName] = useState('')
  return html`
    <${Heading} title="New stack" above=${html`<a href="#/stacks">Stacks</a>`} />
    <${StackEditor} name=${name} file=${EXAMPLE} revision=${0} isEditable>
      <${Field} label="Name" required value=${name} onValue=${setName} />
    <//>`
}
