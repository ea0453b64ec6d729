/** Shows when a preview expires, and lets the user keep it or remove it now (docs/previews.md). */
import { useRef, useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { STACK_LABEL } from '../model/cluster-state.js'
import { formatDuration } from '../model/format.js'
import { describeData } from '../model/preview-data.js'
import { Copyable } from '../widgets/basics.js'
import { ActionDialog, DialogButton, NoteDialog } from '../widgets/dialog.js'
import { usePolled } from '../widgets/loading.js'
import { notify } from '../widgets/notices.js'

/** @import { PreviewJson } from '../../rules/api/stacks.ts' */

const POLL_MS = 5_000

/** Returns the previews by the names of their stacks. @param {number} updatedMs */
export function usePreviews(updatedMs) {
  const { value = [], reload } = usePolled(
    (signal) => call('GET /stacks', {}, { signal }),
    [updatedMs],
    POLL_MS,
  )
  return { previews: new Map(value.map(({ Name, Preview }) => [Name, Preview])), reload }
}

/** @param {PreviewJson | undefined} preview */
export function formatExpiry(preview) {
  if (preview === undefined) return ''
  if (preview.State !== 'waiting') return preview.State === 'held' ? 'held' : 'being removed'
  const leftMs = Date.parse(preview.ExpiresAt) - Date.now()
  return leftMs > 0 ? `in ${formatDuration(leftMs)}` : 'soon'
}

/** @param {{ stack: string, updatedMs: number }} props */
export function PreviewBox({ stack, updatedMs }) {
  const { previews, reload } = usePreviews(updatedMs)
  const preview = previews.get(stack)
  if (preview === undefined || preview.State === 'ending') return undefined
  const labels = { [STACK_LABEL]: stack }
  const text =
    preview.State === 'held'
      ? 'It does not expire, because the swarm was restored.'
      : `It removes itself ${formatExpiry(preview)}. ${describeVolumes(preview)}`
  return html`
    <div class="box ${preview.Data?.State === 'failed' ? 'failed' : 'waiting'}" role="status">
      <p><strong>This stack is a preview.</strong> ${text}</p>
      ${preview.Data && html`<p>${describeData(preview.Data)}</p>`}
      ${may('stack:update', labels) && html`<${DialogButton} label="Keep" dialog=${KeepDialog} ...${{ stack, reload }} />`}
      ${' '}
      ${preview.Data && may('stack:update', labels) && html`<${DialogButton} label="New password" dialog=${RenewDialog} stack=${stack} />`}
      ${' '}
      ${may('stack:delete', labels) && html`<${DialogButton} label="Expire now" look="risky" dialog=${ExpireDialog} ...${{ stack, preview }} />`}
    </div>`
}

/** @param {PreviewJson} preview */
function describeVolumes({ Volumes }) {
  return Volumes.length === 0
    ? 'No volume goes with it.'
    : `The data in ${Volumes.join(', ')} is deleted.`
}

/** @param {{ stack: string, password: string, onClose: () => void }} props */
export function PasswordDialog({ stack, password, onClose }) {
  return html`
    <${NoteDialog} title=${`The password of ${stack}`} onClose=${onClose}>
      <p class="box waiting">Visitors log in as <code>preview</code>. Copy the password now. It is shown only once.</p>
      <${Copyable} text=${password} what="password" />
    <//>`
}

/**
 * Keeps a dialog open for the password that its action has made.
 * @param {() => void} onClose
 */
export function usePassword(onClose) {
  const [password, setPassword] = useState('')
  const made = useRef('')
  return {
    password,
    keep: (/** @type {string | undefined} */ text) => {
      made.current = text ?? ''
    },
    finish: () => (made.current === '' ? onClose() : setPassword(made.current)),
  }
}

/** @param {{ stack: string, onClose: () => void }} props */
function RenewDialog({ stack, onClose }) {
  const { password, keep, finish } = usePassword(onClose)
  if (password) return html`<${PasswordDialog} ...${{ stack, password, onClose }} />`
  const run = async () => {
    const { Password, Notes } = await call('POST /stacks/:name/password', { name: stack })
    if (Password === undefined) notify('running', Notes.join(' '))
    keep(Password)
  }
  return html`
    <${ActionDialog} title=${`Give ${stack} a new password`} verb="Make a password" words=${['stack', 'password', stack]} run=${run} onClose=${finish}>
      <p>The old password stops working. If the copied data was public, it becomes private.</p>
    <//>`
}

/** @param {{ stack: string, reload: () => void, onClose: () => void }} props */
function KeepDialog({ stack, reload, onClose }) {
  const run = async () => {
    await call('DELETE /stacks/:name/expiry', { name: stack })
    reload()
  }
  return html`
    <${ActionDialog} title=${`Keep ${stack}`} verb="Keep" words=${['stack', 'keep', stack]} ...${{ run, onClose }}>
      <p>This makes it an ordinary stack, which does not expire. Its volumes get their mirrors and backups now, which can stop their tasks once.</p>
    <//>`
}

/** @param {{ stack: string, preview: PreviewJson, onClose: () => void }} props */
function ExpireDialog({ stack, preview, onClose }) {
  const run = async () => {
    const { Warnings } = await call('POST /stacks/:name/expire', { name: stack })
    notify(Warnings.length > 0 ? 'waiting' : 'running', Warnings[0] ?? `Removed ${stack}.`)
  }
  return html`
    <${ActionDialog} title=${`Expire ${stack}`} verb="Expire" isDestructive words=${['stack', 'expire', stack]} ...${{ run, onClose }}>
      <p>This removes the stack now. ${describeVolumes(preview)}</p>
    <//>`
}
