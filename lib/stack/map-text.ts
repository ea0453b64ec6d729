/**
 * Converts the text of a single Compose file to a deployment request. The text must not refer to
 * other files, and has only the stack's stored variables. It comes from `stack export`, or from a
 * client that cannot parse Compose files itself.
 */

import type { DeploymentBody } from '../../rules/api/stacks.ts'
import { Budget } from '../compose/budget.ts'
import { loadText } from '../compose/project.ts'
import type { StoredEnv } from '../compose/read-file.ts'
import { findSubject } from '../docker/refusals.ts'
import { SwarmError } from '../errors.ts'
import { objectAt } from '../json/json.ts'
import { checkStackCounts } from './counts.ts'
import { locateError } from './locate-error.ts'
import { mapFollowing } from './map-following.ts'
import { listLogins, type StackLogin } from './map-logins.ts'
import { mapProject, newRestCheck } from './map-project.ts'
import { formatNotes, type Notes, note } from './mapping.ts'

export type MappedText = {
  /**
   * The networks, secrets, configs and services, in the format of the API's request to deploy a
   * stack.
   */
  readonly objects: DeploymentBody
  readonly logins: readonly StackLogin[]
  readonly notices: readonly string[]
  /**
   * Takes an error that a manager returned for a service, and adds the line number of that service
   * in the Compose file.
   */
  readonly locate: (error: unknown) => unknown
}

/**
 * Converts the text of a Compose file to the objects of a stack. Throws an error with the line
 * number if the text is invalid or refers to other files.
 */
export function mapText(
  stack: string,
  text: string,
  budget: Budget = new Budget(),
  stored?: StoredEnv,
): MappedText {
  const read = (): undefined => undefined
  const checkRest = newRestCheck({ stack, read })
  const project = loadText({ name: stack, text, budget, stored, checkRest })
  checkStackCounts((kind) => Object.keys(objectAt(project.model, kind)).length)
  const notes: Notes = new Map()
  if (mapFollowing(project.model) !== undefined)
    note(
      { notes, name: stack },
      'x-tsswarm.follow',
      'has no effect here: use "tsswarm stack follow"',
    )
  const context = { project, stack, notes, read }
  const { Services, ...others } = mapProject(context)
  return {
    logins: listLogins(context),
    objects: { ...others, Services: Services.map((Spec) => ({ Spec })) },
    notices: [...project.notices, ...project.budget.spendJson(formatNotes(notes))],
    locate: (error) =>
      error instanceof SwarmError
        ? locateError(error, findSubject(error.message), { project, stack, services: Services })
        : error,
  }
}
