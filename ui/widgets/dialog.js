/** Modal dialogs. The browser keeps the focus inside them, and closes them on Escape. */
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { ApiError, messageOf, withLosses } from '../data/api.js'
import { html } from '../html.js'
import { Command, ErrorBox } from './basics.js'
import { Checkbox } from './fields.js'

/** @import { ComponentChildren } from 'preact' */
/**
 * An action. A long one can report its progress, and stop when the dialog is closed.
 * @typedef {(closed: AbortSignal, onProgress: (text: string) => void) => Promise<unknown>} Run
 */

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
 * the dialog stays open and shows the error. If that is a loss of data, the user can accept it.
 * @param {object} props
 * @param {string} props.title
 * @param {string} props.verb the text of the button that runs the action
 * @param {readonly string[]} [props.words] the arguments of the equivalent command, if there is one
 * @param {boolean} [props.isDestructive]
 * @param {Run | undefined} props.run is undefined until the user can see what it would do
 * @param {() => void} props.onClose
 * @param {ComponentChildren} props.children
 */
export function ActionDialog({ title, verb, words, isDestructive, run, onClose, children }) {
  const [{ isBusy, error }, setProgress] = useState({ isBusy: false, error: '' })
  const [step, setStep] = useState('')
  const [losses, setLosses] = useState(/** @type {readonly string[]} */ ([]))
  const [isAccepted, setAccepted] = useState(false)
  const accepted = isAccepted ? losses : []
  const [closing] = useState(() => new AbortController())
  useEffect(() => () => closing.abort(), [])
  const titleId = useId()
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault()
    if (isBusy || run === undefined) return
    setProgress({ isBusy: true, error: '' })
    setStep('')
    withLosses(accepted, closing.signal, () => run(closing.signal, setStep)).then(
      onClose,
      (failure) => {
        setProgress({ isBusy: false, error: messageOf(failure) })
        if (!(failure instanceof ApiError) || failure.losses.length === 0) return
        setLosses([...accepted, ...failure.losses])
        setAccepted(false)
      },
    )
  }
  return html`
    <${Dialog} onClose=${onClose} aria-labelledby=${titleId}>
      <form onSubmit=${submit}>
        <h2 id=${titleId}>${title}</h2>
        ${children}
        ${words && html`<${Command} words=${[...words, ...accepted.flatMap((name) => ['--accept-loss', name])]} />`}
        <footer>
          ${isBusy && step && html`<p class="box starting" role="status">${step}</p>`}
          <${ErrorBox} error=${error} />
          ${losses.length > 0 && html`<${Checkbox} label=${`Accept this for ${losses.join(', ')}`} isOn=${isAccepted} onValue=${setAccepted} />`}
          <div class="row end">
            <button type="button" autofocus=${isDestructive} onClick=${onClose}>Cancel</button>
            <button class=${isDestructive ? 'danger' : 'primary'} aria-disabled=${isBusy || run === undefined}>${isBusy ? 'Working…' : verb}</button>
          </div>
        </footer>
      </form>
    <//>`
}

/** Shows something, and has no action. @param {{ title: string, onClose: () => void, children: ComponentChildren }} props */
export function NoteDialog({ title, onClose, children }) {
  return html`
    <${Dialog} onClose=${onClose} aria-label=${title}>
      <form method="dialog">
        <h2>${title}</h2>
        ${children}
        <div class="row end"><button>Close</button></div>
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

/**
 * Returns a button for the last column of a table. `object` completes the verb for screen readers.
 * @param {string} verb @param {string} object @param {unknown} dialog @param {object} props
 */
export function rowButton(verb, object, dialog, props) {
  return html`<${DialogButton} key=${verb} label=${verb} name=${`${verb} ${object}`} look=${verb === 'Remove' ? 'link risky' : 'link'} dialog=${dialog} ...${props} />`
}
