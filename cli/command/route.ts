/** `tsswarm route` lists the routes of services, and changes their settings (docs/routes.md). */

import type { CommandSpec, Invocation } from '../command.ts'
import { listRouteWarnings } from '../route/announce.ts'
import { formatCertificate } from '../route/certificate-cell.ts'
import { printSettings, updateCommand } from '../route/settings.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_NAMES_FLAG } from '../text/list.ts'

export const routeCommands: readonly CommandSpec[] = [
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List routes with their services, healthy tasks and certificates',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
    examples: ['tsswarm route ls'],
    run: listRoutes,
  },
  {
    name: 'inspect',
    summary: 'Show the settings of routers and certificates',
    args: '',
    flags: [],
    examples: ['tsswarm route inspect'],
    run: async (given) => printSettings(given, await given.client.ask('GET /routing', {})),
  },
  updateCommand,
]

async function listRoutes({ flags, world, client }: Invocation): Promise<void> {
  const reply = await client.ask('GET /routes', {})
  const routes = reply.Routes
  const nowMs = world.nowMs()
  printListing(world, flags, {
    rows: routes.map((route) => {
      const [port, redirect] = [route.Port ?? 0, route.Redirect ?? '']
      return {
        Name: route.Name,
        URL: route.URL,
        Service: `${route.Service}${port > 0 ? `:${port}` : ''}`,
        Healthy: redirect ? 'redirect' : `${route.HealthyTasks}/${route.DesiredTasks}`,
        Certificate: formatCertificate(route.Certificate, nowMs),
        Issuer: route.Certificate?.Issuer ?? '',
        Login: route.Logins?.map((login) => login.replace(/:.*/, '')).join(', ') ?? '',
      }
    }),
    headings: {
      Name: 'ROUTE',
      URL: 'URL',
      Service: 'SERVICE',
      Healthy: 'HEALTHY',
      Certificate: 'CERTIFICATE',
      Issuer: 'ISSUER',
      Login: 'LOGIN',
    },
    columns: [
      { cell: '{{.Name}}', weight: 5 },
      { cell: '{{.Service}}', weight: 4 },
      { cell: '{{.Healthy}}', weight: 3 },
      ...(routes.some(({ Logins }) => Logins) ? [{ cell: '{{.Login}}', weight: 3 }] : []),
      { cell: '{{.Certificate}}', weight: 2 },
      { cell: '{{.Issuer}}', weight: 1 },
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', service: 'Service', healthy: 'Healthy', certificate: 'Certificate' },
    configKey: 'routesFormat',
    objects: routes,
  })
  const { Address, Holders = [] } = reply.Floating ?? {}
  const isPlain = !['quiet', 'json', 'format'].some(flags.isGiven)
  if (reply.Routers?.[0] !== undefined && routes.length > 0 && isPlain)
    world.print(
      `\nOnly these nodes answer for routes: ${reply.Routers.join(', ')}.\nChoose others with "tsswarm route update --node-label KEY", or all with --node-label '*'.`,
    )
  if (Address !== undefined && isPlain)
    world.print(`\nThe floating address ${Address} is on ${Holders.join(' and ') || 'no node'}.`)
  for (const warning of listRouteWarnings(reply, routes, nowMs)) world.warn(warning)
}
