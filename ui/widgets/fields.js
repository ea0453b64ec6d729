/** Form fields. The components whose names begin with `Query` store their value in the URL. */
import { useState } from 'preact/hooks'
import { html } from '../html.js'
import { findFileText } from '../model/file-text.js'
import { readQuery, setQuery } from '../router.js'

/** @typedef {{ currentTarget: HTMLInputElement }} InputEvent */

/**
 * Keeps the texts of a form. `bind` returns the props that connect a field to one of them.
 * @template {Record<string, string>} T
 * @param {T} initial
 * @returns {[form: T, bind: (key: keyof T) => { value: string, onValue: (value: string) => void }]}
 */
export function useForm(initial) {
  const [form, setForm] = useState(initial)
  return [
    form,
    (key) => ({
      value: form[key] ?? '',
      onValue: (value) => setForm((old) => ({ ...old, [key]: value })),
    }),
  ]
}

/**
 * A labelled text input, which is multi-line if `rows` is set. Additional props are passed to the
 * element.
 * @param {{ label: string, hint?: string, rows?: number, onValue: (value: string) => void }} props
 */
export function Field({ label, hint, onValue, ...rest }) {
  /** @param {InputEvent} event */
  const onInput = (event) => onValue(event.currentTarget.value)
  return html`
    <label class="field">
      <span>${label} ${hint && html`<span class="muted">${hint}</span>`}</span>
      <${rest.rows ? 'textarea' : 'input'} spellcheck=${false} autocapitalize="off" autocomplete="off" onInput=${onInput} ...${rest} />
    </label>`
}

/** A field for an API token. @param {Parameters<typeof Field>[0]} props */
export function TokenField(props) {
  return html`<${Field} type="password" required pattern=" *TSWTKN-[!-~]+ *" placeholder="TSWTKN-…" title="A token begins with TSWTKN-" ...${props} />`
}

/** A multi-line field that can also be filled from a file on the user's computer. @param {Parameters<typeof Field>[0]} props */
export function FileField(props) {
  const [error, setError] = useState('')
  /** @param {InputEvent} event */
  const onChange = async ({ currentTarget }) => {
    const [file] = currentTarget.files ?? []
    if (file === undefined) return
    const text = findFileText(new Uint8Array(await file.arrayBuffer()))
    setError(text === undefined ? `${file.name} is not text in UTF-8: save it as that` : '')
    if (text !== undefined) props.onValue(text)
    currentTarget.value = ''
  }
  return html`
    <div class="file-field">
      <${Field} ...${props} />
      <label>Load a file<input class="hidden" type="file" onChange=${onChange} /></label>
      ${error && html`<p class="box failed" role="alert">${error}</p>`}
    </div>`
}

/** The two parts of a secret for SSH. @param {{ bind: (key: 'privateKey' | 'serverKey') => object }} props */
export function SshKeyFields({ bind }) {
  return html`
    <${FileField} label="Private key" hint="without a passphrase" required rows=${3} ...${bind('privateKey')} />
    <${FileField} label="Key of the server" hint="as ssh-keyscan prints it" required rows=${2} placeholder="HOST ssh-ed25519 AAAA…" ...${bind('serverKey')} />`
}

/** A drop-down list that looks like a `Field`. @param {Parameters<typeof Select>[0]} props */
export function SelectField(props) {
  return html`<${Select} look="field" ...${props} />`
}

/** @param {{ label: string, isOn: boolean, required?: boolean, onValue: (isOn: boolean) => void }} props */
export function Checkbox({ label, isOn, required, onValue }) {
  /** @param {InputEvent} event */
  const onChange = (event) => onValue(event.currentTarget.checked)
  return html`<label class="inline"><input type="checkbox" checked=${isOn} required=${required} onChange=${onChange} />${label}</label>`
}

/** @param {{ name: string, label: string }} props */
export function QueryInput({ name, label }) {
  /** @param {InputEvent} event */
  const onInput = (event) => setQuery(name, event.currentTarget.value)
  return html`<input type="search" aria-label=${label} placeholder=${label} value=${readQuery(name)} onInput=${onInput} />`
}

/** @param {{ name: string, label: string }} props */
export function QueryCheckbox({ name, label }) {
  /** @param {boolean} isOn */
  const onValue = (isOn) => setQuery(name, isOn ? '1' : '')
  return html`<${Checkbox} label=${label} isOn=${readQuery(name) !== ''} onValue=${onValue} />`
}

/**
 * A drop-down list that stores its value in the URL. Each option is a pair of value and text, and
 * the first option is the default.
 * @param {{ name: string, label: string, options: (readonly [string, string])[] }} props
 */
export function QuerySelect({ name, label, options }) {
  /** @param {string} value */
  const onValue = (value) => setQuery(name, value)
  const [value] = options.find(([each]) => each === readQuery(name)) ?? options[0] ?? []
  return html`<${Select} ...${{ label, options, value, onValue }} />`
}

/** @param {{ label: string, options: (readonly [string, string])[], value: string, look?: string, onValue: (value: string) => void }} props */
export function Select({ label, options, value, look = 'inline', onValue }) {
  /** @param {InputEvent} event */
  const onChange = (event) => onValue(event.currentTarget.value)
  return html`
    <label class=${look}>${label}
      <select value=${value} onChange=${onChange}>
        ${options.map(([each, text]) => html`<option key=${each} value=${each}>${text}</option>`)}
      </select>
    </label>`
}
