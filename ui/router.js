/**
 * Keeps the current screen and its options in the URL fragment, such as
 * `#/services/web/logs?find=error`, so that links can be shared and the back button works.
 */
import { signal } from '@preact/signals'

export const route = signal(readRoute())

addEventListener('hashchange', () => {
  route.value = readRoute()
})

function readRoute() {
  const [path = '', ...rest] = location.hash.slice(1).split('?')
  const parts = path.split('/').filter(Boolean)
  return { parts: parts.map(decodePart), query: new URLSearchParams(rest.join('?')) }
}

/** @param {string} part */
function decodePart(part) {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

/** @param {string[]} parts */
export function href(...parts) {
  return `#/${parts.map(encodeURIComponent).join('/')}`
}

/** @param {string} name */
export function readQuery(name) {
  return route.value.query.get(name) ?? ''
}

/**
 * Sets a query parameter in the URL without adding an entry to the browser's history. An empty
 * value removes the parameter.
 * @param {string} name
 * @param {string} value
 */
export function setQuery(name, value) {
  const { parts, query } = readRoute()
  if (value === '') query.delete(name)
  else query.set(name, value)
  history.replaceState(history.state, '', href(...parts) + (query.size > 0 ? `?${query}` : ''))
  route.value = readRoute()
}
