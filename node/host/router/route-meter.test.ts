/** Tests that a router which cannot read its counters is silent, so that it does not seem idle. */
import { expect, test } from 'vitest'
import { silentLog } from '../../../lib/log.ts'
import { RouteMeter } from './route-meter.ts'

test.each([
  ['fails', () => Promise.reject(new Error('HAProxy does not answer'))],
  ['gives no counters', () => Promise.resolve([''])],
])('no report is sent while the worker %s', async (_, fail) => {
  let readings = 0
  const master = {
    findProcesses: () => Promise.resolve({ current: 1, old: [], reloads: 0 }),
    tell: () => (++readings < 5 ? fail() : Promise.resolve(['# pxname'])),
  }
  const reports = new RouteMeter(master, silentLog, 1).follow(new AbortController().signal)

  await reports.next()

  expect(readings).toBeGreaterThanOrEqual(5)
})
