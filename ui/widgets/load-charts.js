/** CPU and memory usage charts for a node or a service. uPlot is loaded on demand. */
import { useEffect, useRef } from 'preact/hooks'
import { call } from '../data/api.js'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { formatBytes, formatCores } from '../model/format.js'
import { readQuery } from '../router.js'
import { Section } from './details.js'
import { QuerySelect } from './fields.js'
import { useLoaded } from './loading.js'
import { loadStyleSheet } from './style-sheet.js'

/** @import UPlot from 'uplot' */
/** @typedef {import('../../rules/api/operations.ts').Reply<'GET /usage/history'>} History */

const RANGES = [
  ['900', '15 minutes'],
  ['3600', '1 hour'],
  ['21600', '6 hours'],
  ['86400', '24 hours'],
]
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
  const shared = { Plot: library?.default, times: history?.Times, seconds: Number(seconds), error }
  return html`
    <${Section} title="Load" tools=${html`<${QuerySelect} name="range" label="Last" options=${RANGES} />`}>
      <div class="halves">
        <${Chart} ...${shared} title="CPU cores" values=${history?.Cpu} now=${now?.Cpu} format=${formatCores} />
        <${Chart} ...${shared} title="Memory" values=${history?.Memory} now=${now?.Memory} format=${formatBytes} steps=${BYTE_STEPS} />
      </div>
    <//>`
}

/**
 * @typedef {object} ChartProps
 * @property {typeof UPlot | undefined} Plot
 * @property {string} title
 * @property {number[]} [times]
 * @property {(number | null)[]} [values]
 * @property {number} [now]
 * @property {number} seconds
 * @property {string} error
 * @property {(amount: number) => string} format
 * @property {number[]} [steps] the permitted distances between the marks of the value axis
 */

/** @param {ChartProps} props */
function Chart(props) {
  const { Plot, title, times = [], values = [], now, seconds, error, format } = props
  const box = useRef(/** @type {HTMLElement | null} */ (null))
  const plot = useRef(/** @type {UPlot | undefined} */ (undefined))
  useEffect(() => {
    const element = box.current
    if (!Plot || !element) return undefined
    const chart = new Plot(newOptions(element, props), [[], []], element)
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

/** @param {HTMLElement} element @param {ChartProps} props @returns {UPlot.Options} */
function newOptions(element, { title, seconds, format, steps }) {
  // CSS cannot style a canvas, so the chart reads the theme's colours from the computed style of
  // its element.
  const style = getComputedStyle(element)
  const axis = {
    stroke: () => style.color,
    grid: { stroke: () => style.borderTopColor, width: 1 },
    ticks: { show: false },
    font: '12px system-ui',
  }
  /** @param {number} time */
  const formatTime = (time) => new Date(time * 1_000).toTimeString().slice(0, 5)
  return {
    width: element.clientWidth,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_, __, last) => (last ? [last - seconds, last] : [null, null]) },
      y: { range: (_, __, most) => [0, Math.max(1.15 * most, steps ? 2 ** 20 : 0.01)] },
    },
    axes: [
      { ...axis, size: 24, space: 70, values: (_, marks) => marks.map(formatTime) },
      {
        ...axis,
        size: 68,
        values: (_, marks) => marks.map(format),
        ...(steps && { incrs: steps }),
      },
    ],
    series: [
      { value: (_, time) => (time ? formatTime(time) : '') },
      {
        label: title,
        stroke: () => style.outlineColor,
        fill: () => style.caretColor,
        width: 1.5,
        value: (_, value) => (value === null ? '' : format(value)),
      },
    ],
  }
}
