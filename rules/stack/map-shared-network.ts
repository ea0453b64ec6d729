/** Converts `network_mode: service:NAME`. `rules/stack/shared-network.ts` explains how such services run. */

import { SHARED_NETWORK_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { findLenderName, toLenderTarget } from '../../lib/docker/network-options.ts'
import { CONTAINER, NETWORKS } from '../../lib/docker/spec-paths.ts'
import { at, compact, type Json, listAt, objectAt, setAt, textAt } from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../docker/extensions.ts'
import { applyAll, refuse, type ServiceContext } from './mapping.ts'

const TARGET = '/.tsswarm-network'

/** Gives a borrower its network, and gives it and its lender their common volume. */
export function withSharedNetwork(spec: Json, context: ServiceContext): Json {
  const { name, service, stack, project } = context
  const services = objectAt(project.model, 'services')
  const lender = findLender(services, service)
  if (lender === undefined) {
    const isLent = Object.values(services).some((each) => findLender(services, each) === name)
    return isLent && !isOnHost(service) ? withTie(spec, stack, name, false) : spec
  }
  if (isOnHost(services[lender])) return setAt(spec, NETWORKS, [{ Target: 'host' }])
  const counts = [service, services[lender]].map(countTasks)
  if (counts[0] !== counts[1] || counts[0] === 'several')
    throw refuse(
      context,
      ['network_mode'],
      `${name} and ${lender} must run on one node: give both one replica, or make both global`,
    )
  const Service = formatServiceName(stack, lender)
  const { Dependencies = [] } = extensionsOf<'spec'>(spec)
  const given = Dependencies.find((each) => each.Service === Service)
  // The namespace ends with the lender's task.
  const own = { Service, Condition: 'started', ...given, Restart: true }
  const all = [...Dependencies.filter((each) => each !== given), own]
  return applyAll(withTie(spec, stack, lender, true), [
    [NETWORKS, [{ Target: toLenderTarget(Service) }]],
    [extensionPath('Dependencies'), all],
  ])
}

/** A borrower may lend the network again. Files with a circle are refused when they are loaded. */
function findLender(services: Json, service: Json, depth = 0): string | undefined {
  const key = findLenderName(textAt(service, 'network_mode'))
  if (key === undefined || depth > 100) return undefined
  return findLender(services, at(services, key), depth + 1) ?? key
}

function isOnHost(service: Json): boolean {
  return textAt(service, 'network_mode') === 'host'
}

function countTasks(service: Json): 'one' | 'several' | 'global' {
  if (textAt(service, 'deploy', 'mode').startsWith('global')) return 'global'
  const replicas = Number(at(service, 'deploy', 'replicas') ?? at(service, 'scale') ?? 1)
  return replicas > 1 || at(service, 'x-tsswarm', 'autoscale') !== undefined ? 'several' : 'one'
}

/** The lender's mount is writable, so that its old task stops before the new one starts. */
function withTie(spec: Json, stack: string, lender: string, isReadOnly: boolean): Json {
  const Labels = { [STACK_LABEL]: stack, [SHARED_NETWORK_LABEL]: '' }
  const tie = compact({
    Type: 'volume',
    Source: `${stack}_network.${lender}`,
    Target: TARGET,
    ReadOnly: isReadOnly || undefined,
    VolumeOptions: { NoCopy: true, Labels },
  })
  return setAt(spec, [...CONTAINER, 'Mounts'], [...listAt(spec, ...CONTAINER, 'Mounts'), tie])
}
