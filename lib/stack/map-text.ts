/**
 * Converts the text of a single Compose file to a deployment request, without access to other files
 * or to variables. Such a text comes from `stack export`, or from a client that cannot parse
 * Compose files itself.
 */
import { Budget } from '../compose/budget.ts'
import { loadText } from '../compose/project.ts'
import type { JsonObject } from '../json.ts'
import { locateError } from './locate-error.ts'
import { mapProject } from './map-project.ts'
import { formatNotes, type Notes } from './mapping.ts'

export type MappedText = {
  /** The networks, secrets, configs and services, in the API's deployment format. */
  readonly objects: JsonObject
  readonly notices: readonly string[]
  /** Annotates a manager's error about a service with that service's line in the Compose text. */
  readonly locate: (error: unknown) => unknown
}

/**
 * Converts the text of a Compose file to the objects of a stack. Throws an error with the line
 * number if the text is invalid or refers to other files.
 */
export function mapText(stack: string, text: string, budget: Budget = new Budget()): MappedText {
  const project = loadText({ name: stack, text, budget })
  const notes: Notes = new Map()
  const { Services, ...others } = mapProject({ project, stack, notes, read: () => undefined })
  return {
    objects: { ...others, Services: Services.map((Spec) => ({ Spec })) },
    notices: [...project.notices, ...formatNotes(notes)],
    locate: (error) => locateError(error, { project, stack, services: Services }),
  }
}
