/** Ends a deployment with the addresses of its routes, and with what keeps them from working. */

import type { Reply } from '../../rules/api/operations.ts'
import type { RouteJson } from '../../rules/api/routes.ts'
import type { Invocation } from '../command.ts'
import { listCertificateWarnings } from './certificate-cell.ts'

const SHOWN_MAX = 10

export function listRouteWarnings(
  reply: Reply<'GET /routes'> | undefined,
  routes: readonly RouteJson[],
  nowMs: number,
): readonly string[] {
  const ofRoutes = routes.flatMap((route) => [
    route.Problem ?? '',
    ...listCertificateWarnings(route.Host, route.Certificate, nowMs),
  ])
  const warnings = new Set([...(reply?.Warnings ?? []), ...ofRoutes])
  return [...warnings].filter((text) => text !== '').map((text) => `warning: ${text}`)
}

/** `services` are IDs or names. The deployment has succeeded, so a failed request here is no error. */
export async function announceRoutes(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  services: readonly string[],
): Promise<void> {
  if (services.length === 0 || ['detach', 'quiet', 'json'].some(flags.has)) return
  const reply = await client.ask('GET /routes', {}).catch(() => undefined)
  const routes = (reply?.Routes ?? []).filter(
    (route) => services.includes(route.ServiceID) || services.includes(route.Service),
  )
  const shown = routes.slice(0, SHOWN_MAX)
  for (const route of shown) {
    const isPending = route.Certificate?.State === 'pending'
    world.print(`${route.URL}${isPending ? ' (its certificate is being ordered)' : ''}`)
  }
  if (routes.length > shown.length)
    world.print(`and ${routes.length - shown.length} more: see "tsswarm route ls"`)
  for (const warning of listRouteWarnings(reply, shown, world.nowMs())) world.warn(warning)
}
