/**
 * Decides whether the page may keep connections to the manager open. A hidden tab closes its
 * streams, because browsers allow only six connections per server across all tabs.
 */
import { computed, effect, signal } from '@preact/signals'
import { isSignedOut } from './api.js'

const isVisible = signal(!document.hidden)

document.addEventListener('visibilitychange', () => {
  isVisible.value = !document.hidden
})

export const isActive = computed(() => isVisible.value && !isSignedOut.value)

/**
 * Runs `work` immediately and then periodically while the page is active.
 * @param {number} intervalMs
 * @param {() => Promise<void>} work
 */
export function poll(intervalMs, work) {
  let isBusy = false
  const run = async () => {
    if (isBusy) return
    isBusy = true
    await work()
    isBusy = false
  }
  effect(() => {
    if (!isActive.value) return undefined
    const timer = setInterval(run, intervalMs)
    queueMicrotask(run)
    return () => clearInterval(timer)
  })
}
