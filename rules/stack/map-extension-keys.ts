/**
 * Converts a Compose service's `x-tsswarm` section, which holds settings that Docker does not have.
 */

import {
  AUTOSCALE_KEYS,
  AUTOSCALE_LABEL,
  formatAutoscaleFields,
} from '../../lib/docker/autoscale-label.ts'
import { CANARY_LABEL, formatCanaryParts } from '../../lib/docker/canary-label.ts'
import { FOLLOW_LABEL, formatFollowParts } from '../../lib/docker/follow-label.ts'
import { CLEANER_LABEL } from '../../lib/docker/labels.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { NOTIFY_LABEL } from '../../lib/docker/notify-label.ts'
import { CONTAINER, PLACEMENT } from '../../lib/docker/spec-paths.ts'
import { at, compact, type Json, type JsonObject, listAt, textsAt } from '../../lib/json/json.ts'
import { extensionPath } from '../docker/extensions.ts'
import { formatPublicPorts, PUBLIC_PORTS_LABEL } from '../docker/public-ports.ts'
import { nanoseconds, type Rule, refuse, type ServiceContext, unlessEmpty } from './mapping.ts'

export const mapExtensionKeys: Rule = (value, context) => {
  const disconnect = compact({
    LostAfter: nanoseconds(at(value, 'disconnect', 'lost_after')),
    StopAfter: nanoseconds(at(value, 'disconnect', 'stop_after')),
    Keep: at(value, 'disconnect', 'keep'),
  })
  const unavailable = at(value, 'max_unavailable')
  const affinities = [
    ...textsAt(value, 'placement', 'affinity').map((name) => toAffinity(name, false, context)),
    ...textsAt(value, 'placement', 'anti_affinity').map((name) => toAffinity(name, true, context)),
  ]
  return [
    [
      extensionPath('DisruptionBudget'),
      unavailable === undefined ? undefined : { MaxUnavailable: unavailable },
    ],
    [extensionPath('TaskTemplate', 'Disconnect'), unlessEmpty(disconnect)],
    [extensionPath(...PLACEMENT, 'Strategy'), at(value, 'placement', 'strategy')],
    [extensionPath(...PLACEMENT, 'Rebalance'), at(value, 'placement', 'rebalance')],
    [extensionPath(...PLACEMENT, 'Affinities'), unlessEmpty(affinities)],
    [extensionPath(...CONTAINER, 'Reach'), unlessEmpty(textsAt(value, 'reach'))],
    [
      extensionPath('TaskTemplate', 'RestartPolicy', 'MaxDelay'),
      nanoseconds(at(value, 'restart_max_delay')),
    ],
  ]
}

/** Returns the label for `x-tsswarm.autoscale`, if the service has that key. */
export function mapAutoscale(context: ServiceContext): JsonObject {
  const settings = findLabelled(context, 'autoscale', AUTOSCALE_LABEL)
  if (settings === undefined) return {}
  const fields = AUTOSCALE_KEYS.flatMap((key) => {
    const value = at(settings, key.replace('-', '_'))
    return value === undefined ? [] : [[key, String(value)] as const]
  })
  return { [AUTOSCALE_LABEL]: formatAutoscaleFields(fields) }
}

/** Returns the label for `x-tsswarm.notify`, if the service has that key. */
export function mapNotify(context: ServiceContext): JsonObject {
  return compact({ [NOTIFY_LABEL]: findLabelled(context, 'notify', NOTIFY_LABEL) })
}

/** Returns the label for `x-tsswarm.public_ports`, if the service has that key. */
export function mapPublicPorts(context: ServiceContext): JsonObject {
  const ports = findLabelled(context, 'public_ports', PUBLIC_PORTS_LABEL)
  if (ports === undefined) return {}
  return { [PUBLIC_PORTS_LABEL]: formatPublicPorts(listAt(ports).map(String)) }
}

/** Returns the label for `x-tsswarm.cleans_previews`, if the service has that key. */
export function mapCleaner(context: ServiceContext): JsonObject {
  const isCleaner = findLabelled(context, 'cleans_previews', CLEANER_LABEL) === true
  return isCleaner ? { [CLEANER_LABEL]: 'true' } : {}
}

/** Returns the label for `x-tsswarm.canary`, if the service has that key. */
export function mapCanary(context: ServiceContext): JsonObject {
  const canary = findLabelled(context, 'canary', CANARY_LABEL)
  if (canary === undefined) return {}
  const read = (key: string): string | undefined => at(canary, key)?.toString()
  const parts = {
    share: read('share'),
    promote: read('promote'),
    observe: read('observe'),
    requests: read('requests'),
  }
  return { [CANARY_LABEL]: formatCanaryParts(parts) }
}

/** Returns the label for `x-tsswarm.follow`, if the service has that key. */
export function mapFollow(context: ServiceContext): JsonObject {
  const follow = findLabelled(context, 'follow', FOLLOW_LABEL)
  if (follow === undefined) return {}
  if (at(context.service, 'build') !== undefined)
    throw refuse(
      context,
      ['x-tsswarm', 'follow'],
      'only an image in a registry can be followed: remove build or follow',
    )
  const read = (key: string): string | undefined => at(follow, key)?.toString()
  const version = typeof follow === 'string' ? follow : (read('version') ?? '')
  const parts = { version, interval: read('interval'), rollback: read('rollback') }
  return { [FOLLOW_LABEL]: formatFollowParts(parts) }
}

/** Returns the value of a key that stands for a label. Throws if the service has both. */
function findLabelled(context: ServiceContext, key: string, label: string): Json {
  const value = at(context.service, 'x-tsswarm', key)
  if (value !== undefined && at(context.service, 'deploy', 'labels', label) !== undefined)
    throw refuse(
      context,
      ['x-tsswarm', key],
      `the label ${label} says the same: remove one of them`,
    )
  return value
}

/**
 * Returns an affinity or anti-affinity rule for the service `name`. If the Compose file defines
 * that service, the stack prefix is added. Otherwise the name refers to a service elsewhere in the
 * cluster.
 */
function toAffinity(name: string, isAnti: boolean, { project, stack }: ServiceContext): Json {
  const isOwn = at(project.model, 'services', name) !== undefined
  return compact({
    Service: isOwn ? formatServiceName(stack, name) : name,
    Anti: isAnti || undefined,
  })
}
