/** Lists secrets, configs, networks and volumes with the services that use them. */
import { useState } from 'preact/hooks'
import { ask, send } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { sortByName } from '../model/cluster-state.js'
import { encodeBase64 } from '../model/format.js'
import { Empty, ErrorBox, Heading, Loading } from '../widgets/basics.js'
import { Tabs } from '../widgets/details.js'
import { ActionDialog, DialogButton, NoteDialog } from '../widgets/dialog.js'
import { Field } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'
import { removeButton, usersColumn } from './resource-columns.js'
import { Volumes } from './volumes.js'

/** @import { ClusterState, File } from '../model/cluster-state.js' */
/** @typedef {'secret' | 'config'} FileKind */

const KINDS = [
  { kind: 'secret', title: 'Secrets', list: Files },
  { kind: 'config', title: 'Configs', list: Files },
  { kind: 'network', title: 'Networks', list: Networks },
  { kind: 'volume', title: 'Volumes', list: Volumes },
]

/** @param {{ state: ClusterState, name: string }} props */
export function ResourcesScreen({ state, name }) {
  const readable = KINDS.filter(({ kind }) => may(`${kind}:read`))
  const current = readable.find(({ kind }) => `${kind}s` === name) ?? readable[0]
  if (current === undefined) return html`<${Empty} title="Your role may not read any resources" />`
  const { kind, title, list } = current
  return html`
    <${Heading} title=${title}>
      ${list === Files && may(`${kind}:create`, {}) && html`<${DialogButton} label=${`New ${kind}`} look="primary" dialog=${CreateDialog} kind=${kind} />`}
    <//>
    <${Tabs} path=${['resources']} current=${`${kind}s`} tabs=${readable.map((each) => [`${each.kind}s`, each.title])} />
    <${list} state=${state} kind=${kind} />`
}

/** @param {{ state: ClusterState, kind: FileKind }} props */
function Files({ state, kind }) {
  const label = kind === 'secret' ? 'Secrets' : 'Configs'
  const rows = sortByName(state[`${kind}s`])
  if (rows.length === 0)
    return html`<${Empty} title=${`No ${kind}s`} words=${[kind, 'create', 'NAME', 'FILE']}>Containers get ${kind}s as files in memory.<//>`
  const users = usersColumn(
    state,
    (service) => service[label],
    (/** @type {File} */ file) => file.Name,
  )
  return table({
    label,
    rows,
    hasFilter: true,
    columns: [
      {
        title: 'Name',
        value: ({ Name }) => Name,
        show: (file) =>
          kind === 'config'
            ? html`<${DialogButton} label=${file.Name} look="link" dialog=${ConfigDialog} config=${file} />`
            : file.Name,
      },
      users,
      { title: 'Version', width: 10, value: ({ Version }) => Version },
      { title: 'Updated', width: 12, timeMs: ({ Updated }) => Updated },
      {
        title: '',
        width: 10,
        show: (file) => users.value(file) === '' && removeButton(kind, file),
      },
    ],
  })
}

/** @param {{ state: ClusterState }} props */
function Networks({ state }) {
  const rows = sortByName(state.networks)
  if (rows.length === 0)
    return html`<${Empty} title="No networks" words=${['network', 'create', 'NAME']}>A network connects the tasks of services on all nodes.<//>`
  const users = usersColumn(
    state,
    ({ Networks }) => Networks,
    (/** @type {{ ID: string }} */ { ID }) => ID,
  )
  return table({
    label: 'Networks',
    rows,
    hasFilter: true,
    columns: [
      { title: 'Name', value: ({ Name }) => Name },
      users,
      { title: 'Driver', width: 20, value: ({ Driver, Traits }) => [Driver, ...Traits].join(', ') },
      {
        title: 'Subnets',
        width: 16,
        value: ({ Subnets }) => Subnets.join(' '),
        show: ({ Subnets, Err }) => html`<code>${Err || Subnets.join(' ')}</code>`,
      },
      { title: 'Created', width: 12, timeMs: ({ Created }) => Created },
      {
        title: '',
        width: 10,
        show: (network) =>
          users.value(network) === '' &&
          !network.Traits.includes('ingress') &&
          removeButton('network', network),
      },
    ],
  })
}

/** @param {{ kind: FileKind, onClose: () => void }} props */
function CreateDialog({ kind, onClose }) {
  const [name, setName] = useState('')
  const [text, setText] = useState('')
  const run = async () => {
    await send(`POST /${kind}s/create`, { body: { Name: name, Data: encodeBase64(text) } })
    notify('running', `Created ${name}.`)
  }
  return html`
    <${ActionDialog} title=${`New ${kind}`} verb="Create" words=${[kind, 'create', name || 'NAME', 'FILE']} ...${{ run, onClose }}>
      <${Field} label="Name" required value=${name} onValue=${setName} />
      <${Field} label="Content" hint=${kind === 'secret' ? 'only containers can read it later' : ''} required rows=${8} value=${text} onValue=${setText} />
    <//>`
}

/** @param {{ config: File, onClose: () => void }} props */
function ConfigDialog({ config, onClose }) {
  const { value, error } = useLoaded(async () => {
    /** @type {{ Spec: { Data: string } }} */
    const { Spec } = await ask(`GET /configs/${config.ID}`)
    return new TextDecoder().decode(Uint8Array.from(atob(Spec.Data), (byte) => byte.charCodeAt(0)))
  }, [config.ID])
  return html`
    <${NoteDialog} title=${config.Name} onClose=${onClose}>
      <${ErrorBox} error=${error} />
      ${value === undefined ? !error && html`<${Loading} />` : html`<pre tabindex="0">${value}</pre>`}
    <//>`
}
