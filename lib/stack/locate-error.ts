/**
 * Adds the Compose file name and line to a manager's error about a service. The manager rejects
 * some values that the Compose loader accepts, such as invalid constraints. It cannot give the line
 * itself, because it receives only the specs.
 */
import type { Project } from '../compose/project.ts'
import type { Subject } from '../docker/refusals.ts'
import { SwarmError } from '../errors.ts'
import { type Json, objectAt, textAt } from '../json/json.ts'
import { findServiceKey } from './mapping.ts'

export type Origin = {
  readonly project: Project
  readonly stack: string
  /** The service specs, in request order. */
  readonly services: readonly Json[]
}

/**
 * Adds the Compose file and line to an error about a service or one of its volumes. Other errors
 * are returned unchanged.
 */
export function locateError(
  error: SwarmError,
  { service, serviceIndex, volume, fault }: Subject,
  { project, stack, services }: Origin,
): SwarmError {
  if (fault === undefined) return error
  const key = findServiceKey(
    project,
    stack,
    service ?? textAt(services[serviceIndex ?? -1], 'Name'),
  )
  if (key === undefined) return error
  const [volumeKey] =
    Object.entries(objectAt(project.model, 'volumes')).find(
      ([, each]) => textAt(each, 'name') === volume,
    ) ?? []
  const { message, facts } =
    volumeKey === undefined
      ? project.refuse(['services', key], volume ? `volume ${volume}: ${fault}` : fault)
      : project.refuse(['volumes', volumeKey], fault)
  return new SwarmError(error.code, message, { cause: error, facts: { ...error.facts, ...facts } })
}
