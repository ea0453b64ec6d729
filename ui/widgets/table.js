/**
 * A sortable, filterable table that stores its order and filter in the URL. It renders more rows as
 * the user scrolls to its end. On a phone, each row becomes a small card.
 */
import { useEffect, useRef, useState } from 'preact/hooks'
import { html } from '../html.js'
import { compareText } from '../model/cluster-state.js'
import { readQuery, setQuery } from '../router.js'
import { Ago, Badge } from './basics.js'
import { QueryInput } from './fields.js'

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => string | number} [value] what is sorted, filtered and by default shown
 * @property {(row: T) => unknown} [show]
 * @property {(row: T) => number} [timeMs] a time that is the value, and is shown as an age
 * @property {(row: T) => { tone: string | undefined, word: string }} [status] a badge whose word is the value
 * @property {number} [width] in percent; columns without a width share the rest
 */

const PAGE_ROWS = 60

/**
 * Creates a table. A screen can have only one table with `hasFilter`.
 * @template {{ ID: string }} T
 * @param {{ label: string, rows: readonly T[], columns: Column<T>[], hasFilter?: boolean, tools?: unknown }} props
 */
export function table(props) {
  return html`<${Table} key=${props.label} ...${props} columns=${props.columns.map(withDefaults)} />`
}

/**
 * @template T
 * @param {Column<T>} column @returns {Column<T>}
 */
function withDefaults({ timeMs, status, ...column }) {
  if (timeMs) return { value: timeMs, show: (row) => html`<${Ago} ms=${timeMs(row)} />`, ...column }
  if (status === undefined) return column
  return {
    value: (row) => status(row).word,
    show: (row) => html`<${Badge} ...${status(row)} />`,
    ...column,
  }
}

/** @param {Parameters<typeof table<{ ID: string }>>[0]} props */
function Table({ label, rows, columns, hasFilter, tools }) {
  const [limit, setLimit] = useState(PAGE_ROWS)
  const order = readQuery('sort')
  const shown = sortRows(
    filterRows(rows, columns, hasFilter ? readQuery('find') : ''),
    columns,
    order,
  )
  const firstIds = useRef(/** @type {Set<string> | undefined} */ (undefined))
  firstIds.current ??= new Set(rows.map(({ ID }) => ID))
  return html`
    ${
      hasFilter &&
      html`<div class="toolbar">
        <${QueryInput} name="find" label=${`Filter ${label.toLowerCase()}`} />${tools}
        <span class="muted end">${shown.length === rows.length ? '' : `${shown.length} of ${rows.length}`}</span>
      </div>`
    }
    <div class="card">
      <table aria-label=${label}>
        <thead><tr>${columns.map((column) => html`<${Header} column=${column} order=${order} />`)}</tr></thead>
        <tbody>
          ${shown.slice(0, limit).map(
            (row) => html`
              <tr key=${row.ID} class=${firstIds.current?.has(row.ID) ? '' : 'new'}>
                ${columns.map(({ title, value, show = value }) => html`<td data-title=${title}>${show?.(row) || undefined}</td>`)}
              </tr>`,
          )}
        </tbody>
      </table>
      ${shown.length === 0 && html`<p class="muted none">${rows.length === 0 ? 'None' : 'Nothing matches the filter.'}</p>`}
      ${shown.length > limit && html`<${More} key=${limit} left=${shown.length - limit} onMore=${() => setLimit(limit + PAGE_ROWS)} />`}
    </div>`
}

/**
 * @template {{ ID: string }} T
 * @param {readonly T[]} rows @param {Column<T>[]} columns @param {string} text
 */
function filterRows(rows, columns, text) {
  if (text === '') return rows
  const words = text.toLowerCase().split(' ')
  return rows.filter((row) => {
    const texts = columns
      .map(({ value }) => value?.(row))
      .filter((each) => typeof each === 'string')
    const all = texts.join(' ').toLowerCase()
    return words.every((word) => all.includes(word) || row.ID.startsWith(word))
  })
}

/**
 * Sorts the rows. `order` is the title of a column, with a leading `-` for descending order.
 * @template T
 * @param {readonly T[]} rows @param {Column<T>[]} columns @param {string} order
 */
function sortRows(rows, columns, order) {
  const value = columns.find(({ title }) => title === order.replace(/^-/, ''))?.value
  if (value === undefined) return rows
  const sign = order.startsWith('-') ? -1 : 1
  return rows.toSorted((first, second) => {
    const [a, b] = [value(first), value(second)]
    return sign * (typeof a === 'number' ? a - Number(b) : compareText(a, String(b)))
  })
}

/** @param {{ column: Column<never>, order: string }} props */
function Header({ column: { title, value, width }, order }) {
  const sorted = { [title]: 'ascending', [`-${title}`]: 'descending' }[order]
  const sort = () => setQuery('sort', order === title ? `-${title}` : title)
  return html`
    <th scope="col" aria-sort=${sorted} style=${{ width: width && `${width}%` }}>
      ${value ? html`<button onClick=${sort}>${title}</button>` : title || html`<span class="hidden">Actions</span>`}
    </th>`
}

/** @param {{ left: number, onMore: () => void }} props */
function More({ left, onMore }) {
  const button = useRef(/** @type {HTMLElement | null} */ (null))
  useEffect(() => {
    const observer = new IntersectionObserver(([entry]) => entry?.isIntersecting && onMore(), {
      rootMargin: '400px',
    })
    if (button.current) observer.observe(button.current)
    return () => observer.disconnect()
  }, [])
  return html`<button class="more" ref=${button} onClick=${onMore}>Show more (${left} left)</button>`
}
