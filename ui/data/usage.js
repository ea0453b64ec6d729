/** Polls how much CPU and memory the nodes and services use, and the requests of routes. */
import { signal } from '@preact/signals'
import { poll } from './activity.js'
import { call } from './api.js'

/** @type {import('../../rules/api/operations.ts').Reply<'GET /usage'>} */
const UNKNOWN = { Nodes: {}, Services: {}, Routes: [] }

export const usage = signal(UNKNOWN)

export function followUsage() {
  poll(5_000, async () => {
    usage.value = await call('GET /usage', {}).catch(() => UNKNOWN)
  })
}
