/**
 * Generates the rules that refuse a path which a task could read differently than the router does.
 * Such a path could pass a route's authentication. The router never rewrites a path to make it safe,
 * because some applications need `%2F`, `//` or `;`. Instead it refuses:
 * - a `.` or `..` segment in any spelling, which browsers never send,
 * - a path that would belong to another route after decoding, and
 * - a path that differs from that of a guarded route only in case.
 */
import { formatLookup, MAPS, UNKNOWN } from './maps.ts'
import { isGuarded, type RoutePlan } from './route-plan.ts'
import { formatAnswer, quote, when } from './syntax.ts'

const SLASH = String.raw`/|\x5c|%(25)*(2f|5c)`
const DOT_SEGMENT = `(${SLASH})([.]|%(25)*2e){1,2}(${SLASH}|;|%(25)*(3b|3f|23|20|09)|$)`
const FORBIDDEN = quote(`${DOT_SEGMENT}|%00|[#[:space:][:cntrl:]]`)
/** Only a path that matches this needs the slower checks. */
export const IS_UNUSUAL: string = `{ path -m reg ${quote(String.raw`[%;#\x5c[:space:][:cntrl:]]|/[/.]`)} }`

const REFUSE = formatAnswer(400, 'the path is ambiguous')
const DECODE = String.raw`url_dec,regsub(\x5c,/,g)`
const DROP_PARAMETERS = 'regsub(;[^/]*,,g)'
/** Servers drop the parameters of a segment either after or before they decode the path. */
const READINGS = [`${DECODE},${DROP_PARAMETERS}`, `${DROP_PARAMETERS},${DECODE}`]

/** The action for a path that a route has changed. */
export const REFUSE_DOT_SEGMENTS: string = `${REFUSE} if { path -m reg -i ${FORBIDDEN} }`

/** Returns the actions for an unusual path whose route is in `txn.route`. */
export function formatPathGuard(plan: RoutePlan): readonly string[] {
  const isUnusual = '{ var(req.unusual) -m found }'
  return [
    `set-var(req.unusual) path if ${IS_UNUSUAL}`,
    `${REFUSE} if { var(req.unusual) -m reg -i ${FORBIDDEN} }`,
    `${REFUSE} if ${isUnusual} !{ var(req.unusual),url_dec -m found }`,
    ...READINGS.flatMap((reading, at) => {
      const [path, into] = [`req.reading${at}`, `req.route${at}`]
      return [
        `set-var(${path}) ${quote(`var(req.unusual),${reading},regsub(/+,/,g)`)}`,
        ...formatLookup(plan, { into, map: MAPS.routes, path, condition: isUnusual }),
        `${REFUSE} if { var(${into}),strcmp(txn.route) -m bool }`,
        ...formatCaseGuard(plan, path),
      ]
    }),
  ]
}

/**
 * Returns the actions that check the case of the path in the variable `path`. Many frameworks, such
 * as Express, ignore it.
 */
export function formatCaseGuard(plan: RoutePlan, path: string): readonly string[] {
  const [lower, into] = [`${path}_lower`, `${path}_guard`]
  const condition = `{ var(${lower}) -m found }`
  return when(
    plan.routes.some((each) => isGuarded(each) && each.route.path !== ''),
    `set-var(${lower}) var(${path}),lower`,
    ...formatLookup(plan, { into, map: MAPS.guards, path: lower, condition }),
    `${REFUSE} if { var(${into}),strcmp(txn.route) -m bool } !{ var(${into}) -m str open ${UNKNOWN} }`,
  )
}
