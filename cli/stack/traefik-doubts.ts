/**
 * Finds the reasons why a service with Traefik labels may have been private (docs/traefik.md).
 * Routes are public, so `--traefik` leaves such a service out.
 */
import { findAddress } from '../../lib/cidr.ts'
import { TRAEFIK_LABEL } from '../../lib/docker/route-labels.ts'
import { CONTAINER, IMAGE } from '../../lib/docker/spec-paths.ts'
import { isCode } from '../../lib/errors.ts'
import { type Json, labelsAt, listAt, numberAt, textAt, textsAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { parseRule } from '../../rules/routes/traefik/rule.ts'

const RULE_LABEL = /^traefik\.(http|tcp)\.routers\.[^.]+\.rule$/
const PRIVATE_NAME =
  /\.(?:local|localhost|localdomain|lan|home|home\.arpa|internal|intranet|corp|ts\.net)$/i
/** Routers on entry points with other names are refused anyway. */
const ENTRY_POINT =
  /^entrypoints[._](?:web|http|secure|insecure)[^.=]{0,20}[._]address=\[?([\da-z.:]*?)\]?:\d+(?:\/tcp)?$/
const CONSTRAINTS = /^providers[._](?:docker|swarm)[._]constraints=./

/**
 * Returns why the service gets no routes, and how to change that. It returns undefined if the user
 * has decided, or if nothing speaks against them. `others` may include Traefik itself.
 */
export function describeDoubt(spec: Json, others: readonly Json[]): string | undefined {
  if (labelsAt(spec, 'Labels').has(TRAEFIK_LABEL)) return undefined
  const doubt = findOwnDoubt(spec) ?? others.map(findProxyDoubt).find(Boolean)
  return (
    doubt &&
    `service ${textAt(spec, 'Name')} gets no routes, because it may have been private: ${doubt}. To publish it, give it the service label ${TRAEFIK_LABEL}=true`
  )
}

function findOwnDoubt(spec: Json): string | undefined {
  const labels = new Map(
    [...labelsAt(spec, 'Labels')].map(([key, value]) => [key.toLowerCase(), value.trim()]),
  )
  if (!/^(?:1|t|true)$/i.test(labels.get('traefik.enable') ?? ''))
    return 'it lacks traefik.enable=true, so Traefik ignores it with exposedByDefault=false'
  const constraint = [...labels.keys()].find((key) => key.startsWith('traefik.constraint'))
  if (constraint !== undefined) return `its label ${constraint} chooses one of several Traefiks`
  const host = [...labels].flatMap(([key, rule]) => listHosts(key, rule)).find(isPrivateHost)
  return host && `the internet does not know its host ${host}`
}

function listHosts(key: string, rule: string): readonly string[] {
  const [, protocol] = RULE_LABEL.exec(key) ?? []
  if (protocol !== 'http' && protocol !== 'tcp') return []
  try {
    return parseRule(rule, protocol).map(({ host }) => host)
  } catch (error) {
    // The managers refuse such a rule, and say why.
    if (isCode(error, 'invalid-argument')) return []
    throw error
  }
}

function isPrivateHost(host: string): boolean {
  if (findAddress(host) !== undefined) return !isPublicAddress(host)
  return PRIVATE_NAME.test(host) || /^[\w-]+$/.test(host)
}

function findProxyDoubt(spec: Json): string | undefined {
  const image = textAt(spec, ...IMAGE)
  if (!/^traefik(?:[:@]|$)/.test(image.slice(image.lastIndexOf('/') + 1))) return undefined
  const name = textAt(spec, 'Name')
  const settings = ['Command', 'Args', 'Env']
    .flatMap((key) => textsAt(spec, ...CONTAINER, key))
    .map((text) => text.toLowerCase().replace(/^(?:--|traefik_)/, ''))
  if (settings.some((text) => CONSTRAINTS.test(text)))
    return `${name} serves only the services that meet its constraints`
  const bound = listAt(spec, 'EndpointSpec', 'Ports')
    .filter((port) => [80, 443].includes(numberAt(port, 'PublishedPort')))
    .map((port) => extensionsOf<'port'>(port))
    .map(({ Address, Interface }) => Address ?? Interface ?? '')
  const place = [...settings.map((text) => ENTRY_POINT.exec(text)?.[1] ?? ''), ...bound].find(
    (text) => !['', '0.0.0.0', '::'].includes(text) && !isPublicAddress(text),
  )
  return place && `${name} listens only on ${place}`
}
