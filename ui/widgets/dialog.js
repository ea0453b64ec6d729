/** Modal dialogs. The browser keeps the focus inside them, and closes them on Escape. */
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { messageOf } from '../data/api.js'
import { html } from '../html.js'
import { Command, ErrorBox } from './basics.js'

/** @import { ComponentChildren } from 'preact' */

/**
 * Shows a modal dialog. Additional props are passed to the `dialog` element.
 * @param {{ onClose: () => void, children: ComponentChildren }} props
 */
export function Dialog({ onClose, children, ...rest }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null))
  useLayoutEffect(() => {
    const element = dialog.current
    element?.showModal()
    // Calling `close()` on unmount makes the browser return the focus to the button that opened the
    // dialog.
    return () => element?.close()
  }, [])
  return html`<dialog ref=${dialog} onClose=${onClose} ...${rest}>${children}</dialog>`
}

/**
 * Asks the user to confirm an action, and shows the equivalent `tsswarm` command. If `run` fails,
 * the dialog stays open and shows the error.
 * @param {object} props
 * @param {string} props.title
 * @param {string} props.verb the text of the button that runs the action
 * @param {readonly string[]} props.words the arguments of the equivalent command
 * @param {boolean} [props.isDestructive]
 * @param {() => Promise<unknown>} props.run
 * @param {() => void} props.onClose
 * @param {ComponentChildren} props.children
 */
export function ActionDialog({ title, verb, words, isDestructive, run, onClose, children }) {
  const [{ isBusy, error }, setProgress] = useState({ isBusy: false, error: '' })
  const titleId = useId()
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault()
    if (isBusy) return
    setProgress({ isBusy: true, error: '' })
    run().then(onClose, (failure) => setProgress({ isBusy: false, error: messageOf(failure) }))
  }
  return html`
    <${Dialog} onClose=${onClose} aria-labelledby=${titleId}>
      <form onSubmit=${submit}>
        <h2 id=${titleId}>${title}</h2>
        ${children}
        <${Command} words=${words} />
        <${ErrorBox} error=${error} />
        <div class="row end">
          <button type="button" autofocus=${isDestructive} onClick=${onClose}>Cancel</button>
          <button class=${isDestructive ? 'danger' : 'primary'} aria-disabled=${isBusy}>${isBusy ? 'Working…' : verb}</button>
        </div>
      </form>
    <//>`
}

/**
 * A button that opens a dialog. Additional props are passed to the dialog.
 * @param {{ label: string, name?: string, look?: string, dialog: unknown }} props
 */
export function DialogButton({ label, name, look, dialog, ...rest }) {
  const [isOpen, setOpen] = useState(false)
  return html`
    <button class=${look} aria-label=${name} aria-haspopup="dialog" onClick=${() => setOpen(true)}>${label}</button>
    ${isOpen && html`<${dialog} ...${rest} onClose=${() => setOpen(false)} />`}`
}
