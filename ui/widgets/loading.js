/** Loads data and code for components. */
import { useEffect, useState } from 'preact/hooks'
import { messageOf } from '../data/api.js'
import { html } from '../html.js'
import { ErrorBox, Loading } from './basics.js'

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
      component = await load()
    }, [])
    if (component) return html`<${component} ...${props} />`
    return error ? html`<${ErrorBox} error=${`${error}. Reload the page.`} />` : showMeanwhile()
  }
}
