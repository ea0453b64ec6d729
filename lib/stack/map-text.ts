/**
 * Converts the text of a single Compose file to a deployment. The text has no folder and no
 * variables. Such a text comes from an export, or from a client that has no Compose library.
 */
import { Budget } from '../compose/budget.ts'
import { loadText } from '../compose/project.ts'
import type { JsonObject } from '../json.ts'
import { locateError } from './locate-error.ts'
import { mapProject } from './map-project.ts'
import { formatNotes, type Notes } from './mapping.ts'

export type MappedText = {
  /** The networks, secrets, configs and services, in the format of a deployment in the API. */
  readonly objects: JsonObject
  readonly notices: readonly string[]
  /** Adds the line of a service to an error of the manager about this service. */
  readonly locate: (error: unknown) => unknown
}

/** Throws an error with the line if the text is invalid, or if it needs other files. */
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
