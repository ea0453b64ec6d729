/** `tsswarm route update` shows and changes the settings of the routers and of ACME. */

import { at, type Json, objectAt, setAt, textAt } from '../../lib/json/json.ts'
import { emptyRoute, type Route } from '../../proto/gen/routes.ts'
import type { Reply } from '../../rules/api/operations.ts'
import type { AcmeJson, RoutingJson } from '../../rules/api/routes.ts'
import { formatLoosened, listLoosened } from '../../rules/routes/guards.ts'
import { parseHost } from '../../rules/routes/parse-route.ts'
import { DEFAULT_ROUTERS, HEADER_BYTES } from '../../rules/routes/route.ts'
import { parseClients } from '../../rules/routes/route-options.ts'
import { parseMiddleware, parsePreviewLogin } from '../../rules/routes/routing-spec.ts'
import type { CommandSpec, Flags, Invocation } from '../command.ts'
import { editLabels } from '../service/label.ts'
import { readListEdit } from '../service/list-edit.ts'
import { readPem, readText } from '../text/read-text.ts'
import { parseBytes, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { listRouteWarnings } from './announce.ts'

const DIRECTORIES: Readonly<Record<string, string>> = {
  letsencrypt: '',
  'letsencrypt-staging': 'https://acme-staging-v02.api.letsencrypt.org/directory',
}

type Setting = {
  readonly name: string
  /** The name of the flag's value in the help. A setting without one is on or off. */
  readonly value?: string
  readonly help: string
  readonly path: readonly [keyof RoutingJson] | readonly ['ACME', keyof AcmeJson]
  /** The command prints this text if the setting is empty. */
  readonly unset: string
  readonly parse?: (text: string, name: string) => Json
  readonly isHidden?: boolean
}

const SETTINGS: readonly Setting[] = [
  {
    name: 'node-label',
    value: 'KEY[=VALUE]',
    help: "Route only on the nodes with this label, or on all with '*'",
    path: ['NodeLabel'],
    unset: `(the first ${DEFAULT_ROUTERS} nodes)`,
  },
  {
    name: 'http-port',
    value: 'PORT',
    help: 'Port for HTTP',
    path: ['HTTPPort'],
    unset: '80',
    parse: parseCount,
  },
  {
    name: 'https-port',
    value: 'PORT',
    help: 'Port for HTTPS',
    path: ['HTTPSPort'],
    unset: '443',
    parse: parseCount,
  },
  {
    name: 'floating-address',
    value: 'IP',
    help: 'Address that moves to a healthy router',
    path: ['FloatingAddress'],
    unset: '',
  },
  {
    name: 'floating-hook',
    value: 'PROGRAM',
    help: 'Program on the routers that tells the provider where that address is',
    path: ['FloatingHook'],
    unset: '',
  },
  {
    name: 'api-host',
    value: 'HOST',
    help: 'Serve the API under this name with a public certificate; callers need a token',
    path: ['APIHost'],
    unset: '',
  },
  {
    name: 'preview-login',
    value: 'SERVICE:PORT/PATH',
    help: 'Login service in front of all previews; login-header=NAME may follow after commas',
    path: ['PreviewLogin'],
    unset: '',
  },
  {
    name: 'proxy-protocol',
    help: 'Expect the PROXY protocol from trusted proxies',
    path: ['ProxyProtocol'],
    unset: 'false',
  },
  {
    name: 'client-header',
    value: 'NAME',
    help: 'Header in which trusted proxies name the client, such as Forwarded',
    path: ['ClientHeader'],
    unset: 'x-forwarded-for',
  },
  {
    name: 'max-header-size',
    value: 'SIZE',
    help: 'Room for the headers of a request or response',
    path: ['MaxHeaderBytes'],
    unset: String(HEADER_BYTES),
    parse: parseBytes,
  },
  {
    name: 'access-log',
    help: 'Log each request on its router',
    path: ['AccessLog'],
    unset: 'false',
  },
  {
    name: 'acme-directory',
    value: 'URL',
    help: 'Directory of the authority, or letsencrypt or letsencrypt-staging',
    path: ['ACME', 'Directory'],
    unset: 'letsencrypt',
    parse: (text) => (Object.hasOwn(DIRECTORIES, text) ? DIRECTORIES[text] : text),
  },
  {
    name: 'acme-email',
    value: 'ADDRESS',
    help: 'Contact for the authority',
    path: ['ACME', 'Email'],
    unset: '',
  },
  {
    name: 'acme-profile',
    value: 'NAME',
    help: 'Profile to order, such as shortlived',
    path: ['ACME', 'Profile'],
    unset: '',
  },
  {
    name: 'acme-eab-id',
    value: 'ID',
    help: 'Key ID of an external account binding',
    path: ['ACME', 'EABID'],
    unset: '',
  },
  {
    name: 'acme-eab-key',
    value: 'FILE',
    help: 'File with the key of that binding',
    path: ['ACME', 'EABKey'],
    unset: '',
    parse: (path, name) => readText(path, `--${name} ${path}`).trim(),
    isHidden: true,
  },
  {
    name: 'acme-root',
    value: 'FILE',
    help: "Root certificate of a private authority's server",
    path: ['ACME', 'Root'],
    unset: '',
    parse: (path, name) => readPem(path, `--${name} ${path}`),
    isHidden: true,
  },
  {
    name: 'acme-dns-hook',
    value: 'PROGRAM',
    help: 'Program on the managers that sets TXT records, for wildcards',
    path: ['ACME', 'DNSHook'],
    unset: '',
  },
  {
    name: 'acme-resolver',
    value: 'IP[:PORT]',
    help: 'Name server for the checks before an order',
    path: ['ACME', 'Resolver'],
    unset: '',
  },
]

export const updateCommand: CommandSpec = {
  name: 'update',
  summary: 'Change the settings of routers and certificates; an empty value resets one',
  args: '',
  flags: [
    ...SETTINGS.map(({ name, value, help, path }) => ({
      flags: value ? `--${name} <${value}>` : `--${name}`,
      help,
      ...(path[0] === 'ACME' && { group: 'Certificates' }),
    })),
    {
      flags: '--acme-wildcard-add <WILDCARD>',
      help: 'Serve all hosts under this wildcard with one certificate',
      isList: true,
      group: 'Certificates',
    },
    {
      flags: '--acme-wildcard-rm <WILDCARD>',
      help: 'Give each of those hosts its own certificate again',
      isList: true,
      group: 'Certificates',
    },
    {
      flags: '--trusted-proxy-add <SUBNET>',
      help: "Believe this load balancer about a client's address",
      isList: true,
    },
    { flags: '--trusted-proxy-rm <SUBNET>', help: 'Remove a trusted load balancer', isList: true },
    {
      flags: '--middleware-add <NAME=OPTIONS>',
      help: 'Name a list of route options, for use=NAME',
      isList: true,
    },
    { flags: '--middleware-rm <NAME>', help: 'Remove a middleware', isList: true },
  ],
  examples: [
    'tsswarm route update --acme-email ops@example.com --node-label edge',
    'tsswarm route update --api-host api.example.com',
    'tsswarm route update --middleware-add office=allow=192.0.2.0/24',
  ],
  run: changeSettings,
}

async function changeSettings(given: Invocation): Promise<void> {
  const { flags, world, client } = given
  let routing = await client.ask('GET /routing', {})
  const before = routing.Spec
  const body = editSettings(before, flags)
  if (body !== before) {
    await client.ask('POST /routing', { body: objectAt(body), version: routing.Version.Index })
    routing = await client.ask('GET /routing', {})
  }
  for (const warning of listWeakened(before, routing.Spec)) world.warn(`warning: ${warning}`)
  // A label that no node has takes all sites down, and so may the wrong name of a login service.
  if (['node-label', 'preview-login', 'middleware-add'].some((name) => flags.isGiven(name)))
    for (const warning of listRouteWarnings(await client.ask('GET /routes', {}), [], world.nowMs()))
      world.warn(warning)
  printSettings(given, routing)
}

export function printSettings({ flags, world }: Invocation, routing: Reply<'GET /routing'>): void {
  for (const subnet of routing.Spec.TrustedProxies?.filter((each) => each.endsWith('/0')) ?? [])
    world.warn(
      `warning: with the trusted proxy ${subnet}, whoever reaches a router can claim any address, and so pass allow, deny and rate: name only the subnets of your proxies`,
    )
  if (flags.has('json')) {
    world.print(JSON.stringify(routing))
    return
  }
  const spec = routing.Spec
  const rows = [
    ...SETTINGS.map(({ name, path, unset, isHidden }) => {
      const value = at(spec, ...path)
      return [name, value === undefined ? unset : isHidden ? '(set)' : String(value)]
    }),
    ...(spec.ACME?.Wildcards ?? []).map((wildcard) => ['acme-wildcard', wildcard]),
    ...(spec.TrustedProxies ?? []).map((subnet) => ['trusted-proxy', subnet]),
    ...Object.entries(spec.Middlewares ?? {}).map(([name, options]) => [
      'middleware',
      `${name}=${options}`,
    ]),
  ]
  for (const [name, value] of rows)
    if (value !== '') world.print(`${`${name}:`.padEnd(18)}${value}`)
}

function listWeakened(before: RoutingJson, after: RoutingJson): readonly string[] {
  const toRoute = ({ PreviewLogin = '' }: RoutingJson): Route => ({
    ...emptyRoute,
    logins: parsePreviewLogin(PreviewLogin),
  })
  const ofPreviews = formatLoosened(listLoosened(toRoute(before), toRoute(after)))
  const ofMiddlewares = Object.entries(before.Middlewares ?? {}).flatMap(([name, was]) => {
    const is = textAt(after.Middlewares, name)
    if (is === was || at(after.Middlewares, name) === undefined) return []
    const lost = formatLoosened(listLoosened(parseMiddleware(was), parseMiddleware(is)))
    if (lost === '') return []
    return `middleware ${name} ${lost}, so routes with use=${name} let more clients in: --middleware-add replaces all its options, so repeat those that should stay`
  })
  if (ofPreviews === '') return ofMiddlewares
  return [...ofMiddlewares, `each route of a preview ${ofPreviews}, and lets more clients in`]
}

function editSettings(before: RoutingJson, flags: Flags): Json {
  // The daemon keeps the key for as long as its ID stays.
  if (flags.text('acme-eab-key') === '' && flags.text('acme-eab-id') !== '')
    throw usageError('the key goes only with its binding: add --acme-eab-id ""')
  let spec: Json = before
  for (const { name, value, path, parse } of SETTINGS.filter(({ name }) => flags.isGiven(name))) {
    const text = value === undefined ? '' : (flags.text(name) ?? '')
    const given = text === '' ? undefined : (parse?.(text, name) ?? text)
    spec = setAt(spec, path, value === undefined ? flags.has(name) : given)
  }
  const { add, remove } = readListEdit(flags, 'update', 'acme-wildcard')
  const [shared, removed] = [before.ACME?.Wildcards ?? [], remove.map(parseHost)]
  const unshared = removed.find((host) => !shared.includes(host))
  if (unshared !== undefined) throw usageError(`${unshared} is not a shared wildcard`)
  if (add.length + remove.length > 0)
    spec = setAt(
      spec,
      ['ACME', 'Wildcards'],
      [...shared.filter((host) => !removed.includes(host)), ...add],
    )
  const proxies = readListEdit(flags, 'update', 'trusted-proxy')
  let subnets = before.TrustedProxies ?? []
  for (const text of proxies.remove) {
    const kept = subnets.filter((subnet) => subnet !== parseClients(text))
    if (kept.length === subnets.length) throw usageError(`${text} is not a trusted proxy`)
    subnets = kept
  }
  if (proxies.add.length + proxies.remove.length > 0)
    spec = setAt(spec, ['TrustedProxies'], [...subnets, ...proxies.add])
  const middlewares = readListEdit(flags, 'update', 'middleware')
  const unknown = middlewares.remove.find((name) => at(before.Middlewares, name) === undefined)
  if (unknown !== undefined) throw usageError(`there is no middleware ${unknown}`)
  if (middlewares.add.length + middlewares.remove.length === 0) return spec
  return setAt(spec, ['Middlewares'], editLabels(before.Middlewares, middlewares))
}
