/** Says what state a route and its certificate are in, and adds up their requests. */
import { formatDuration } from './format.js'

/** @import { CertificateJson } from '../../rules/api/routes.ts' */
/** @import { RouteUsage } from '../../rules/api/cluster.ts' */
/** @import { Route } from './cluster-state.js' */
/** @import { Status } from './status.js' */
/** @typedef {{ perSecond: number, errorShare: number, latencyMs: number }} Traffic */

/** @param {Route} route @returns {Status} */
export function statusOfRoute({ Redirect, HealthyTasks, DesiredTasks, Problem }) {
  if (Redirect) return { tone: 'running', word: 'redirect' }
  const word = `${HealthyTasks} of ${DesiredTasks}`
  if (HealthyTasks === 0) return { tone: DesiredTasks === 0 ? 'stopped' : 'failed', word }
  return { tone: HealthyTasks < DesiredTasks || Problem ? 'waiting' : 'running', word }
}

/** @param {CertificateJson} certificate @param {number} nowMs @returns {Status} */
export function statusOfCertificate({ State, ExpiresAt = '', Problem }, nowMs) {
  const left = formatDuration(Date.parse(ExpiresAt) - nowMs)
  if (State === 'valid') return { tone: Problem ? 'waiting' : 'running', word: `valid for ${left}` }
  if (State === 'expiring') return { tone: 'failed', word: `expires in ${left}` }
  return { tone: State === 'pending' ? 'starting' : 'failed', word: State }
}

/** Returns the route's address, unless a browser cannot open it. @param {Route} route */
export function findAddress({ URL }) {
  return /^https?:\/\/[^*]/.test(URL) ? URL : undefined
}

/**
 * Adds up the requests that have the same key. A key without requests is left out.
 * @param {readonly RouteUsage[]} usage
 * @param {(each: RouteUsage) => string} getKey
 * @returns {ReadonlyMap<string, Traffic>}
 */
export function sumTraffic(usage, getKey) {
  const busy = usage.filter(({ Requests }) => Requests > 0)
  return new Map(
    [...Map.groupBy(busy, getKey)].map(([key, own]) => {
      /** @param {(each: RouteUsage) => number} read */
      const sum = (read) => own.reduce((total, each) => total + read(each), 0)
      const perSecond = sum(({ Requests }) => Requests)
      const errorShare = sum(({ Errors }) => Errors) / perSecond
      const latencyMs = sum(({ Requests, Latency }) => Requests * Latency) / perSecond
      return [key, { perSecond, errorShare, latencyMs }]
    }),
  )
}

/** Keeps two digits of a small number, so that it does not look like 0. @param {number} amount */
export function formatFigure(amount) {
  return (amount < 10 ? Number(amount.toPrecision(2)) : Math.round(amount)).toLocaleString('en', {
    maximumFractionDigits: 6,
  })
}
