/** Turns a service spec in Docker's JSON format into a list of readable settings. */
import { formatBytes, formatCores } from './format.js'

const DURATIONS = /(?:Delay|Monitor|Window|Interval|Timeout|Period)$/
const NANO = 1e9

/**
 * Returns the path and value of each non-empty setting. A list counts as one setting.
 * @param {unknown} value
 * @param {string} [path]
 * @returns {[string, unknown][]}
 */
export function listSettings(value, path = '') {
  if (Array.isArray(value)) return value.length === 0 ? [] : [[path, value]]
  if (value === null || value === undefined || value === '') return []
  if (typeof value !== 'object') return [[path, value]]
  return Object.entries(value).flatMap(([key, member]) =>
    listSettings(member, path === '' ? key : `${path}.${key}`),
  )
}

/** @type {(path: string, value: unknown) => string} */
export function formatSetting(path, value) {
  if (Array.isArray(value)) return value.map((item) => formatSetting(path, item)).join('\n')
  if (typeof value === 'object')
    return listSettings(value)
      .map(([key, member]) => `${key}=${formatSetting(key, member)}`)
      .join(' ')
  if (typeof value !== 'number') return String(value)
  if (DURATIONS.test(path)) return `${value / NANO} s`
  if (path.endsWith('Bytes')) return formatBytes(value)
  if (path.endsWith('NanoCPUs')) return `${formatCores(value / NANO)} cores`
  return path.endsWith('File.Mode') ? `0${value.toString(8)}` : String(value)
}

/**
 * Applies the flags `--env-add` and `--env-rm` to a list of environment variables.
 * @param {readonly string[]} env @param {readonly string[]} added @param {readonly string[]} removed
 */
export function editEnv(env, added, removed) {
  /** @param {string} entry */
  const nameOf = (entry) => entry.split('=')[0]
  const kept = env.filter((entry) => !removed.includes(nameOf(entry) ?? ''))
  return [...new Map([...kept, ...added].map((entry) => [nameOf(entry), entry])).values()]
}

/**
 * Hides the values of environment variables in a Compose file, and keeps its line numbers. The file
 * must have the layout that the manager writes: block mappings, indented by two spaces.
 * @param {string} file
 */
export function hideVariables(file) {
  /** The indentation of the variables' names, or 0 outside an `environment`. */
  let depth = 0
  const lines = file.split('\n').map((line) => {
    const indent = line.search(/[^ ]/)
    if (indent < 0) return line
    if (depth === 0 || indent < depth) {
      depth = /^ {4,}(?:- )?environment:$/.test(line) ? line.indexOf('environment') + 2 : 0
      return line
    }
    const colon = indent === depth ? line.indexOf(': ') : -1
    return `${line.slice(0, colon < 0 ? indent : colon + 2)}••••••`
  })
  return lines.join('\n')
}
