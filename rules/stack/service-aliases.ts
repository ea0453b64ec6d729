/**
 * Lists the names that Docker Compose resolves to a service apart from its key, its container name
 * and its aliases. `map-endpoint.ts` adds them to the service's networks.
 */
import { at, type Json, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { note, type Rule, refuse, type ServiceContext } from './mapping.ts'

type Link = { readonly service: string; readonly alias: string }

export function listImpliedAliases({
  project,
  name,
  service,
  linked,
}: ServiceContext): readonly string[] {
  const hostname = textAt(service, 'hostname')
  // A name with dots is often the site's public name, which must keep leading to its route.
  const isOwn =
    /^[\w-]+$/.test(hostname) &&
    hostname !== 'localhost' &&
    at(project.model, 'services', hostname) === undefined
  const aliases = [...linked].filter(([, services]) => services.has(name)).map(([alias]) => alias)
  return [...(isOwn ? [hostname] : []), ...aliases]
}

/** Checks `links`. An alias holds on the whole network, so it can mean only one service. */
export const mapLinks: Rule = (value, context) => {
  const { model } = context.project
  for (const [index, { service, alias }] of textsAt(value).map(parseLink).entries()) {
    if (alias === service) {
      note(context, 'links', 'has no effect: services on a network find each other by name')
      continue
    }
    const isTaken =
      at(model, 'services', alias) !== undefined || (context.linked.get(alias)?.size ?? 0) > 1
    if (isTaken)
      throw refuse(
        context,
        ['links', String(index)],
        `the alias "${alias}" also means another service: choose another one`,
      )
    if (at(model, 'services', service, 'networks') === undefined)
      throw refuse(
        context,
        ['links', String(index)],
        `the alias "${alias}" needs a network: remove network_mode from ${service}`,
      )
  }
  return []
}

/** Returns the services that each alias in `links` stands for. */
export function listLinked(model: Json): ServiceContext['linked'] {
  const links = Object.values(objectAt(model, 'services'))
    .flatMap((service) => textsAt(service, 'links').map(parseLink))
    .filter(({ service, alias }) => alias !== service)
  const byAlias = [...Map.groupBy(links, ({ alias }) => alias)]
  return new Map(byAlias.map(([alias, own]) => [alias, new Set(own.map(({ service }) => service))]))
}

function parseLink(text: string): Link {
  const [service = '', alias = service] = text.split(':')
  return { service, alias }
}
