/**
 * Adds the Compose file name and line to a manager's error about a service. The manager rejects
 * some values that the Compose loader accepts, such as invalid constraints. It cannot give the line
 * itself, because it receives only the specs.
 */
import type { Project } from '../compose/project.ts'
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
 * Matches the start of a manager's error about a service. It captures either the service's index in
 * the request or its name. The CLI may have added the prefix "Error response from daemon".
 */
const SUBJECT = /^(?:Error response from daemon: )?(?:Services\[(\d+)\]\.Spec\.|service ([\w-]+): )/

/**
 * Adds the Compose file and line to an error about a service or one of its volumes. Other errors
 * are returned unchanged.
 */
export function locateError(error: unknown, { project, stack, services }: Origin): unknown {
  if (!(error instanceof SwarmError)) return error
  const [subject, position, given] = SUBJECT.exec(error.message) ?? []
  if (subject === undefined) return error
  const key = findServiceKey(project, stack, given ?? textAt(services[Number(position)], 'Name'))
  if (key === undefined) return error
  const reason = error.message.slice(subject.length)
  const [about = '', source] = /^volume (.+?): /.exec(reason) ?? []
  const [volume] =
    Object.entries(objectAt(project.model, 'volumes')).find(
      ([, each]) => textAt(each, 'name') === source,
    ) ?? []
  const { message } =
    volume === undefined
      ? project.refuse(['services', key], reason)
      : project.refuse(['volumes', volume], reason.slice(about.length))
  return new SwarmError(error.code, message, { cause: error, facts: error.facts })
}
