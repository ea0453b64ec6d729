/** Polls how much CPU and memory the nodes and services use, and the requests of routes. */
import { signal } from '@preact/signals'
import { poll } from './activity.js'
import { ask } from './api.js'

/** @import { RouteUsage } from '../model/routes.js' */
/** @typedef {Record<string, { Cpu: number, Memory: number }>} UsageById */

/** @type {{ Nodes: UsageById, Services: UsageById, Routes: RouteUsage[] }} */
const UNKNOWN = { Nodes: {}, Services: {}, Routes: [] }

export const usage = signal(UNKNOWN)

export function followUsage() {
  poll(5_000, async () => {
    usage.value = await ask('GET /tsswarm/v1/usage').catch(() => UNKNOWN)
  })
}
