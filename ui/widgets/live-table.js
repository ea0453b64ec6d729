/** A table that adds new rows at the top. It pauses while the user hovers over a row. */
import { useState } from 'preact/hooks'
import { html } from '../html.js'
import { ErrorBox, Loading } from './basics.js'

/**
 * @template T
 * @param {{ rows: T[] | undefined, error: string, show: (rows: T[]) => unknown }} props
 */
export function LiveTable({ rows, error, show }) {
  const [held, setHeld] = useState(/** @type {T[] | undefined} */ (undefined))
  /** @param {PointerEvent} event */
  const hold = ({ target, pointerType }) => {
    const isOverRow =
      pointerType === 'mouse' && target instanceof Element && target.closest('tbody')
    setHeld(isOverRow ? (held ?? rows) : undefined)
  }
  const shown = held ?? rows
  return html`
    <${ErrorBox} error=${error} />
    <div class="section" onPointerMove=${hold} onPointerLeave=${() => setHeld(undefined)}>
      ${shown ? show(shown) : !error && html`<${Loading} />`}
    </div>
    ${shown !== rows && html`<p class="box starting floating">New rows appear when the pointer leaves the list.</p>`}`
}
