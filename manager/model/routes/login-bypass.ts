/** Finds the entrances of a preview at which no router can ask for a login or a password. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { type Entrance, listEntrances } from '../../../rules/routes/entrances.ts'
import { isStream } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { listRuleKeys } from '../claims/uses.ts'
import { findStackName } from '../stacks.ts'
import { findPasswordHash, hasPreviewLogin } from './logins.ts'
import { toSite } from './sites.ts'

/** Says how visitors would reach a service without the login of previews, or without a copy's password. */
export function findLoginBypass(view: View, service: Service): string | undefined {
  const hasPassword = findPasswordHash(view, service) !== undefined
  if (!hasPassword && !hasPreviewLogin(view, service)) return undefined
  const open = listEntrances(toSite(view, service.spec)).find(
    ({ kind, route }) => kind !== 'route' || isStream(route),
  )
  if (open !== undefined) return describeEntrance(open)
  return hasPassword ? findProxyOpening(view, service) : undefined
}

function describeEntrance({ kind, name, route }: Entrance): string {
  if (kind === 'port') return `publishes its port ${route.port}`
  return kind === 'route' ? `has the ${name} with scheme=${route.scheme}` : "is on a host's network"
}

/** A Traefik that runs as a service reaches its targets through a shared network. */
function findProxyOpening(view: View, service: Service): string | undefined {
  const { spec } = service
  const isShared = spec?.task?.networks.some(
    ({ target }) =>
      view.networks.get(target)?.spec?.annotations?.labels.get(STACK_LABEL) !==
      findStackName(service),
  )
  return spec && isShared && listRuleKeys(spec).length > 0 ? 'has a rule for Traefik' : undefined
}
