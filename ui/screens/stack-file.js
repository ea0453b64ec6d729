/**
 * The File tab of a stack. It shows the Compose files as they were deployed, or one that the manager
 * generates from the running stack. Only a user who may deploy the stack gets the original ones.
 */
import { useState } from 'preact/hooks'
import { ApiError, call } from '../data/api.js'
import { html } from '../html.js'
import { href, readQuery } from '../router.js'
import { Command, ErrorBox, Loading } from '../widgets/basics.js'
import { QuerySelect } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { StackEditor } from './stack-editor.js'

/** @typedef {import('../../rules/api/operations.ts').Reply<'GET /stacks/:name/original'>} Original */

const GENERATED = 'generated'

/** @param {{ name: string, isEditable: boolean }} props */
export function FileTab({ name, isEditable }) {
  const revision = readQuery('revision')
  const { value, error } = useLoaded(
    async (signal) => ({
      original: isEditable ? await readOriginal(name, revision, signal) : undefined,
    }),
    [name, revision, isEditable],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  const { original } = value
  if (!original?.Files[0]) return html`<${GeneratedFile} ...${{ name, isEditable }} />`
  const options = [
    ...original.Files.map(({ Name }, at) => [
      String(at),
      `${Name} of revision ${original.Revision}`,
    ]),
    [GENERATED, 'generated from the running stack'],
  ]
  const choice = readQuery('file')
  const file = original.Files[Number(choice)] ?? original.Files[0]
  return html`
    <div class="toolbar file-choice"><${QuerySelect} name="file" label="File" options=${options} /></div>
    ${choice === GENERATED ? html`<${GeneratedFile} ...${{ name, isEditable }} />` : html`<${OriginalFile} key=${`${original.Revision}/${choice}`} text=${file.Text} ...${{ name, original }} />`}`
}

/**
 * @param {string} name @param {string} revision @param {AbortSignal} signal
 * @returns {Promise<Original | undefined>}
 */
function readOriginal(name, revision, signal) {
  const input = { name, revision: revision ? Number(revision) : undefined }
  return call('GET /stacks/:name/original', input, { signal }).catch((error) => {
    // A stack that Docker's client deployed has no revisions.
    if (revision === '' && error instanceof ApiError && error.status === 404) return undefined
    throw error
  })
}

/** @param {{ name: string, text: string, original: Original }} props */
function OriginalFile({ name, text, original: { Revision, Obstacle } }) {
  const [isShown, setShown] = useState(false)
  // A password can be anywhere in a file that a person wrote, so all of it is hidden at first.
  if (!isShown)
    return html`
      <div class="card empty">
        <h2>The file as it was deployed</h2>
        <p class="muted">It may contain passwords.</p>
        <button class="primary" onClick=${() => setShown(true)}>${Obstacle ? 'Show the file' : 'Show and edit the file'}</button>
      </div>`
  return html`
    <${StackEditor} name=${name} file=${text} revision=${Revision} isEditable=${Obstacle === ''}>
      ${Obstacle && html`<p class="box starting">This file cannot be edited here: ${Obstacle}. Deploy it with the command line, or <a href=${`${href('stacks', name, 'file')}?file=${GENERATED}`}>edit the generated file</a>.</p>`}
    <//>
    ${Obstacle && html`<${Command} words=${['stack', 'export', '--original', '--revision', String(Revision), name]} />`}`
}

/** @param {{ name: string, isEditable: boolean }} props */
function GeneratedFile({ name, isEditable }) {
  const { value, error } = useLoaded(
    (signal) => call('GET /stacks/:name/file', { name }, { signal }),
    [name],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  return html`
    <${StackEditor} file=${value.File} revision=${value.Revision} isGenerated ...${{ name, isEditable }}>
      <p class="muted">The manager has generated this file from the running stack.${!isEditable && ' Only those who may deploy the stack see its original file.'}</p>
      ${value.Notices.map((notice) => html`<p class="box waiting">${notice}</p>`)}
    <//>`
}
