/** Ends a deployment with the addresses of its routes, and with what keeps them from working. */
import { at, type Json, listAt, textAt, textsAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { listCertificateWarnings } from './certificate-cell.ts'

const SHOWN_MAX = 10

export function listRouteWarnings(
  reply: Json,
  routes: readonly Json[],
  nowMs: number,
): readonly string[] {
  const ofRoutes = routes.flatMap((route) => [
    textAt(route, 'Problem'),
    ...listCertificateWarnings(textAt(route, 'Host'), at(route, 'Certificate'), nowMs),
  ])
  const warnings = new Set([...textsAt(reply, 'Warnings'), ...ofRoutes])
  return [...warnings].filter((text) => text !== '').map((text) => `warning: ${text}`)
}

/** `services` are IDs or names. The deployment has succeeded, so a failed request here is no error. */
export async function announceRoutes(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  services: readonly string[],
): Promise<void> {
  if (services.length === 0 || ['detach', 'quiet', 'json'].some(flags.has)) return
  const reply = await client.get('/tsswarm/v1/routes').catch(() => undefined)
  const routes = listAt(reply, 'Routes').filter((route) =>
    ['ServiceID', 'Service'].some((field) => services.includes(textAt(route, field))),
  )
  const shown = routes.slice(0, SHOWN_MAX)
  for (const route of shown) {
    const isPending = textAt(route, 'Certificate', 'State') === 'pending'
    world.print(`${textAt(route, 'URL')}${isPending ? ' (its certificate is being ordered)' : ''}`)
  }
  if (routes.length > shown.length)
    world.print(`and ${routes.length - shown.length} more: see "tsswarm route ls"`)
  for (const warning of listRouteWarnings(reply, shown, world.nowMs())) world.warn(warning)
}
