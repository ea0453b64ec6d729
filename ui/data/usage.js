/** Polls how much CPU and memory the nodes and services use. */
import { signal } from '@preact/signals'
import { poll } from './activity.js'
import { ask } from './api.js'

/** @typedef {Record<string, { Cpu: number, Memory: number }>} UsageById */

/** @type {{ Nodes: UsageById, Services: UsageById }} */
const UNKNOWN = { Nodes: {}, Services: {} }

export const usage = signal(UNKNOWN)

export function followUsage() {
  poll(5_000, async () => {
    usage.value = await ask('GET /tsswarm/v1/usage').catch(() => UNKNOWN)
  })
}
