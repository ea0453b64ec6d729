/** Follows a newline-delimited JSON stream, such as the event stream, and keeps the newest rows. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { isActive } from './activity.js'
import { keepFollowing, readJsonLines, send } from './api.js'

const ROWS_MAX = 2_000
const SHOW_MS = 250

/**
 * Follows a stream and returns its rows, newest first. The rows are undefined until the manager
 * responds.
 * @template Line, Row
 * @param {string} key changing the key starts a new list
 * @param {(newest: Row | undefined) => string} request builds the request for newer lines
 * @param {(line: Line) => Row | []} toRow
 */
export function useNewestRows(key, request, toRow) {
  const [rows, setRows] = useState(/** @type {Row[] | undefined} */ (undefined))
  const [error, setError] = useState('')
  const known = useRef({ key, rows })
  useEffect(() => {
    if (!isActive.value) return undefined
    if (known.current.key !== key) known.current = { key, rows: undefined }
    const own = known.current
    const stop = new AbortController()
    const follow = async () => {
      /** @type {AsyncGenerator<Line[]>} */
      const stream = readJsonLines(await send(request(own.rows?.[0]), { signal: stop.signal }))
      setError('')
      own.rows ??= []
      for await (const lines of stream)
        own.rows = [...lines.flatMap(toRow).reverse(), ...own.rows].slice(0, ROWS_MAX)
    }
    void keepFollowing(stop.signal, follow, (reason) => setError(`${reason}. Reconnecting…`))
    const timer = setInterval(() => setRows(own.rows), SHOW_MS)
    return () => {
      stop.abort()
      clearInterval(timer)
    }
  }, [key, isActive.value])
  return { rows, error }
}
