/** Keeps the cluster state up to date from the `GET /tsswarm/v1/overview` stream. */
import { batch, computed, effect, signal } from '@preact/signals'
import { applyLine } from '../model/cluster-state.js'
import { route } from '../router.js'
import { isActive } from './activity.js'
import { callForLines, keepFollowing } from './api.js'

/** @import { OverviewLine } from '../../rules/api/cluster.ts' */
/** @import { ClusterState } from '../model/cluster-state.js' */

/**
 * The manager sends a line at least every 5 s, so a stream that is silent for this long is
 * considered dead.
 */
const SILENCE_MS = 15_000

export const cluster = signal(/** @type {ClusterState | undefined} */ (undefined))
/**
 * Set while the connection to the manager is down. `sinceMs` is the time of the last known state.
 */
export const outage = signal(
  /** @type {{ sinceMs: number, reason: string } | undefined} */ (undefined),
)
/** The current time on the manager's clock, which may differ from the browser's. */
export const nowMs = signal(Date.now())
export const problems = computed(() =>
  [...(cluster.value?.problems.values() ?? [])].sort((a, b) => a.Rank - b.Rank),
)

let offsetMs = 0
let lastLineMs = Date.now()
let lastService = ''

/**
 * The service that the user viewed last. The cluster state stream includes the ended tasks of this
 * service. The value is kept when the user leaves the service's screen, because each change reopens
 * the stream.
 */
const history = computed(() => {
  const [section, name] = route.value.parts
  if (name !== undefined && (section === 'services' || section === 'jobs')) lastService = name
  return lastService
})

export function followCluster() {
  setInterval(() => {
    nowMs.value = Date.now() + offsetMs
  }, 1_000)
  effect(() => {
    if (!isActive.value) return undefined
    const stop = new AbortController()
    const service = history.value
    void keepFollowing(
      stop.signal,
      () => follow(service, stop.signal),
      (reason) => {
        outage.value = { sinceMs: lastLineMs, reason }
      },
    )
    return () => stop.abort()
  })
}

/** @param {string} history @param {AbortSignal} stop */
async function follow(history, stop) {
  const silence = new AbortController()
  const watch = () => setTimeout(() => silence.abort(new Error('no answer')), SILENCE_MS)
  let timer = watch()
  try {
    const signal = AbortSignal.any([stop, silence.signal])
    const stream = callForLines('GET /overview', { follow: true, history }, { signal })
    for await (const lines of stream) {
      clearTimeout(timer)
      timer = watch()
      batch(() => {
        for (const line of lines) receive(line, history)
      })
    }
  } finally {
    clearTimeout(timer)
  }
}

/** @param {OverviewLine} line @param {string} history */
function receive(line, history) {
  lastLineMs = line.Time
  offsetMs = line.Time - Date.now()
  nowMs.value = line.Time
  outage.value = undefined
  cluster.value = applyLine(cluster.peek(), line, history)
}
