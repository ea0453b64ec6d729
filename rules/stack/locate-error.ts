/**
 * Adds the Compose file name and line to a manager's error about a service. The manager rejects
 * some values that the Compose loader accepts, such as invalid constraints. It cannot give the line
 * itself, because it receives only the specs.
 */
import { RefusalList } from '../../lib/compose/faults/refusal-list.ts'
import type { Project } from '../../lib/compose/project.ts'
import { findSubject, type Subject } from '../../lib/docker/refusals.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, objectAt, textAt } from '../../lib/json/json.ts'
import { findServiceKey } from './mapping.ts'

export type Origin = {
  readonly project: Project
  readonly stack: string
  /** The service specs, in request order. */
  readonly services: readonly Json[]
}

/**
 * Adds the Compose file and line to each refusal about a service or one of its volumes. Other
 * refusals stay as they are. `sent` is what the manager has answered, with a refusal on each line.
 */
export function locateError(
  error: SwarmError,
  sent: Subject & { readonly message: string },
  origin: Origin,
): SwarmError {
  const lines = sent.message.split('\n')
  if (lines.length === 1) return locateRefusal(error, sent, origin)
  const { code, facts } = error
  const [first = error, ...others] = lines.map((line) =>
    locateRefusal(new SwarmError(code, line, { facts }), findSubject(line), origin),
  )
  return new RefusalList(
    first,
    [first, ...others],
    [first, ...others].map(({ message }) => message).join('\n'),
  )
}

function locateRefusal(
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
