/**
 * The usage charts of a node or a service, with marks for deployments, failovers and outages. uPlot
 * is loaded on demand.
 */
import { useEffect, useRef } from 'preact/hooks'
import { call } from '../data/api.js'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import {
  escapeControls,
  formatBytes,
  formatCores,
  formatDuration,
  plural,
} from '../model/format.js'
import { readQuery } from '../router.js'
import { Section } from './details.js'
import { QuerySelect } from './fields.js'
import { useLoaded } from './loading.js'
import { loadStyleSheet } from './style-sheet.js'

/** @import UPlot from 'uplot' */
/** @typedef {import('../../rules/api/operations.ts').Reply<'GET /usage/history'>} History */
/** @typedef {History['Marks'][number]} Mark */

const RANGES = [
  ['900', '15 minutes'],
  ['3600', '1 hour'],
  ['21600', '6 hours'],
  ['86400', '24 hours'],
  ['604800', '7 days'],
  ['2592000', '30 days'],
]
const DAY_SECONDS = 86_400
const MARK_TONES = { deployment: 'running', failover: 'failed', outage: 'waiting' }
/** The legend names a mark that is this near to the pointer, in pixels. */
const MARK_REACH = 5
const HEIGHT = 140
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power)

/** @param {{ kind: 'node' | 'service', id: string }} props */
export function LoadCharts({ kind, id }) {
  const [seconds = '900'] = RANGES.find(([each]) => each === readQuery('range')) ?? []
  const { value: library } = useLoaded(async () => {
    const [module] = await Promise.all([import('uplot'), loadStyleSheet('/ui/lib/uplot.css')])
    return module
  }, [])
  const { value: history, error } = useLoaded(
    (signal) => call('GET /usage/history', { [kind]: id, seconds: Number(seconds) }, { signal }),
    [id, seconds, usage.value],
  )
  const now = usage.value[kind === 'node' ? 'Nodes' : 'Services'][id]
  const { Times: starts = [], Marks: marks = [] } = history ?? {}
  const step = (starts[1] ?? 0) - (starts[0] ?? 0)
  // A mean stands in the middle of its interval, so that it does not rise long before its cause.
  const times = starts.map((start) => start + step / 2)
  const shared = { Plot: library?.default, times, marks, seconds: Number(seconds), error }
  const routes = usage.value.Routes.filter(({ Service }) => Service === id)
  /** @param {'Requests' | 'Errors'} key @param {string} title */
  const rateChart = (key, title) =>
    history?.[key] &&
    html`<${Chart} ...${shared} title=${title} values=${history[key]} now=${routes.reduce((sum, each) => sum + each[key], 0)} format=${formatCores} />`
  return html`
    <${Section} title="Load" tools=${html`<${QuerySelect} name="range" label="Last" options=${RANGES} />`}>
      <div class="halves">
        <${Chart} ...${shared} title="CPU cores" values=${history?.Cpu} now=${now?.Cpu} format=${formatCores} />
        <${Chart} ...${shared} title="Memory" values=${history?.Memory} now=${now?.Memory} format=${formatBytes} steps=${BYTE_STEPS} />
        ${rateChart('Requests', 'Requests per second')}
        ${rateChart('Errors', 'Errors per second')}
      </div>
      ${step > 0 && html`<${Key} marks=${marks} step=${step} />`}
    <//>`
}

/** Explains the charts, and lists the marks for those who use no pointer. @param {{ marks: readonly Mark[], step: number }} props */
function Key({ marks, step }) {
  const note = `Each point is a mean over ${formatDuration(step * 1_000)}.`
  if (marks.length === 0) return html`<p class="chart-key muted">${note}</p>`
  const counts = [...Map.groupBy(marks, ({ Kind }) => Kind)].map(
    ([kind, own]) =>
      html` <span class="chart-mark ${MARK_TONES[kind]}">${plural(own.length, kind)}</span>`,
  )
  return html`
    <details class="chart-key">
      <summary class="muted">${note}${counts}</summary>
      <ul>
        ${marks.toReversed().map(({ Time, Kind, Text }) => html`<li class="chart-mark ${MARK_TONES[Kind]}"><span class="muted">${formatMoment(Time)}</span> ${escapeControls(Text)}</li>`)}
      </ul>
    </details>`
}

/** @param {number} time in Unix seconds */
function formatClock(time) {
  return new Date(time * 1_000).toTimeString().slice(0, 5)
}

/** @param {number} time */
function formatDay(time) {
  return new Date(time * 1_000).toLocaleDateString('en', { month: 'short', day: 'numeric' })
}

/** @param {number} time */
function formatMoment(time) {
  return `${formatDay(time)} ${formatClock(time)}`
}

/**
 * @typedef {object} ChartProps
 * @property {typeof UPlot | undefined} Plot
 * @property {string} title
 * @property {number[]} [times]
 * @property {(number | null)[]} [values]
 * @property {readonly Mark[]} marks
 * @property {number} [now]
 * @property {number} seconds
 * @property {string} error
 * @property {(amount: number) => string} format
 * @property {number[]} [steps] the permitted distances between the ticks of the value axis
 */

/** @param {ChartProps} props */
function Chart(props) {
  const { Plot, title, times = [], values = [], now, seconds, error, format } = props
  const box = useRef(/** @type {HTMLElement | null} */ (null))
  const plot = useRef(/** @type {UPlot | undefined} */ (undefined))
  const marks = useRef(props.marks)
  marks.current = props.marks
  useEffect(() => {
    const element = box.current
    if (!Plot || !element) return undefined
    const chart = new Plot(newOptions(element, props, marks), [[], []], element)
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    )
    observer.observe(element)
    plot.current = chart
    return () => {
      observer.disconnect()
      chart.destroy()
    }
  }, [Plot, seconds])
  useEffect(() => plot.current?.setData([times, values]), [Plot, seconds, props.values])
  const known = values.filter((value) => value !== null)
  const peak = known.length > 0 ? `peak ${format(Math.max(...known))}` : 'no data yet'
  return html`
    <figure class="card chart">
      <figcaption class="row">
        <span class="muted">${title}</span><strong>${now === undefined ? '–' : format(now)}</strong>
        <span class="muted end">${error || peak}</span>
      </figcaption>
      <div ref=${box} aria-hidden="true" />
    </figure>`
}

/**
 * @param {HTMLElement} element
 * @param {ChartProps} props
 * @param {{ current: readonly Mark[] }} marks
 * @returns {UPlot.Options}
 */
function newOptions(element, { title, seconds, format, steps }, marks) {
  // CSS cannot style a canvas, so the chart reads the theme's colours from the computed style of
  // its element.
  const style = getComputedStyle(element)
  const axis = {
    stroke: () => style.color,
    grid: { stroke: () => style.borderTopColor, width: 1 },
    ticks: { show: false },
    font: '12px system-ui',
  }
  const isLong = seconds > DAY_SECONDS
  return {
    width: element.clientWidth,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: {
        range: ({ data: [times] }, first, last) => {
          const end = last + ((times[1] ?? first) - first) / 2
          return last ? [end - seconds, end] : [null, null]
        },
      },
      y: { range: (_, __, most) => [0, Math.max(1.15 * most, steps ? 2 ** 20 : 0.01)] },
    },
    hooks: { draw: [(chart) => drawMarks(chart, marks.current)] },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        values: (_, ticks) => ticks.map(isLong ? formatDay : formatClock),
        ...(isLong && { incrs: [1, 2, 5, 10, 15].map((days) => days * DAY_SECONDS) }),
      },
      {
        ...axis,
        size: 68,
        values: (_, ticks) => ticks.map(format),
        ...(steps && { incrs: steps }),
      },
    ],
    series: [
      { value: (_, time) => (time ? (isLong ? formatMoment : formatClock)(time) : '') },
      {
        label: title,
        stroke: () => style.outlineColor,
        fill: () => style.caretColor,
        width: 1.5,
        // A line cannot show a point that has gaps on both sides.
        points: { show: false, size: 4, fill: () => style.outlineColor, filter: listLonePoints },
        value: (chart, value) =>
          [value === null ? '' : format(value), findMarkText(chart, marks.current)].join(' '),
      },
    ],
  }
}

/** @param {UPlot} chart */
function listLonePoints({ data: [, values = []] }) {
  /** @param {number} at */
  const has = (at) => typeof values[at] === 'number'
  return Array.from(values, (_, at) => at).filter((at) => has(at) && !has(at - 1) && !has(at + 1))
}

/** @param {UPlot} chart @param {readonly Mark[]} marks */
function findMarkText(chart, marks) {
  const { left = -1 } = chart.cursor
  /** @param {Mark} mark */
  const distanceOf = ({ Time }) => Math.abs(chart.valToPos(Time, 'x') - left)
  const near = marks.filter((mark) => left >= 0 && distanceOf(mark) <= MARK_REACH)
  const [nearest] = near.sort((one, other) => distanceOf(one) - distanceOf(other))
  return nearest ? `· ${escapeControls(nearest.Text)}` : ''
}

/** Puts a line for each mark behind the plot. @param {UPlot} chart @param {readonly Mark[]} marks */
function drawMarks(chart, marks) {
  const lines = marks.flatMap(({ Time, Kind }) => {
    const left = chart.valToPos(Time, 'x')
    const line = document.createElement('i')
    line.className = MARK_TONES[Kind]
    line.style.left = `${left}px`
    return left >= 0 ? [line] : []
  })
  chart.under.replaceChildren(...lines)
}
