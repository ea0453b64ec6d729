/**
 * Converts the `pre_start` hooks of a Compose service to jobs. Each job runs once with the settings
 * of the service. The job runs again if its settings change, for example its image.
 *
 * A new version of the service starts only after all of its hooks have completed. If a hook fails,
 * the old version therefore keeps running.
 */

import { formatServiceName } from '../../lib/docker/names.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  setAt,
} from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../docker/extensions.ts'
import { mapService } from './map-service.ts'
import { withSharedNetwork } from './map-shared-network.ts'
import { withVolumes } from './map-volumes.ts'
import type { ServiceContext } from './mapping.ts'

/**
 * The Compose settings that a `pre_start` hook inherits from its service. The hook can override
 * them.
 */
const SHARED: readonly string[] = [
  ...['cap_add', 'cap_drop', 'configs', 'depends_on', 'devices', 'dns', 'dns_opt', 'dns_search'],
  ...[
    'environment',
    'extra_hosts',
    'gpus',
    'group_add',
    'image',
    'init',
    'logging',
    'network_mode',
  ],
  ...['networks', 'platform', 'privileged', 'secrets', 'security_opt', 'sysctls', 'tmpfs'],
  ...['ulimits', 'user', 'volumes', 'working_dir'],
]

/**
 * Returns the job specs for the service's `pre_start` hooks, followed by the service's own spec.
 */
export function mapWithHooks(context: ServiceContext): readonly Json[] {
  const { name, service, stack } = context
  const { budget } = context.project
  const spec = withVolumes(
    budget.spendJson(withSharedNetwork(mapService(context), context)),
    context,
  )
  const hooks = listAt(service, 'pre_start')
  const names = hooks.map((_hook, index) => `${name}-pre-start-${index + 1}`)
  const jobs = hooks.map((hook, index) => {
    const job = { ...context, name: names[index] ?? '', service: toService(service, hook) }
    const own = withVolumes(budget.spendJson(withSharedNetwork(mapService(job), job)), context)
    return withDependency(own, stack, names[index - 1])
  })
  return [...jobs, withDependency(spec, stack, names.at(-1))]
}

function toService(service: Json, hook: Json): JsonObject {
  const shared = Object.entries(objectAt(service)).filter(([key]) => SHARED.includes(key))
  const { per_replica: _perReplica, environment, ...own } = objectAt(hook)
  const placement = at(service, 'deploy', 'placement')
  const networks = Object.entries(objectAt(service, 'networks')).map(([key, details]) => {
    // A service's `pre_start` hook runs as a separate job. The job must not inherit the service's
    // aliases and fixed addresses. Otherwise, it would receive connections that are meant for the
    // service.
    const { aliases, ipv4_address, ipv6_address, ...rest } = objectAt(details)
    return [key, rest] as const
  })
  return compact({
    ...Object.fromEntries(shared),
    networks: networks.length === 0 ? undefined : Object.fromEntries(networks),
    ...own,
    environment: { ...objectAt(service, 'environment'), ...objectAt(environment) },
    restart: 'no',
    deploy: compact({
      mode: 'replicated-job',
      resources: at(service, 'deploy', 'resources'),
      placement: compact({
        constraints: at(placement, 'constraints'),
        preferences: at(placement, 'preferences'),
      }),
    }),
  })
}

/**
 * Adds a dependency to the spec, so that the service waits until `job` has completed. Without
 * `job`, the spec is returned unchanged.
 */
function withDependency(spec: Json, stack: string, job: string | undefined): Json {
  if (job === undefined) return spec
  const dependency = { Service: formatServiceName(stack, job), Condition: 'completed' }
  const { Dependencies = [] } = extensionsOf<'spec'>(spec)
  return setAt(spec, extensionPath('Dependencies'), [...Dependencies, dependency])
}
