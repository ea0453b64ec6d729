/**
 * Adds the file and line of a service to an error of the manager. The manager checks some values
 * that the Compose library accepts, such as constraints, but it knows only the specs.
 */
import type { Project } from '../compose/project.ts'
import { SwarmError } from '../errors.ts'
import { at, type Json, textAt } from '../json.ts'

export type Origin = {
  readonly project: Project
  readonly stack: string
  /** The specs of the services, in the order of the request. */
  readonly services: readonly Json[]
}

/**
 * The manager names a service by its position in the request, or by its name. The command line puts
 * its own words in front of this.
 */
const SUBJECT = /^(?:Error response from daemon: )?(?:Services\[(\d+)\]\.Spec\.|service ([\w-]+): )/

/** Returns the error with the line of the service that it concerns. Other errors stay unchanged. */
export function locateError(error: unknown, { project, stack, services }: Origin): unknown {
  if (!(error instanceof SwarmError)) return error
  const [subject, position, given] = SUBJECT.exec(error.message) ?? []
  if (subject === undefined) return error
  const name = (given ?? textAt(services[Number(position)], 'Name')).slice(stack.length + 1)
  const key = [name, name.replace(/-pre-start-\d{1,9}$/, '')].find(
    (each) => at(project.model, 'services', each) !== undefined,
  )
  if (key === undefined) return error
  const { message } = project.refuse(['services', key], error.message.slice(subject.length))
  return new SwarmError(error.code, message, { cause: error, facts: error.facts })
}
