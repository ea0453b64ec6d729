/**
 * `GET /tsswarm/v1/overview` feeds the dashboard. It sends a compact form of the cluster state as
 * one JSON line. With `follow`, it then sends another line for each batch of changes.
 * `rules/api/overview.ts` defines the format.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { View } from '../../manager/store/view.ts'
import type { Input } from '../../rules/api/operations.ts'
import { acceptsGzip, gzipLive } from '../dashboard/gzip.ts'
import { OverviewFeed } from '../dashboard/overview-feed.ts'
import type { ApiRequest } from '../request.ts'
import type { Api, Route } from '../route.ts'
import { serveRaw } from '../serve.ts'
import { newTaskErrors } from './swarm/tasks.ts'

const PAUSE_MS_MIN = 200
const PAUSE_MS_MAX = 700
/**
 * The ratio of idle time to computing time in the dashboard stream, which caps the stream's CPU
 * usage. The stream pauses after each update, for at least `PAUSE_MS_MIN` and at most
 * `PAUSE_MS_MAX`.
 */
const PAUSE_FACTOR = 40

export const overviewRoutes: readonly Route[] = [
  serveRaw('GET /overview', async (api, ask, input) => {
    // Only managers can serve the overview. Read the cluster state now, so that a worker fails with
    // an HTTP error before the streaming reply starts.
    await api.backend.read('stale')
    const isPacked = acceptsGzip(ask)
    return {
      kind: 'stream',
      contentType: 'application/json',
      headers: { 'Cache-Control': 'no-store', ...(isPacked && { 'Content-Encoding': 'gzip' }) },
      open: (signal) => {
        const lines = streamLines(api, ask, input, signal)
        return isPacked ? gzipLive(lines) : lines
      },
    }
  }),
]

/**
 * Yields the JSON lines for the dashboard. They come from this manager's local state, so the
 * dashboard also works when the quorum is lost.
 */
async function* streamLines(
  { backend, wallMs }: Api,
  { caller }: ApiRequest,
  { follow, history = '' }: Input<'GET /overview'>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const feed = new OverviewFeed(history)
  let latest: View | undefined
  const stopWatching = backend.watch((deliveries, view) => {
    latest = view
    feed.note(deliveries)
  })
  try {
    const first = await backend.read('stale')
    while (!signal.aborted && backend.local().isManager) {
      const view = latest ?? first
      const startMs = performance.now()
      feed.noteProblems(backend.listProblems(caller))
      const line = feed.take({ view, explain: newTaskErrors(view) }, backend.local(), wallMs())
      const pauseMs = (performance.now() - startMs) * PAUSE_FACTOR
      if (line !== undefined) yield Buffer.from(line)
      if (!follow) return
      await sleep(Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, pauseMs)))
    }
  } finally {
    stopWatching()
  }
}
