/** Small components that all screens use. */
import { useEffect, useState } from 'preact/hooks'
import { nowMs } from '../data/cluster.js'
import { html } from '../html.js'
import { formatBytes, formatCommand, formatCores, formatDuration } from '../model/format.js'
import { Icon } from './icon.js'

/** @import { ComponentChildren } from 'preact' */
/** @import { Status } from '../model/status.js' */

const NEARLY_FULL = 0.9

/** @param {{ title: string, above?: ComponentChildren, status?: Status, summary?: ComponentChildren, children?: ComponentChildren }} props */
export function Heading({ title, above, status, summary, children }) {
  useEffect(() => {
    document.title = `${title} · tsswarm`
  }, [title])
  return html`
    <div class="heading">
      <div>
        ${above && html`<p class="muted">${above}</p>`}
        <div class="row"><h1>${title}</h1>${status && html`<${Badge} ...${status} />`}</div>
        ${summary && html`<p class="muted">${summary}</p>`}
      </div>
      <div class="row">${children}</div>
    </div>`
}

/** @param {Status} props */
export function Badge({ tone, word }) {
  return html`<span class="badge ${tone}"><${Icon} name=${tone} />${word}</span>`
}

/**
 * Shows a time as "… ago". The exact time appears in the tooltip and in copied text.
 * @param {{ ms: number }} props
 */
export function Ago({ ms }) {
  const date = new Date(ms)
  const exact = date.toISOString()
  return html`<time datetime=${exact} title=${date.toString()}>${formatDuration(nowMs.value - ms)} ago<span class="hidden" aria-hidden="true"> (${exact})</span></time>`
}

/** Shows the age of a time that the API has written as text. @param {string} time */
export function showAge(time) {
  return html`<${Ago} ms=${Date.parse(time)} />`
}

/** @param {{ kind: 'Cpu' | 'Memory', used: number | undefined, total: number }} props */
export function Meter({ kind, used, total }) {
  const share = total > 0 ? Math.min(1, (used ?? 0) / total) : 0
  const format = kind === 'Cpu' ? formatCores : formatBytes
  return html`
    <span class="meter ${share > NEARLY_FULL ? 'waiting' : ''}">
      <span>${kind === 'Cpu' ? 'CPU' : kind}</span>
      <span class="number">${used === undefined ? '–' : format(used)} / ${format(total)}</span>
      <span class="bar"><i style=${{ width: `${100 * share}%` }} /></span>
    </span>`
}

/** Shows a `tsswarm` command for copying. @param {{ words: readonly string[] }} props */
export function Command({ words }) {
  return html`<${Copyable} text=${formatCommand(words)} what="command" />`
}

/** @param {{ text: string, what: string }} props */
export function Copyable({ text, what }) {
  const [copied, setCopied] = useState('')
  const copy = async () => {
    await navigator.clipboard.writeText(text)
    setCopied(text)
  }
  return html`
    <div class="copyable ${what}">
      <code>${text}</code>
      <button type="button" class="plain" aria-label=${copied === text ? 'Copied' : `Copy the ${what}`} onClick=${copy}>
        <${Icon} name=${copied === text ? 'running' : 'copy'} />
      </button>
    </div>`
}

/** @param {{ title: string, words?: readonly string[], children?: ComponentChildren }} props */
export function Empty({ title, words, children }) {
  return html`
    <div class="card empty">
      <h2>${title}</h2>
      ${children && html`<p class="muted">${children}</p>`}
      ${words && html`<${Command} words=${words} />`}
    </div>`
}

/** @param {{ error: string }} props */
export function ErrorBox({ error }) {
  return error ? html`<p class="box failed" role="alert">${error}</p>` : undefined
}

export function Loading() {
  return html`<p class="muted loading" role="status">Loading…</p>`
}
