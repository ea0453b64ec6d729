/**
 * Generates the rules for certificates on demand, and reads their table. HAProxy notes the name of
 * each handshake that only the route `*` matches, and that has no certificate or an old one. The
 * daemon asks the route's service about it, and tells the managers
 * (`node/host/router/approvals.ts`). A handshake without a certificate waits until the daemon has
 * marked its name as settled.
 */
import type { RouterCertificate } from '../../proto/gen/routes.ts'
import { formatLookup, MAPS, ON_DEMAND } from './maps.ts'
import type { PlannedRoute, RoutePlan } from './route-plan.ts'
import { formatSection, quote } from './syntax.ts'

export const APPROVAL_SOCKET = 'approval.sock'
export const IS_APPROVAL = '{ fe_name approval }'

const TABLE = 'wanted'
export const WANTED_COMMAND: string = `show table ${TABLE} data.gpt0 eq 0`
/** Forgets the names for which no handshake waits, so that a refused one is asked again. */
export const FORGET_COMMAND: string = `clear table ${TABLE}`
/** The renewal time of a user's certificate, in seconds. */
const NEVER_S = 2 ** 40

export function findApprover({ routes }: RoutePlan): PlannedRoute | undefined {
  return routes.find(({ route, fault }) => route.approvalPath !== '' && fault === undefined)
}

/** Returns the actions for the frontend that reads the name. `liveMap` has the renewal times. */
export function formatWaiting(plan: RoutePlan, liveMap: string): readonly string[] {
  const isWanted = `{ var(txn.orderer) -m str ${ON_DEMAND} } { var(txn.host) -m reg ${quote('^[a-z0-9-]+[.][a-z0-9.-]+$')} }`
  const isCertified = '{ var(txn.renew) -m found }'
  return [
    ...formatLookup(plan, { into: 'txn.orderer', map: MAPS.hosts }),
    `set-var(txn.renew) var(txn.host),regsub(^[^.]+,*),map_str(${liveMap}) if ${isWanted}`,
    `set-var(txn.renew) var(txn.host),map_str(${liveMap}) if ${isWanted}`,
    // In a condition, `date` would hold the handshake until the delay ends, because it can change.
    `set-var(txn.now) date if ${isWanted}`,
    `track-sc2 var(txn.host) table ${TABLE} if ${isWanted} !${isCertified} || ${isWanted} { var(txn.now),sub(txn.renew) ge 0 }`,
    `lua.certificate if ${isWanted} !${isCertified}`,
  ]
}

/** Returns the table, and the frontend through which the daemon reaches the route's tasks. */
export function formatApproval({ name }: PlannedRoute): readonly string[] {
  return [
    formatSection(`backend ${TABLE} from tcp`, [
      'stick-table type string len 254 size 1k expire 1m store gpt0',
    ]),
    formatSection('frontend approval from http', [
      `bind unix@${APPROVAL_SOCKET} mode 600`,
      `default_backend ${name}`,
    ]),
  ]
}

/** Returns the time of each host's renewal in seconds. */
export function listRenewals(
  certificates: Iterable<RouterCertificate>,
): readonly (readonly [host: string, seconds: string])[] {
  return [...certificates].flatMap(({ hosts, renewMs }) =>
    hosts
      .filter((host) => /^[*a-z\d-]+\.[a-z\d.-]+$/.test(host))
      .map((host) => [host, String(Math.floor(renewMs / 1_000) || NEVER_S)] as const),
  )
}

export function parseWanted(answer: string): readonly string[] {
  return [...answer.matchAll(/ key=([a-z\d.-]+) /g)].map(([, host = '']) => host)
}

export function formatSettling(host: string): string {
  return `set table ${TABLE} key ${host} data.gpt0 1`
}
