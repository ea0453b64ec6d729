/** Lists, stores and removes the swarm's logins to registries. No answer contains a password. */
import { call } from '../data/api.js'
import { caller, isAdmin, may, namesStack } from '../data/caller.js'
import { html } from '../html.js'
import { pathOf, sortByName } from '../model/cluster-state.js'
import { listStacks } from '../model/stacks.js'
import { href } from '../router.js'
import { Empty, ErrorBox, Heading, Loading } from '../widgets/basics.js'
import { ActionDialog, DialogButton, rowButton } from '../widgets/dialog.js'
import { Field, SelectField, useForm } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @typedef {import('../../rules/api/logins.ts').ListedLogin} Login */
/** @typedef {{ state: ClusterState, reload: () => void, onClose: () => void }} DialogProps */

/** @param {{ state: ClusterState, tabs: unknown }} props */
export function Registries({ state, tabs }) {
  const { value, error, reload } = usePolled(
    (signal) => call('GET /registries', {}, { signal }),
    [],
  )
  const mayLogIn = listOwners(state).length > 0
  return html`
    <${Heading} title="Registries">
      ${mayLogIn && html`<${DialogButton} label="New login" look="primary" dialog=${LoginDialog} ...${{ state, reload }} />`}
    <//>
    ${tabs}
    <${ErrorBox} error=${error} />
    ${value ? showLogins(state, value, reload) : !error && html`<${Loading} />`}`
}

/**
 * Lists the stacks whose logins the user may change. An empty name means the whole swarm.
 * @param {ClusterState} state
 */
function listOwners(state) {
  const named = (caller.value?.Stacks ?? []).filter((each) => !each.endsWith('*'))
  const stacks = [...listStacks(state).map(({ ID }) => ID), ...named]
  return [...new Set(['', ...stacks])].filter(mayChange)
}

/** A user with a scope may change only the logins of the stacks that it names. @param {string} stack */
function mayChange(stack) {
  if (stack === '') return may('stack:update', {}) && may('cluster:update')
  return may('stack:update', {}) || (may('stack:update') && namesStack(stack))
}

/** @param {ClusterState} state @param {readonly Login[]} logins @param {() => void} reload */
function showLogins(state, logins, reload) {
  if (logins.length === 0)
    return html`<${Empty} title="No logins" words=${['registry', 'login', 'REGISTRY']}>With a login, all nodes can pull the private images of a registry.<//>`
  const services = sortByName(state.services)
  return html`
    ${logins.map((login) => login.Error && html`<p class="box failed">The login to ${describe(login)} cannot be renewed: ${login.Error}</p>`)}
    ${table({
      label: 'Registries',
      rows: logins,
      hasFilter: true,
      columns: [
        { title: 'Registry', value: ({ Registry }) => Registry },
        {
          title: 'For',
          width: 14,
          value: ({ Stack }) => (Stack ? `stack ${Stack}` : 'the whole swarm'),
        },
        {
          title: 'User',
          value: ({ Username }) => Username,
          show: ({ Username, Helper, PasswordSecret }) =>
            html`${Username} <span class="muted">${Helper ? `from helper ${Helper}` : PasswordSecret && `with secret ${PasswordSecret}`}</span>`,
        },
        {
          title: 'Used by',
          value: ({ Services }) => Services.join(' '),
          show: ({ Services }) =>
            Services.length === 0
              ? html`<span class="muted">no service</span>`
              : services
                  .filter(({ Name }) => Services.includes(Name))
                  .map(
                    (each) => html`<a class="tag" href=${href(...pathOf(each))}>${each.Name}</a>`,
                  ),
        },
        { title: 'Changed', width: 10, timeMs: ({ ChangedAt }) => Date.parse(ChangedAt) },
        {
          title: '',
          width: 12,
          show: (login) =>
            mayChange(login.Stack) && [
              rowButton('Edit', describe(login), LoginDialog, { state, login, reload }),
              rowButton('Remove', describe(login), RemoveDialog, { login, reload }),
            ],
        },
      ],
    })}`
}

/** @param {Pick<Login, 'Registry' | 'Stack'>} login */
function describe({ Registry, Stack }) {
  return Stack ? `${Registry} for stack ${Stack}` : Registry
}

/** @param {Pick<Login, 'Registry' | 'Stack'>} login */
function locate({ Registry, Stack }) {
  return {
    input: { name: Registry, stack: Stack },
    words: [...(Stack ? ['--stack', Stack] : []), Registry || 'REGISTRY'],
  }
}

/** @param {DialogProps & { login?: Login }} props */
function LoginDialog({ state, login, reload, onClose }) {
  const owners = listOwners(state)
  const secrets = may('service:create') ? sortByName(state.secrets).map(({ Name }) => Name) : []
  const sources = [
    ['password', 'a password or token'],
    ...(secrets.length > 0 ? [['secret', 'a password in a secret']] : []),
    ...(isAdmin() ? [['helper', 'a credential helper']] : []),
  ]
  const former = login?.Helper ? 'helper' : login?.PasswordSecret && 'secret'
  const [form, bind] = useForm({
    registry: login?.Registry ?? '',
    stack: login?.Stack ?? owners[0] ?? '',
    source: sources.find(([source]) => source === former)?.[0] ?? 'password',
    user: login?.Username ?? '',
    password: '',
    secret: secrets.find((name) => name === login?.PasswordSecret) ?? secrets[0] ?? '',
    helper: login?.Helper ?? '',
  })
  const place = { Registry: form.registry.trim(), Stack: form.stack }
  const { body, flags } = describeCredentials(form, login?.RenewEvery)
  const { input, words } = locate(place)
  /** @type {import('../widgets/dialog.js').Run} */
  const run = async (_, onProgress) => {
    onProgress(`Checking the login with ${place.Registry}…`)
    await call('POST /registries/:name', { ...input, body })
    notify('running', `Stored the login to ${describe(place)}.`)
    reload()
  }
  return html`
    <${ActionDialog} title=${login ? `Edit the login to ${describe(login)}` : 'New login'} verb="Log in" words=${['registry', 'login', ...flags, ...words]} ...${{ run, onClose }}>
      ${
        !login &&
        html`
          <div class="halves">
            <${Field} label="Registry" hint="host[:port]" required placeholder="ghcr.io or docker.io" ...${bind('registry')} />
            <${SelectField} label="For" options=${owners.map((stack) => [stack, stack ? `stack ${stack}` : 'the whole swarm'])} ...${bind('stack')} />
          </div>`
      }
      ${sources.length > 1 && html`<${SelectField} label="Log in with" options=${sources} ...${bind('source')} />`}
      ${
        form.source === 'helper'
          ? html`<${Field} label="Helper" hint="the managers run docker-credential-NAME" required placeholder="ecr-login" ...${bind('helper')} />`
          : html`
            <div class="halves">
              <${Field} label="User" required ...${bind('user')} />
              ${form.source === 'secret' ? html`<${SelectField} label="Secret" options=${secrets.map((name) => [name, name])} ...${bind('secret')} />` : html`<${Field} label="Password" hint="nobody can read it later" type="password" autocomplete="new-password" required ...${bind('password')} />`}
            </div>`
      }
    <//>`
}

/**
 * Returns the request's body, and the flags of the same command. The command asks for a password.
 * @param {Record<'source' | 'user' | 'password' | 'secret' | 'helper', string>} form
 * @param {number | undefined} RenewEvery the interval of the login that is replaced
 */
function describeCredentials({ source, user, password, secret, helper }, RenewEvery) {
  const [Username, Helper] = [user.trim(), helper.trim()]
  if (source === 'helper') {
    const interval = RenewEvery ? ['--renew-interval', `${RenewEvery / 1e9}s`] : []
    return { body: { Helper, RenewEvery }, flags: ['--helper', Helper || 'NAME', ...interval] }
  }
  const flags = ['--username', Username || 'USER']
  return source === 'secret'
    ? { body: { Username, PasswordSecret: secret }, flags: [...flags, '--password-secret', secret] }
    : { body: { Username, Password: password }, flags }
}

/** @param {Omit<DialogProps, 'state'> & { login: Login }} props */
function RemoveDialog({ login, reload, onClose }) {
  const { input, words } = locate(login)
  const run = async () => {
    await call('DELETE /registries/:name', input)
    notify('running', `Removed the login to ${describe(login)}.`)
    reload()
  }
  return html`
    <${ActionDialog} title=${`Remove the login to ${describe(login)}`} verb="Remove" isDestructive words=${['registry', 'logout', ...words]} ...${{ run, onClose }}>
      <p>${login.Services.length === 0 ? 'No service uses it.' : `Running tasks go on, but nodes may be unable to pull the images of ${login.Services.join(', ')}.`}</p>
    <//>`
}
