/** Follows the logs of a service, a task or a container, and keeps their newest lines. Also searches logs. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { LINES_MAX, mergeLines, newLogParser } from '../model/log-lines.js'
import { isActive } from './activity.js'
import { formatRequest, keepFollowing, readChunks, send } from './api.js'

/** @import { Line, LogLine } from '../model/log-lines.js' */

/**
 * New log lines are rendered in batches at this interval, so that a chatty service does not block
 * the page.
 */
const SHOW_MS = 150
const FORMAT = 'stdout=1&stderr=1&timestamps=1&details=1'

/** @param {string} task @param {number} count @param {AbortSignal} signal */
export async function readLastLines(task, count, signal) {
  const response = await send(`GET /tasks/${task}/logs?${FORMAT}&tail=${count}`, { signal })
  return mergeLines([], newParser(response)(new Uint8Array(await response.arrayBuffer())))
}

/**
 * Searches on the nodes, also in the logs of removed tasks. `missing` says which logs were not read.
 * @param {{ stack?: string, service?: string, grep: string, tail: string }} wanted
 * @param {AbortSignal} signal
 */
export async function searchLogs(wanted, signal) {
  const request = formatRequest('GET /logs', { ...wanted, timestamps: true, details: true })
  const response = await send(request, { signal })
  const parse = newParser(response)
  /** @type {LogLine[]} */
  let found = []
  for await (const chunk of readChunks(response))
    found = [...found, ...parse(chunk)].slice(-LINES_MAX - 1)
  const missing = found.filter(({ task }) => task === '').map(({ text }) => text)
  return {
    lines: mergeLines(
      [],
      found.filter(({ task }) => task !== ''),
    ),
    missing,
  }
}

/** @param {Response} response */
function newParser(response) {
  return newLogParser(!response.headers.get('content-type')?.includes('raw-stream'))
}

/**
 * Follows a log, and returns its newest lines and any error.
 * @param {string} path the service, task or container, such as `/services/ID`
 * @param {number} tail how many existing lines to read per task
 * @param {string} [node] the node of a container
 */
export function useLogs(path, tail, node) {
  const [lines, setLines] = useState(/** @type {Line[]} */ ([]))
  const [error, setError] = useState('')
  /**
   * The timestamp of each task's newest log line. After a reconnect, the log resumes from there.
   */
  const newest = useRef(/** @type {Map<string, string>} */ (new Map()))
  useEffect(() => {
    if (!isActive.value) return undefined
    const stop = new AbortController()
    /** @type {LogLine[]} */
    let arrived = []
    const show = () => {
      if (arrived.length === 0) return
      const added = arrived
      arrived = []
      setLines((old) => mergeLines(old, added))
    }
    const follow = async () => {
      const known = new Map(newest.current)
      const query = `${FORMAT}&follow=1&tail=${tail}`
      const response = await send(`GET ${path}/logs?${query}`, {
        signal: stop.signal,
        ...(node && { node }),
      })
      setError('')
      const parse = newParser(response)
      for await (const chunk of readChunks(response)) {
        const fresh = parse(chunk).filter(
          ({ task, time }) => !time || time > (known.get(task) ?? ''),
        )
        for (const { task, time } of fresh) newest.current.set(task, time)
        arrived = [...arrived, ...fresh].slice(-LINES_MAX)
      }
      // The log of a task or a container ends with it, so there is no need to reconnect.
      if (!path.startsWith('/services/')) stop.abort()
    }
    void keepFollowing(stop.signal, follow, setError)
    const timer = setInterval(show, SHOW_MS)
    return () => {
      stop.abort()
      clearInterval(timer)
      show()
    }
  }, [isActive.value])
  return { lines, error }
}
