/**
 * The Variables tab of a stack: its stored variables and env files, and their revisions
 * (docs/stack-settings.md). Like the command, it never shows a value.
 */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { STACK_LABEL } from '../model/cluster-state.js'
import { Empty, ErrorBox, Loading, showAge } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { ActionDialog, DialogButton, rowButton } from '../widgets/dialog.js'
import { Checkbox, Field, FileField, useForm } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'
import { table } from '../widgets/table.js'

/** @import { BranchJson } from '../../rules/api/following.ts' */
/** @import { EnvResult, StackSettingsJson } from '../../rules/api/stack-settings.ts' */
/** @typedef {{ stack: string, reload?: () => void }} Props */
/** @typedef {Props & { onClose: () => void }} DialogProps */
/** @typedef {DialogProps & { variable: StackSettingsJson['Variables'][number] }} VariableProps */

const DEFAULT_FILE = '.env'

/** @param {{ stack: string, updatedMs: number, branch: BranchJson | undefined }} props */
export function VariablesTab({ stack, updatedMs, branch }) {
  const { value, error, reload } = usePolled(
    (signal) => call('GET /stacks/:name/settings', { name: stack }, { signal }),
    [stack, updatedMs, branch?.State],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  const labels = { [STACK_LABEL]: stack }
  const props = { stack, reload }
  const mayChange = may('stack:update', labels)
  const { Revision, DeployedRevision, Services } = value
  const isPending = Services.length > 0 && Revision > 0 && Revision !== DeployedRevision
  const tools =
    mayChange &&
    html`
      ${Revision > 0 && may('stack:delete', labels) && html`<${DialogButton} key="remove" label="Remove all" look="risky" dialog=${RemoveAllDialog} ...${props} />`}
      <${DialogButton} key="set" label="Set variables" look=${isPending ? '' : 'primary'} dialog=${SetVariablesDialog} ...${props} />`
  return html`
    <${ErrorBox} error=${error} />
    ${
      isPending &&
      html`<div class="box waiting row" role="status">
        <span><strong>Revision ${Revision} of the variables is not deployed yet.</strong> ${branch && (branch.State === 'paused' ? 'The following of the branch is paused.' : 'It comes with the newest commit of the branch.')}</span>
        ${mayChange && !branch && html`<${DialogButton} label="Deploy" look="primary end" dialog=${DeployDialog} ...${props} />`}
      </div>`
    }
    <${Section} title="Stored variables" tools=${tools}>
      ${
        value.Variables.length === 0
          ? html`<${Empty} title="No stored variables">They fill in \${NAME} in the Compose file, and stand in for its env files. They are stored encrypted.<//>`
          : variableTable(value, mayChange && props)
      }
    <//>
    ${Revision > 0 && html`<${Section} title="Revisions">${revisionTable(value, mayChange && props)}<//>`}`
}

/** @param {StackSettingsJson} settings @param {Props | false} props false without the right to change them */
function variableTable({ Variables }, props) {
  return table({
    label: 'Stored variables',
    rows: Variables.map((each) => ({ ...each, ID: `${each.File}:${each.Name}` })),
    columns: [
      { title: 'Name', value: ({ Name }) => Name, show: ({ Name }) => html`<code>${Name}</code>` },
      { title: 'Env file', value: ({ File }) => File },
      { title: 'Rights of', value: ({ Tokens }) => Tokens?.join(', ') ?? 'administrator' },
      {
        title: '',
        width: 20,
        show: (variable) => {
          const what = `${variable.Name} in ${variable.File}`
          return (
            props && [
              rowButton('Change', what, ChangeDialog, { ...props, variable }),
              rowButton('Remove', what, RemoveDialog, { ...props, variable }),
            ]
          )
        },
      },
    ],
  })
}

/** @param {StackSettingsJson} settings @param {Props | false} props */
function revisionTable({ History, Revision: newest, DeployedRevision }, props) {
  return table({
    label: 'Revisions',
    rows: History.map((each) => ({ ...each, ID: String(each.Revision) })),
    columns: [
      {
        title: 'Revision',
        width: 20,
        show: ({ Revision }) =>
          html`Revision ${Revision} ${Revision === DeployedRevision && html`<span class="tag">deployed</span>`}`,
      },
      { title: 'Created', width: 12, show: ({ CreatedAt }) => showAge(CreatedAt) },
      { title: 'Author', width: 12, show: ({ Author }) => Author },
      {
        title: 'Changes',
        show: ({ Changes }) => Changes.map((change) => html`<div class="change">${change}</div>`),
      },
      {
        title: '',
        width: 13,
        show: ({ Revision: revision }) =>
          props &&
          revision !== newest &&
          rowButton('Roll back', `to revision ${revision}`, RollbackDialog, { ...props, revision }),
      },
    ],
  })
}

/** @param {Props} props @param {EnvResult} result */
function report({ reload }, { Revision, Effect, Warnings = [] }) {
  const effect = Effect === 'branch' ? ' The branch is being deployed again.' : ''
  notify('running', `The variables are at revision ${Revision}.${effect}`)
  for (const warning of Warnings) notify('waiting', warning)
  reload?.()
}

/** @param {Props} props @param {import('../../rules/api/stack-settings.ts').EnvEditJson} body */
async function edit(props, body) {
  report(props, await call('POST /stacks/:name/env', { name: props.stack, body }))
}

/** @param {string} file */
function fileFlag(file) {
  return file === DEFAULT_FILE ? [] : ['--file', file]
}

/** @param {DialogProps} props */
export function SetVariablesDialog(props) {
  const { stack, onClose } = props
  const [form, bind] = useForm({ file: DEFAULT_FILE, text: '' })
  const [Raw, setRaw] = useState(false)
  const [Replace, setReplace] = useState(false)
  const File = form.file.trim()
  const run = () => edit(props, { File, Text: form.text, Raw, Replace })
  const words = [
    ...['stack', 'env', 'update', '--from', 'FILE', ...fileFlag(File)],
    ...[...(Raw ? ['--raw'] : []), ...(Replace ? ['--replace'] : []), stack],
  ]
  return html`
    <${ActionDialog} title=${`Set variables of ${stack}`} verb="Save" ...${{ words, run, onClose }}>
      <${FileField} label="Variables" hint="one NAME=value per line" required rows=${6} ...${bind('text')} />
      <${Field} label="Env file" hint="as env_file names it; only .env also fills in \${NAME}" required ...${bind('file')} />
      <${Checkbox} label="Take the values literally, with quotes and $" isOn=${Raw} onValue=${setRaw} />
      <${Checkbox} label="Remove the other variables of this env file" isOn=${Replace} onValue=${setReplace} />
      <p class="muted">Whoever may read a service sees the values that a deployment puts into its environment.</p>
    <//>`
}

/** @param {VariableProps} props */
function ChangeDialog(props) {
  const { stack, variable, onClose } = props
  const { File, Name } = variable
  const [value, setValue] = useState('')
  const run = () => edit(props, { File, Set: { [Name]: value } })
  const words = ['stack', 'env', 'update', ...fileFlag(File), stack, `${Name}=VALUE`]
  return html`
    <${ActionDialog} title=${`Change ${Name}`} verb="Save" ...${{ words, run, onClose }}>
      <${Field} label="New value" hint="taken literally; the present one is not shown" required rows=${2} value=${value} onValue=${setValue} />
    <//>`
}

/** @param {VariableProps} props */
function RemoveDialog(props) {
  const { stack, variable, onClose } = props
  const { File, Name } = variable
  const run = () => edit(props, { File, Remove: [Name] })
  return html`
    <${ActionDialog} title=${`Remove ${Name}`} verb="Remove" isDestructive words=${['stack', 'env', 'rm', ...fileFlag(File), stack, Name]} ...${{ run, onClose }}>
      <p>The next deployment does not have this variable of ${File}. A rollback of the variables brings it back.</p>
    <//>`
}

/** @param {DialogProps} props */
function RemoveAllDialog({ stack, reload, onClose }) {
  const run = () => call('DELETE /stacks/:name/env', { name: stack }).then(reload)
  return html`
    <${ActionDialog} title=${`Remove all variables of ${stack}`} verb="Remove" isDestructive words=${['stack', 'env', 'rm', '--all', stack]} ...${{ run, onClose }}>
      <p>This also removes all revisions, and cannot be undone. A database in a volume may still need one of these passwords.</p>
    <//>`
}

/** @param {DialogProps & { revision: number }} props */
function RollbackDialog(props) {
  const { stack, revision, onClose } = props
  const run = async () =>
    report(props, await call('POST /stacks/:name/env/rollback', { name: stack, revision }))
  return html`
    <${ActionDialog} title=${`Roll the variables back to revision ${revision}`} verb="Roll back" words=${['stack', 'env', 'rollback', '--revision', String(revision), stack]} ...${{ run, onClose }}>
      <p>All variables and env files of that revision are stored as the newest one.</p>
    <//>`
}

/** @param {DialogProps} props */
function DeployDialog({ stack, reload, onClose }) {
  const run = async () => {
    const result = await call('POST /stacks/:name/env/deploy', { name: stack })
    if (result.Effect === 'later') throw new Error(result.Message)
    notify('running', `Deploying ${stack} with revision ${result.Revision} of its variables.`)
    for (const warning of result.Deployment?.Warnings ?? []) notify('waiting', warning)
    reload?.()
  }
  return html`
    <${ActionDialog} title=${`Deploy the variables of ${stack}`} verb="Deploy" words=${['stack', 'env', 'deploy', stack]} ...${{ run, onClose }}>
      <p>The stored Compose file is deployed again. The services whose settings change get new tasks.</p>
    <//>`
}
