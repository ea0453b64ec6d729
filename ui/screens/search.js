/** The global search dialog. The arrow keys select a result, and Enter opens it. */
import { useState } from 'preact/hooks'
import { cluster } from '../data/cluster.js'
import { html } from '../html.js'
import { search } from '../model/search.js'
import { href } from '../router.js'
import { Dialog } from '../widgets/dialog.js'

/** @import { Found } from '../model/search.js' */

/** @param {{ onClose: () => void }} props */
export function Search({ onClose }) {
  const [{ text, at }, setChoice] = useState({ text: '', at: 0 })
  const results = cluster.value ? search(cluster.value, text) : []
  /** @param {Found} found */
  const open = ({ path, find }) => {
    onClose()
    location.hash = href(...path) + (find ? `?find=${encodeURIComponent(find)}` : '')
  }
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: results.length - 1 }[event.key]
    if (step === undefined && event.key !== 'Enter') return
    event.preventDefault()
    if (step !== undefined) setChoice({ text, at: (at + step) % results.length || 0 })
    else if (results[at]) open(results[at])
  }
  /** @param {{ currentTarget: HTMLInputElement }} event */
  const onInput = ({ currentTarget }) => setChoice({ text: currentTarget.value, at: 0 })
  /**
   * Closes the dialog after a click on its backdrop, whose event target is the dialog itself.
   * @param {Event} event
   */
  const onClick = ({ target, currentTarget }) => target === currentTarget && onClose()
  return html`
    <${Dialog} class="finder" aria-label="Search" ...${{ onClose, onClick }}>
      <input role="combobox" aria-label="Name or ID" placeholder="Find a service, node, stack, task…" autocapitalize="off"
        aria-expanded="true" aria-controls="results" aria-activedescendant="result-${at}" value=${text} ...${{ onInput, onKeyDown }} />
      <ul id="results" role="listbox" aria-label="Results">
        ${results.map(
          (found, index) => html`
            <li id="result-${index}" role="option" aria-selected=${index === at} onClick=${() => open(found)}>
              <span>${found.Name}</span><span class="muted">${found.kind}</span>
            </li>`,
        )}
      </ul>
      ${results.length === 0 && html`<p class="muted none" role="status">Nothing found.</p>`}
    <//>`
}
