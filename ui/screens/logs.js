/**
 * Shows the merged logs of a service's tasks, or the log of a standalone container. It follows new
 * lines until the user scrolls up. A search runs on the nodes, and includes the logs of removed tasks.
 */
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import { searchLogs, useLogs } from '../data/logs.js'
import { html } from '../html.js'
import { splitStyles } from '../model/ansi.js'
import { nameOfNode, nameOfTask } from '../model/cluster-state.js'
import { escapeControls, plural } from '../model/format.js'
import { LINES_MAX } from '../model/log-lines.js'
import { hasEnded } from '../model/status.js'
import { readQuery, setQuery } from '../router.js'
import { Command, Loading } from '../widgets/basics.js'
import { QueryCheckbox, QueryInput, QuerySelect } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { sortTasks } from './task-table.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @import { Line } from '../model/log-lines.js' */
/** @import { ContainerProps } from './container.js' */
/** @import { TabProps } from './service.js' */
/** @typedef {Map<string, { name: string, colour: number }>} Sources */

/**
 * Log lines are rendered in blocks of this size, so that unchanged and off-screen blocks can be
 * skipped.
 */
const BLOCK_LINES = 100
const FIRST_LINES = 3_000
const TAIL_MAX = 1_000
/** Without a text to search for, this many lines of each task are shown. */
const LAST_LINES = 100
const END_PIXELS = 24
const TASK_COLOURS = [4, 2, 5, 3, 6]

/** @param {TabProps} props */
export function LogsTab({ state, service, tasks }) {
  if (readQuery('grep') !== '')
    return html`<${LogSearch} state=${state} kind="service" name=${service.Name} />`
  return html`<${FollowedLogs} ...${{ state, service, tasks }} />`
}

/** @param {TabProps} props */
function FollowedLogs({ state, service, tasks }) {
  const task = tasks.find(({ ID }) => ID === readQuery('task'))?.ID
  const placed = sortTasks(state, tasks).filter(({ Node }) => Node !== '')
  // Task names are cached, because a task's log lines stay on screen after the task is removed.
  const sources = useRef(/** @type {Sources} */ (new Map())).current
  for (const each of placed)
    if (!sources.has(each.ID)) {
      const colour = TASK_COLOURS[sources.size % TASK_COLOURS.length] ?? 0
      sources.set(each.ID, { name: nameOfTask(state, each), colour })
    }
  const options = placed.map((each) => [
    each.ID,
    `${nameOfTask(state, each)} on ${nameOfNode(state, each.Node)}${hasEnded(each) ? ` (${each.State})` : ''}`,
  ])
  const tail = task ? TAIL_MAX : Math.min(TAIL_MAX, Math.ceil(FIRST_LINES / (placed.length || 1)))
  return html`
    <div class="toolbar">
      <${QueryInput} name="find" label="Filter lines" />
      <${QuerySelect} name="task" label="Task" options=${[['', 'all tasks'], ...options]} />
      <${QueryCheckbox} name="wrap" label="Wrap lines" />
      <${SearchForm} />
    </div>
    <${LogView} key=${task} path=${task ? `/tasks/${task}` : `/services/${service.ID}`} name=${service.Name} ...${{ tail, sources }} />
    <${Command} words=${['service', 'logs', '--follow', task ?? service.Name]} />`
}

/** @param {{ onSearch?: () => void }} props */
function SearchForm({ onSearch }) {
  const [text, setText] = useState(readQuery('grep'))
  /** @param {Event} event */
  const onSubmit = (event) => {
    event.preventDefault()
    setQuery('grep', text)
    onSearch?.()
  }
  /** @param {{ currentTarget: HTMLInputElement }} event */
  const onInput = ({ currentTarget }) => setText(currentTarget.value)
  return html`
    <form class="row" role="search" onSubmit=${onSubmit}>
      <input type="search" aria-label="Text in all logs" placeholder="Text in all logs" value=${text} onInput=${onInput} />
      <button type="submit">Search logs</button>
    </form>`
}

/** The stack or service may have been removed. @param {{ state: ClusterState, kind: 'stack' | 'service', name: string }} props */
export function LogSearch({ state, kind, name }) {
  const grep = readQuery('grep')
  const tail = String(grep ? TAIL_MAX : LAST_LINES)
  const [round, setRound] = useState(0)
  const key = JSON.stringify([kind, name, grep, round])
  return html`
    <div class="toolbar">
      <${SearchForm} onSearch=${() => setRound(round + 1)} />
      <${QueryCheckbox} name="wrap" label="Wrap lines" />
    </div>
    <${Found} key=${key} ...${{ state, kind, name, grep, tail }} />
    <${Command} words=${[kind, 'logs', '--tail', tail, ...(grep ? [`--grep=${grep}`] : []), name]} />`
}

/** @param {{ state: ClusterState, kind: string, name: string, grep: string, tail: string }} props */
function Found({ state, kind, name, grep, tail }) {
  const { value, error } = useLoaded(
    (signal) => searchLogs({ [kind]: name, grep, tail }, signal),
    [],
  )
  if (error) return html`<p class="box failed" role="status">${error}</p>`
  if (value === undefined) return html`<${Loading} />`
  const { lines, missing } = value
  /** @type {Sources} */
  const sources = new Map()
  for (const line of lines) {
    if (sources.has(line.task)) continue
    const task = state.tasks.get(line.task)
    const colour = TASK_COLOURS[sources.size % TASK_COLOURS.length] ?? 0
    sources.set(line.task, { name: task ? nameOfTask(state, task) : (line.name ?? ''), colour })
  }
  const blocks = Map.groupBy(lines, ({ number }) => Math.floor(number / BLOCK_LINES))
  return html`
    ${missing.map((text) => html`<p class="box failed" role="status">${text}</p>`)}
    <div class="card logs">
      <div class="row">
        <span class="muted">${plural(lines.length, 'line')}, at most the last ${tail} of each task${lines.length === LINES_MAX && ', older ones were dropped'}</span>
        <span class="row end"><button onClick=${() => download(`${name}.log`, lines, sources)}>Download</button></span>
      </div>
      <div class="pane ${readQuery('wrap') && 'wrap'}" role="log" aria-live="off" aria-label="Log lines" tabindex="0">
        ${[...blocks].map(([key, own]) => html`<${Block} key=${key} lines=${own} find=${grep.toLowerCase()} sources=${sources} hasDate />`)}
        ${lines.length === 0 && html`<p class="muted">${grep ? 'No line contains this text. Case matters.' : 'No output yet.'}</p>`}
      </div>
    </div>`
}

/** @param {ContainerProps} props */
export function ContainerLogsTab({ node, name, details: { Id, State } }) {
  // The stream ends when the container stops, so each start needs a new one.
  return html`
    <div class="toolbar">
      <${QueryInput} name="find" label="Filter lines" />
      <${QueryCheckbox} name="wrap" label="Wrap lines" />
    </div>
    <${LogView} key=${State.StartedAt} path=${`/containers/${Id}`} node=${node.ID} name=${name} tail=${TAIL_MAX} sources=${new Map()} />
    <${Command} words=${['--node', node.Name, 'container', 'logs', '--follow', name]} />`
}

/** @param {{ path: string, node?: string, name: string, tail: number, sources: Sources }} props */
function LogView({ path, node, name, tail, sources }) {
  const { lines: live, error } = useLogs(path, tail, node)
  /** A frozen copy of the log lines, shown while the user has paused the log or scrolled up. */
  const [held, setHeld] = useState(/** @type {Line[] | undefined} */ (undefined))
  const pane = useRef(/** @type {HTMLElement | null} */ (null))
  const lastTop = useRef(0)
  const find = readQuery('find').toLowerCase()
  const all = held ?? live
  const lines = useMemo(
    () => all.filter(({ plain }) => !find || plain.toLowerCase().includes(find)),
    [all, find],
  )
  useLayoutEffect(() => {
    if (held || !pane.current) return
    pane.current.scrollTop = pane.current.scrollHeight
    lastTop.current = pane.current.scrollTop
  })
  /** @param {{ currentTarget: HTMLElement }} event */
  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) => {
    const isAtEnd = scrollHeight - scrollTop - clientHeight < END_PIXELS
    if (!held && !isAtEnd && scrollTop < lastTop.current) setHeld(live)
    lastTop.current = scrollTop
  }
  const missed = (live.at(-1)?.number ?? -1) - (all.at(-1)?.number ?? -1)
  const blocks = Map.groupBy(lines, ({ number }) => Math.floor(number / BLOCK_LINES))
  return html`
    <div class="card logs">
      <div class="row">
        <span class="muted">${plural(lines.length, 'line')}${all.length === LINES_MAX && ', older ones were dropped'}</span>
        ${error && html`<span class="error" role="status">${error}. Reconnecting…</span>`}
        <span class="row end">
          <button class=${held && 'primary'} onClick=${() => setHeld(held ? undefined : live)}>
            ${held ? `Follow${missed > 0 ? ` (${missed} new)` : ''}` : 'Pause'}
          </button>
          <button onClick=${() => download(`${name}.log`, lines, sources)}>Download</button>
        </span>
      </div>
      <div class="pane ${readQuery('wrap') && 'wrap'}" ref=${pane} role="log" aria-live="off" aria-label="Log lines" tabindex="0" onScroll=${onScroll}>
        ${[...blocks].map(([key, own]) => html`<${Block} key=${key} lines=${own} ...${{ sources, find }} />`)}
        ${lines.length === 0 && html`<p class="muted">${find ? 'No line matches the filter.' : 'No output yet.'}</p>`}
      </div>
    </div>`
}

/** @param {{ lines: Line[], sources: Sources, find: string, hasDate?: boolean }} props */
function Block({ lines, sources, find, hasDate = false }) {
  const isNamed = lines.every(({ task }) => sources.has(task))
  return useMemo(
    () =>
      html`<div class="block" style=${{ '--lines': lines.length }}>${lines.map((line) => showLine(line, sources, find, hasDate))}</div>`,
    [lines[0], lines.at(-1), lines.length, find, isNamed],
  )
}

/** @param {Line} line @param {Sources} sources @param {string} find @param {boolean} hasDate */
function showLine({ number, time, task, text, isError }, sources, find, hasDate) {
  const source = sources.get(task)
  return html`
    <div key=${number} class=${isError ? 'stderr' : undefined}>
      <time title=${time}>${hasDate && `${new Date(time).toDateString().slice(4, 10)} `}${time && new Date(time).toTimeString().slice(0, 8)}</time>${' '}
      <b class="ansi-${source?.colour}" title=${task}>${source?.name ?? task.slice(0, 12)}</b>${' '}
      ${splitStyles(text).map((part) => html`<span class="ansi-${part.colour} ${part.isBold ? 'bold' : ''}">${markMatches(part.text, find)}</span>`)}
    </div>`
}

/** @param {string} text @param {string} find */
function markMatches(text, find) {
  const at = find ? text.toLowerCase().indexOf(find) : -1
  if (at < 0) return text
  const end = at + find.length
  return html`${text.slice(0, at)}<mark>${text.slice(at, end)}</mark>${text.slice(end)}`
}

/** @param {string} name @param {Line[]} lines @param {Sources} sources */
function download(name, lines, sources) {
  const texts = lines.map(({ time, task, plain }) =>
    escapeControls(`${time} ${sources.get(task)?.name ?? task} ${plain}\n`),
  )
  const href = URL.createObjectURL(new Blob(texts, { type: 'text/plain' }))
  Object.assign(document.createElement('a'), { href, download: name }).click()
  URL.revokeObjectURL(href)
}
