/**
 * Validates the settings that control where a service's tasks run: preferences, strategy,
 * affinities, generic resources and the disruption budget. As in Docker Swarm, a preference for a
 * node label is accepted even if no node has that label.
 */
import { refusal } from '../../lib/errors.ts'
import { type DisruptionBudget, emptyPlacement, type ServiceSpec } from '../../proto/gen/specs.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { parseConstraints } from '../model/constraint.ts'
import { isResourceKind, isResourceName } from '../model/generic-resources.ts'
import { checkServiceName } from '../model/naming.ts'
import { nameKey } from '../store/schema.ts'

/**
 * The maximum number of placement preferences. Each preference splits the nodes into smaller
 * groups, so more would rarely have any effect.
 */
const PREFERENCES_MAX = 8
const AFFINITIES_MAX = 32

export function checkPlacement({ task, mode, disruptionBudget }: ServiceSpec): void {
  const placement = task?.placement ?? emptyPlacement
  parseConstraints(placement)
  if (placement.maxReplicas > 0 && mode?.kind !== 'replicated' && mode?.kind !== 'replicatedJob')
    throw refusal(
      'TaskTemplate.Placement.MaxReplicas: replicas per node are limited in replicated mode only',
    )
  checkCount('TaskTemplate.Placement.Preferences', placement.preferences, PREFERENCES_MAX)
  if (placement.rebalance && (mode?.kind !== 'replicated' || placement.strategy !== 'spread'))
    throw refusal(
      'TaskTemplate.Placement.Rebalance: only replicated services with the strategy spread are rebalanced',
    )
  checkAffinities(placement)
  checkGeneric(task?.resources?.reservations?.generic ?? [])
  checkBudget(disruptionBudget, mode)
}

function checkAffinities({ affinities }: typeof emptyPlacement): void {
  checkCount('TaskTemplate.Placement.Affinities', affinities, AFFINITIES_MAX)
  const isAntiByName = new Map<string, boolean>()
  for (const { service, isAnti } of affinities) {
    checkServiceName(service)
    const known = isAntiByName.get(nameKey(service))
    if (known !== undefined)
      throw refusal(
        `TaskTemplate.Placement.Affinities: service "${service}" is named ${known === isAnti ? 'twice' : 'as both an affinity and an anti-affinity'}`,
      )
    isAntiByName.set(nameKey(service), isAnti)
  }
}

const GENERIC_MAX = 256

function checkGeneric(resources: readonly GenericResource[]): void {
  const field = 'Resources.Reservations.GenericResources'
  if (resources.length > GENERIC_MAX) throw refusal(`${field}: at most ${GENERIC_MAX} are allowed`)
  const given = new Set<string>()
  for (const { kind, name, count } of resources) {
    if (!isResourceKind(kind))
      throw refusal(`${field}: "${kind}" is not a kind: use letters, digits, "-", "_" and "."`)
    if (name !== '' && !isResourceName(name))
      throw refusal(`${field}: "${name}" is not a name of a resource of kind ${kind}`)
    if (count < 1) throw refusal(`${field}: ${kind} must be at least 1, not ${count}`)
    const what = name === '' ? kind : `${kind}=${name}`
    if (given.has(what)) throw refusal(`${field}: ${what} is given twice`)
    given.add(what)
  }
}

function checkBudget(budget: DisruptionBudget | undefined, mode: ServiceSpec['mode']): void {
  if (budget === undefined) return
  if (budget.maxUnavailable < 1)
    throw refusal(
      'DisruptionBudget.MaxUnavailable: must be at least 1, or nothing could ever be updated or drained; leave DisruptionBudget out for no limit',
    )
  if (mode?.kind !== 'replicated' && mode?.kind !== 'global')
    throw refusal('DisruptionBudget: only long-running services can have one, not jobs')
}

function checkCount(field: string, list: readonly unknown[], max: number): void {
  if (list.length > max)
    throw refusal(`${field}: ${list.length} entries exceed the limit of ${max}`)
}
