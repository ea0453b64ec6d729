/**
 * Lists, creates, changes and removes API tokens. A token outlives the session, so the user
 * confirms a new or changed token with an administrator's token.
 */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { caller } from '../data/caller.js'
import { nowMs } from '../data/cluster.js'
import { html } from '../html.js'
import { compareText } from '../model/cluster-state.js'
import {
  describeChange,
  formatProof,
  formatQuota,
  formatScope,
  isExpired,
  toForm,
} from '../model/tokens.js'
import { Badge, Command, Copyable, Empty } from '../widgets/basics.js'
import { ActionDialog, DialogButton, NoteDialog, rowButton } from '../widgets/dialog.js'
import { Field, SelectField, TokenField, useForm } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'

/** @import { Token } from '../model/tokens.js' */
/** @import { Access } from './access.js' */
/** @typedef {import('../../rules/api/operations.ts').Reply<'POST /tokens'> & { Name: string }} Created */

const LIFETIMES = [
  ['1', 'in 1 day'],
  ['30', 'in 30 days'],
  ['90', 'in 90 days'],
  ['365', 'in 1 year'],
  ['', 'never'],
]

/** @param {Access} access */
export function Tokens(access) {
  if (access.tokens.length === 0)
    return html`<${Empty} title="No tokens" words=${['token', 'create', 'NAME', '--role', 'ROLE']}>A token gives a person or a pipeline limited access.<//>`
  return table({
    label: 'Tokens',
    rows: access.tokens.toSorted((a, b) => compareText(a.Name, b.Name)),
    hasFilter: true,
    columns: [
      { title: 'Name', value: ({ Name }) => Name },
      { title: 'Role', width: 10, value: ({ Role }) => Role },
      { title: 'Scope', value: formatScope },
      ...(access.tokens.some(({ Trust, People }) => Trust || People)
        ? [{ title: 'Trusts', value: formatProof }]
        : []),
      { title: 'Quota', value: formatQuota },
      {
        title: 'Grants',
        value: ({ Grants }) => Grants.join(' '),
        show: ({ Grants }) => Grants.map((grant) => html`<code class="tag">${grant}</code>`),
      },
      {
        title: 'Expires',
        width: 10,
        value: ({ ExpiresAt }) => ExpiresAt ?? 'never',
        show: (token) =>
          isExpired(token, nowMs.peek())
            ? html`<${Badge} tone="stopped" word="expired" />`
            : token.Paused
              ? html`<${Badge} tone="waiting" word="paused" />`
              : (token.ExpiresAt?.slice(0, 10) ?? 'never'),
      },
      {
        title: '',
        width: 12,
        show: (token) => [
          token.Paused
            ? rowButton('Resume', token.Name, ResumeDialog, { token })
            : rowButton('Edit', token.Name, TokenDialog, { ...access, token }),
          rowButton('Remove', token.Name, RemoveDialog, { ...access, token }),
        ],
      },
    ],
  })
}

/** @param {Access} access */
export function NewTokenButton(access) {
  const [created, setCreated] = useState(/** @type {Created | undefined} */ (undefined))
  return html`
    <${DialogButton} label="New token" look="primary" dialog=${TokenDialog} ...${access} onCreated=${setCreated} />
    ${
      created &&
      html`
        <${NoteDialog} title=${`Token ${created.Name}`} onClose=${() => setCreated(undefined)}>
          <p class="box waiting">Copy the token now. It is shown only once.</p>
          <${Copyable} text=${created.Token} what="token" />
          <p class="muted">Set it as <code>TSSWARM_TOKEN</code>${created.Address && html`, with <code>TSSWARM_HOST=${created.Address}</code>`}. It also signs in to this dashboard over HTTPS.</p>
        <//>`
    }`
}

/** @param {Access & { token?: Token, onCreated?: (created: Created) => void, onClose: () => void }} props */
function TokenDialog({ tokens, roles, reload, onCreated, onClose, ...props }) {
  const [token] = useState(props.token)
  const [form, bind] = useForm({ ...toForm(token), name: token?.Name ?? '', proof: '' })
  const title = token ? `Edit token ${token.Name}` : 'New token'
  if (
    !tokens.some(
      (each) =>
        each.Role === 'admin' && !each.People && !each.Paused && !isExpired(each, nowMs.peek()),
    )
  )
    return html`
      <${NoteDialog} ...${{ title, onClose }}>
        <p>A token outlives this session, so you must confirm it with an administrator's token. This swarm has none yet. Create the first one on the command line:</p>
        <${Command} words=${['token', 'create', 'NAME', '--role', 'admin']} />
      <//>`
  const Name = form.name.trim()
  const { body, flags } = describeChange(form, token)
  const run = async () => {
    if (token && flags.length === 0) return
    if (token) {
      await call('POST /tokens/:name', { name: token.ID, body }, { token: form.proof })
      notify('running', `Changed ${Name}.`)
    } else {
      const created = await call(
        'POST /tokens',
        { body: { ...body, Name, Role: form.role } },
        { token: form.proof },
      )
      onCreated?.({ ...created, Name })
    }
    reload()
  }
  const words = ['token', token ? 'update' : 'create', Name || 'NAME', ...flags]
  const kept = token?.ExpiresAt ? [['kept', `on ${token.ExpiresAt.slice(0, 10)}, as before`]] : []
  return html`
    <${ActionDialog} verb=${token ? 'Save' : 'Create'} ...${{ title, words, run, onClose }}>
      ${!token && html`<${Field} label="Name" required ...${bind('name')} />`}
      <div class="columns-of-fields">
        <${SelectField} label="Role" options=${roles.map((role) => [role.Name, role.Name])} ...${bind('role')} />
        <${SelectField} label="Expires" options=${[...kept, ...LIFETIMES]} ...${bind('expires')} />
      </div>
      ${
        form.role !== 'admin' &&
        html`
          <${Field} label="Limit to stacks" hint="optional" placeholder="shop blog" ...${bind('stack')} />
          <${Field} label="Limit to domains" hint="optional" placeholder="*.pr.example.com" ...${bind('domain')} />
          <${SelectField} label="May deploy" options=${[['', 'any stack'], ['true', 'only previews']]} ...${bind('previews-only')} />
          <div class="halves">
            <${Field} label="Limit to labels" hint="KEY=value per line" rows=${2} ...${bind('label')} />
            <${Field} label="Grants" hint="one per line" placeholder="host-path=/srv/data" rows=${2} ...${bind('grant')} />
          </div>
          <div class="columns-of-fields">
            <${Field} label="Max. tasks" type="number" min="1" ...${bind('max-tasks')} />
            <${Field} label="Max. CPUs" type="number" min="0.001" step="any" ...${bind('max-cpu')} />
            <${Field} label="Max. memory" placeholder="MiB" type="number" min="1" step="any" ...${bind('max-memory')} />
          </div>`
      }
      <${TokenField} label="Your admin token" hint="to confirm, because a token outlives this session" ...${bind('proof')} />
    <//>`
}

/** @param {{ token: Token, onClose: () => void }} props */
function ResumeDialog({ token: { Name }, onClose }) {
  return html`
    <${NoteDialog} title=${`Resume token ${Name}`} onClose=${onClose}>
      <p>The swarm was restored, and this token may have been removed before that. If it is still wanted, confirm it on the command line, because it outlives this session:</p>
      <${Command} words=${['token', 'resume', Name]} />
    <//>`
}

/** @param {Access & { token: Token, onClose: () => void }} props */
function RemoveDialog({ token: { ID, Name }, reload, onClose }) {
  const run = async () => {
    await call('DELETE /tokens/:name', { name: ID })
    notify('running', `Removed ${Name}.`)
    reload()
  }
  return html`
    <${ActionDialog} title=${`Remove token ${Name}`} verb="Remove" isDestructive words=${['token', 'rm', Name]} ...${{ run, onClose }}>
      <p>The token stops working at once, and its sessions end. Its services keep running.</p>
      ${Name === caller.value?.Name && html`<p class="box waiting">You have signed in with this token, so you will be signed out.</p>`}
    <//>`
}
