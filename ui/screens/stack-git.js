/** The dialogs that create a stack from a Git repository, and change the repository of a stack. */
import { useState } from 'preact/hooks'
import { call, isRefusal } from '../data/api.js'
import { may } from '../data/caller.js'
import { withNewSecrets } from '../data/secrets.js'
import { html } from '../html.js'
import { splitLines } from '../model/format.js'
import {
  canKeepSecret,
  describeFollowing,
  parseRoutes,
  toGitForm,
  usesSsh,
} from '../model/git-form.js'
import { chooseSecretName } from '../model/secrets.js'
import { listStacks } from '../model/stacks.js'
import { href } from '../router.js'
import { ActionDialog } from '../widgets/dialog.js'
import { Checkbox, Field, FileField, SshKeyFields, useForm } from '../widgets/fields.js'

/** @import { BranchSettingsJson } from '../../rules/api/following.ts' */
/** @import { EnvEditJson } from '../../rules/api/stack-settings.ts' */
/** @import { ClusterState } from '../model/cluster-state.js' */

/** @param {{ state: ClusterState, onClose: () => void }} props */
export function NewGitStackDialog({ state, onClose }) {
  const [form, bind] = useForm({ name: '', env: '', otherFile: '', otherEnv: '', routes: '' })
  const [isRaw, setRaw] = useState(false)
  const { name } = form
  const { fields, body, secrets, flags } = useRepositoryForm(state, name || 'NAME', undefined)
  const run = async () => {
    const routes = parseRoutes(form.routes)
    const edits = [
      { Text: form.env, Raw: isRaw },
      { Text: form.otherEnv, Raw: isRaw, File: form.otherFile.trim() },
    ].filter(({ Text }) => Text.trim() !== '')
    const [branch] = await call('GET /branches', { stack: name })
    if (branch !== undefined || listStacks(state).some(({ ID }) => ID === name))
      throw new Error(`stack ${name} exists: choose another name`)
    await withNewSecrets(secrets, name, () => follow(name, body, edits, routes))
    location.hash = href('stacks', name)
  }
  const routeFlags = splitLines(form.routes).flatMap((line) => ['--route', line])
  const words = ['stack', 'follow', ...flags, ...routeFlags, name || 'NAME']
  return html`
    <${ActionDialog} title="New stack from Git" verb="Create" ...${{ words, run, onClose }}>
      <${Field} label="Name" required pattern="[A-Za-z0-9][A-Za-z0-9_\\-]*" title="Use letters, digits, - and _" maxlength="62" ...${bind('name')} />
      ${fields}
      <${Field} label="Routes" hint="optional, one SERVICE=HOST[/PATH][:PORT] per line" rows=${2} placeholder="web=shop.example.com" ...${bind('routes')} />
      <details class="more-fields">
        <summary>Variables and env files</summary>
        <div>
          <${FileField} label="Variables of .env" hint="one NAME=value per line" rows=${4} ...${bind('env')} />
          <${Field} label="Path of another env file" hint="as env_file names it" placeholder="db.env" required=${form.otherEnv.trim() !== ''} ...${bind('otherFile')} />
          <${FileField} label="Variables of that file" rows=${2} ...${bind('otherEnv')} />
          <${Checkbox} label="Take the values literally, with quotes and $" isOn=${isRaw} onValue=${setRaw} />
        </div>
      </details>
      <p class="muted">Each new commit of the branch is deployed with your rights.</p>
    <//>`
}

/**
 * Stores the variables and routes first, so that the first deployment has them. Takes them back if a
 * request is refused, because a stack of that name may never be created.
 * @param {string} name @param {BranchSettingsJson} body @param {EnvEditJson[]} edits @param {ReturnType<typeof parseRoutes>} Add
 */
async function follow(name, body, edits, Add) {
  const before = await call('GET /stacks/:name/settings', { name })
  try {
    for (const edit of edits) await call('POST /stacks/:name/env', { name, body: edit })
    if (Add.length > 0) await call('POST /stacks/:name/routes', { name, body: { Add } })
    await call('POST /stacks/:name/follow', { name, body })
  } catch (error) {
    if (isRefusal(error)) await takeBack(name, before).catch(() => undefined)
    throw error
  }
}

/** @param {string} name @param {import('../../rules/api/stack-settings.ts').StackSettingsJson} before */
async function takeBack(name, before) {
  const after = await call('GET /stacks/:name/settings', { name })
  const Remove = after.Routes.map(({ Name }) => Name)
  const Add = before.Routes.map(({ Service, Route }) => ({ Service, Route }))
  if (Remove.length > 0) await call('POST /stacks/:name/routes', { name, body: { Remove, Add } })
  if (after.Revision === before.Revision) return
  if (before.Revision === 0) await call('DELETE /stacks/:name/env', { name })
  else await call('POST /stacks/:name/env/rollback', { name, revision: before.Revision })
}

/** @param {{ state: ClusterState, stack: string, stored: BranchSettingsJson, reload: () => void, onClose: () => void }} props */
export function RepositoryDialog({ state, stack, stored, reload, onClose }) {
  const { fields, body, secrets, flags } = useRepositoryForm(state, stack, stored)
  const run = async () => {
    const change = () => call('POST /stacks/:name/follow', { name: stack, body })
    await withNewSecrets(secrets, stack, change)
    reload()
  }
  return html`
    <${ActionDialog} title=${`Repository of ${stack}`} verb="Save" words=${['stack', 'follow', ...flags, stack]} ...${{ run, onClose }}>
      ${fields}
      <p class="muted">The branch is checked at once. From now on, its commits are deployed with your rights.</p>
    <//>`
}

/** @param {ClusterState} state @param {string} stack @param {BranchSettingsJson | undefined} stored */
function useRepositoryForm(state, stack, stored) {
  const [form, bind] = useForm(toGitForm(stored))
  const [isReplacing, setReplacing] = useState(false)
  const canKeep = canKeepSecret(stored, form.repository)
  const keepsSecret = canKeep && !isReplacing
  const secretName = chooseSecretName(state.secrets.values(), stack, 'git')
  const following = describeFollowing(form, { stored, keepsSecret, secretName })
  const mayStore = may('secret:create')
  const credentials = usesSsh(form.repository)
    ? html`<${SshKeyFields} bind=${bind} />`
    : html`
      <${Field} label="Token" hint="TOKEN or USER:TOKEN; empty for a public repository" type="password" autocomplete="new-password" ...${bind('token')} />
      <details class="more-fields">
        <summary>The server has a private certificate authority</summary>
        <div><${FileField} label="Certificate of the authority" rows=${3} placeholder="-----BEGIN CERTIFICATE-----" ...${bind('authority')} /></div>
      </details>`
  const fields = html`
    <${Field} label="Repository" hint="an HTTPS or SSH address" required placeholder="https://git.example.com/acme/shop.git" ...${bind('repository')} />
    <div class="halves">
      <${Field} label="Branch or tag" placeholder="main, or else the default branch" ...${bind('branch')} />
      <${Field} label="Compose files" hint="separated by commas" placeholder="compose.yaml" ...${bind('files')} />
    </div>
    ${mayStore && canKeep && html`<${Checkbox} label=${`Enter other credentials than those in ${stored?.CredentialsSecret}`} isOn=${isReplacing} onValue=${setReplacing} />`}
    ${mayStore && !keepsSecret && credentials}
    ${following.secrets.map(({ name }) => html`<p class="muted">The credentials become the secret <code>${name}</code>.</p>`)}`
  return { ...following, fields }
}
