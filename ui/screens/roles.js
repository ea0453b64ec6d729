/** Lists the roles, and creates, changes and removes the custom ones. */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { caller } from '../data/caller.js'
import { html } from '../html.js'
import { groupPermissions } from '../model/tokens.js'
import { ActionDialog, rowButton } from '../widgets/dialog.js'
import { Checkbox, Field } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'

/** @import { Access, Role } from './access.js' */

/** @param {Access} access */
export function Roles({ roles, tokens, reload }) {
  const holders = Map.groupBy(tokens, ({ Role }) => Role.toLowerCase())
  return table({
    label: 'Roles',
    rows: roles
      .toSorted((a, b) => Number(a.BuiltIn) - Number(b.BuiltIn))
      .map((role) => ({
        ...role,
        ID: role.Name,
        users: (holders.get(role.Name.toLowerCase()) ?? []).map(({ Name }) => Name).join(', '),
      })),
    hasFilter: true,
    columns: [
      {
        title: 'Name',
        width: 16,
        value: ({ Name }) => Name,
        show: ({ Name, BuiltIn }) =>
          html`${Name} ${BuiltIn && html`<span class="muted">built in</span>`}`,
      },
      {
        title: 'Permissions',
        value: ({ Permissions }) => Permissions.join(' '),
        show: ({ Name, Permissions }) =>
          Name === 'admin'
            ? 'everything'
            : groupPermissions(Permissions, caller.value?.Allowed).map(
                (text) => html`<code class="tag">${text}</code>`,
              ),
      },
      { title: 'Tokens', width: 16, value: ({ users }) => users },
      {
        title: '',
        width: 12,
        show: (role) =>
          !role.BuiltIn && [
            rowButton('Edit', role.Name, RoleDialog, { role, reload }),
            role.users === '' && rowButton('Remove', role.Name, RemoveDialog, { role, reload }),
          ],
      },
    ],
  })
}

/** @param {{ role?: Role, reload: () => void, onClose: () => void }} props */
export function RoleDialog({ role, reload, onClose }) {
  const [name, setName] = useState(role?.Name ?? '')
  const [chosen, setChosen] = useState(role?.Permissions ?? [])
  // An administrator has every permission, so the dashboard needs no list of its own.
  const kinds = Object.entries(caller.value?.Allowed ?? {})
  const all = kinds.flatMap(([kind, verbs]) => verbs.map((verb) => `${kind}:${verb}`))
  const Permissions = all.filter((each) => chosen.includes(each))
  const Name = name.trim()
  const run = async () => {
    if (role) await call('POST /roles/:name', { name: Name, body: { Permissions } })
    else await call('POST /roles', { body: { Name, Permissions } })
    notify('running', `${role ? 'Changed' : 'Created'} ${Name}.`)
    reload()
  }
  /** @param {string} kind @param {string} verb */
  const checkbox = (kind, verb) => {
    const permission = `${kind}:${verb}`
    // An object that a caller cannot read does not exist for it, so every other verb needs `read`.
    /** @param {boolean} isOn */
    const onValue = (isOn) =>
      setChosen((old) =>
        isOn ? [...old, permission, `${kind}:read`] : old.filter((each) => each !== permission),
      )
    return html`<${Checkbox} label=${verb} isOn=${chosen.includes(permission)} onValue=${onValue} />`
  }
  const words = [
    ...['role', role ? 'update' : 'create', Name || 'NAME'],
    ...groupPermissions(Permissions).flatMap((text) => ['--allow', text]),
  ]
  return html`
    <${ActionDialog} title=${role ? `Edit role ${Name}` : 'New role'} verb=${role ? 'Save' : 'Create'} ...${{ words, run, onClose }}>
      ${role ? html`<p>The tokens with this role get the new permissions at once.</p>` : html`<${Field} label="Name" required value=${name} onValue=${setName} />`}
      <div class="permissions">
        ${kinds.map(([kind, verbs]) => html`<strong aria-hidden="true">${kind}</strong><div class="row" role="group" aria-label=${kind}>${verbs.map((verb) => checkbox(kind, verb))}</div>`)}
      </div>
    <//>`
}

/** @param {{ role: Role, reload: () => void, onClose: () => void }} props */
function RemoveDialog({ role: { Name }, reload, onClose }) {
  const run = async () => {
    await call('DELETE /roles/:name', { name: Name })
    notify('running', `Removed ${Name}.`)
    reload()
  }
  return html`
    <${ActionDialog} title=${`Remove role ${Name}`} verb="Remove" isDestructive words=${['role', 'rm', Name]} ...${{ run, onClose }}>
      <p>No token has this role.</p>
    <//>`
}
