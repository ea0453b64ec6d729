/** Loads data and code for components. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { isActive } from '../data/activity.js'
import { messageOf } from '../data/api.js'
import { html } from '../html.js'
import { ErrorBox, Loading } from './basics.js'

const POLL_MS = 5_000
const RELOAD_GAP_MS = 10_000

/**
 * Calls `load` whenever an input changes. The previous value is kept until the next one arrives.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {readonly unknown[]} inputs
 */
export function useLoaded(load, inputs) {
  const [result, setResult] = useState(/** @type {{ value?: T, error: string }} */ ({ error: '' }))
  useEffect(() => {
    const stop = new AbortController()
    load(stop.signal).then(
      (value) => stop.signal.aborted || setResult({ value, error: '' }),
      (error) => stop.signal.aborted || setResult({ error: messageOf(error) }),
    )
    return () => stop.abort()
  }, [...inputs])
  return result
}

/**
 * Like `useLoaded`, but also loads on `reload`, and `everyMs` after each answer unless that is 0. The
 * last value outlasts an error, so that an open dialog keeps its input.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {readonly unknown[]} inputs
 */
export function usePolled(load, inputs, everyMs = POLL_MS) {
  const [round, setRound] = useState(0)
  const reload = () => setRound((old) => old + 1)
  const result = useLoaded(load, [...inputs, round])
  const last = useRef(result.value)
  last.current = result.value ?? last.current
  const hasAnswer = result.value !== undefined || result.error !== ''
  useEffect(() => {
    if (everyMs === 0 || !hasAnswer || !isActive.value) return undefined
    const timer = setTimeout(reload, everyMs)
    return () => clearTimeout(timer)
  }, [result, isActive.value])
  return { value: last.current, error: result.error, reload }
}

/**
 * Returns a component whose code is loaded when it is first shown.
 * @param {() => Promise<unknown>} load
 * @param {() => unknown} [showMeanwhile]
 */
export function lazy(load, showMeanwhile = Loading) {
  /** @type {unknown} */
  let component
  /** @param {object} props */
  return function Lazy(props) {
    const { error } = useLoaded(async () => {
      component = await load().catch(reloadPage)
    }, [])
    if (component) return html`<${component} ...${props} />`
    return error ? html`<${ErrorBox} error=${`${error}. Reload the page.`} />` : showMeanwhile()
  }
}

/**
 * A browser does not ask again for a script that has failed, for example while its network changed.
 * Throws the error if a reload has just not helped, or if the manager does not answer.
 * @param {unknown} error
 */
async function reloadPage(error) {
  const [navigation] = performance.getEntriesByType('navigation')
  const isReload = navigation instanceof PerformanceNavigationTiming && navigation.type === 'reload'
  if (isReload && performance.now() < RELOAD_GAP_MS) throw error
  const reply = await fetch(location.pathname, { cache: 'no-store' }).catch(() => undefined)
  if (!reply?.ok) throw error
  location.reload()
}
