/** Form fields. The components whose names begin with `Query` store their value in the URL. */
import { html } from '../html.js'
import { readQuery, setQuery } from '../router.js'

/** @typedef {{ currentTarget: HTMLInputElement }} InputEvent */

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

/** @param {{ label: string, isOn: boolean, onValue: (isOn: boolean) => void }} props */
export function Checkbox({ label, isOn, onValue }) {
  /** @param {InputEvent} event */
  const onChange = (event) => onValue(event.currentTarget.checked)
  return html`<label class="inline"><input type="checkbox" checked=${isOn} onChange=${onChange} />${label}</label>`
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

/** @param {{ label: string, options: (readonly [string, string])[], value: string, onValue: (value: string) => void }} props */
export function Select({ label, options, value, onValue }) {
  /** @param {InputEvent} event */
  const onChange = (event) => onValue(event.currentTarget.value)
  return html`
    <label class="inline">${label}
      <select value=${value} onChange=${onChange}>
        ${options.map(([each, text]) => html`<option key=${each} value=${each}>${text}</option>`)}
      </select>
    </label>`
}
