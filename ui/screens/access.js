/** The screen on which administrators manage tokens and roles. */
import { call } from '../data/api.js'
import { isAdmin } from '../data/caller.js'
import { html } from '../html.js'
import { Empty, ErrorBox, Heading, Loading } from '../widgets/basics.js'
import { Tabs } from '../widgets/details.js'
import { DialogButton } from '../widgets/dialog.js'
import { usePolled } from '../widgets/loading.js'
import { RoleDialog, Roles } from './roles.js'
import { NewTokenButton, Tokens } from './tokens.js'

/** @import { Token } from '../model/tokens.js' */
/** @typedef {import('../../rules/api/access.ts').RoleJson} Role */
/** @typedef {{ tokens: Token[], roles: Role[], reload: () => void }} Access */

const TABS = [
  ['', 'Tokens'],
  ['roles', 'Roles'],
]

/** @param {{ name: string }} props */
export function AccessScreen({ name }) {
  if (!isAdmin()) return html`<${Empty} title="Only administrators manage tokens and roles" />`
  return html`<${TokensAndRoles} isRoles=${name === 'roles'} />`
}

/** @param {{ isRoles: boolean }} props */
function TokensAndRoles({ isRoles }) {
  const { value, error, reload } = usePolled(
    (signal) =>
      Promise.all([call('GET /tokens', {}, { signal }), call('GET /roles', {}, { signal })]),
    [],
  )
  const access = value && { tokens: value[0], roles: value[1], reload }
  const button = isRoles
    ? html`<${DialogButton} label="New role" look="primary" dialog=${RoleDialog} reload=${reload} />`
    : html`<${NewTokenButton} ...${access} />`
  return html`
    <${Heading} title=${isRoles ? 'Roles' : 'Tokens'}>${access && button}<//>
    <${Tabs} path=${['access']} current=${isRoles ? 'roles' : ''} tabs=${TABS} />
    <${ErrorBox} error=${error} />
    ${access ? html`<${isRoles ? Roles : Tokens} ...${access} />` : !error && html`<${Loading} />`}`
}
