/**
 * Converts the text of a single Compose file to a deployment request. The text must not refer to
 * other files, and has only the stack's stored variables. It comes from `stack export`, or from a
 * client that cannot parse Compose files itself.
 */

import { Budget } from '../../lib/compose/budget.ts'
import type { RestOptions } from '../../lib/compose/faults/all-faults.ts'
import { loadText, type Project, type TextRequest } from '../../lib/compose/project.ts'
import type { StoredEnv } from '../../lib/compose/read-file.ts'
import { findSubject } from '../../lib/docker/refusals.ts'
import { SwarmError } from '../../lib/errors.ts'
import { objectAt } from '../../lib/json/json.ts'
import type { DeploymentBody } from '../api/stacks.ts'
import { checkStackCounts } from './counts.ts'
import { locateError } from './locate-error.ts'
import { mapFollowing } from './map-following.ts'
import { listLogins, type StackLogin } from './map-logins.ts'
import { mapProject, newRestCheck, type StackObjects } from './map-project.ts'
import { formatNotes, type Notes, note } from './mapping.ts'
import { findValidRest, isOpenList, listTrueRefusals } from './valid-rest.ts'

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
  const objects = mapProject(context)
  return {
    ...toRequest(project, stack, objects),
    logins: listLogins(context),
    notices: [...project.notices, ...project.budget.spendJson(formatNotes(notes))],
  }
}

type MappedRest = Pick<MappedText, 'objects'> & {
  /** Returns what the managers' error about the rest says about the text. */
  readonly listFaults: (error: unknown) => readonly unknown[]
}

/** Converts the valid rest of a text that `mapText` has refused with `error`, if it has one. */
export function mapValidRest(
  error: unknown,
  request: Omit<TextRequest, keyof RestOptions<Project>>,
): MappedRest | undefined {
  if (!isOpenList(error)) return undefined
  const context = { stack: request.name, read: (): undefined => undefined }
  const rest = findValidRest((options) => loadText({ ...request, ...options }), context)
  if (rest === undefined) return undefined
  const { objects, locate } = toRequest(rest.project, request.name, rest.objects)
  return { objects, listFaults: (thrown) => listTrueRefusals(locate(thrown), rest.hasAllMounts) }
}

function toRequest(
  project: Project,
  stack: string,
  { Services: services, ...others }: StackObjects,
): Pick<MappedText, 'objects' | 'locate'> {
  return {
    objects: { ...others, Services: services.map((Spec) => ({ Spec })) },
    locate: (error) => {
      if (!(error instanceof SwarmError)) return error
      const { message } = error
      return locateError(error, { ...findSubject(message), message }, { project, stack, services })
    },
  }
}
