/**
 * Converts what is valid in a refused Compose project, so that the managers can be asked for their
 * refusals too. The rest is only ever planned. It lacks whatever could be refused only because
 * another part is missing.
 */
import { isNeededKey, type RestOptions } from '../../lib/compose/faults/all-faults.ts'
import { LISTED_MAX, listRefusals } from '../../lib/compose/faults/refusal-list.ts'
import type { Path } from '../../lib/compose/node.ts'
import type { Project } from '../../lib/compose/project.ts'
import { findReason } from '../../lib/docker/refusals.ts'
import { CONTAINER, NETWORKS } from '../../lib/docker/spec-paths.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, listAt, textAt } from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../docker/extensions.ts'
import { mapProject, type StackObjects } from './map-project.ts'
import { applyAll, findServiceKey, type StackContext, unlessEmpty } from './mapping.ts'

export type ValidRest = {
  readonly project: Project
  readonly objects: StackObjects
  /** If false, the rest may seem to take a volume from a service, although the files do not. */
  readonly hasAllMounts: boolean
}

/** Where a service's spec names the objects of each section. */
const REFERENCES: readonly (readonly [
  section: string,
  list: Path,
  nameOf: (item: Json) => string | undefined,
])[] = [
  ['networks', NETWORKS, (item) => textAt(item, 'Target')],
  ['secrets', [...CONTAINER, 'Secrets'], (item) => textAt(item, 'SecretName')],
  ['configs', [...CONTAINER, 'Configs'], (item) => textAt(item, 'ConfigName')],
  ['volumes', [...CONTAINER, 'Mounts'], (item) => textAt(item, 'Source')],
  ['volumes', extensionPath('Volumes'), (item) => extensionsOf<'declaration'>(item).Source],
]

/** Returns whether the error is about a place in the files, and can list more. */
export function isOpenList(error: unknown): error is SwarmError {
  if (!(error instanceof SwarmError) || error.facts['isFatal'] === true) return false
  return error.facts['line'] !== undefined && listRefusals(error).length < LISTED_MAX
}

/** Loads the project again. Returns undefined if no part of it can be converted. */
export function findValidRest(
  load: (options: RestOptions<Project>) => unknown,
  context: Omit<StackContext, 'project' | 'notes'>,
): ValidRest | undefined {
  let rest: ValidRest | undefined
  const checkRest = (project: Project, lost: readonly Path[]): void => {
    const objects = mapProject({ ...context, project, notes: new Map() })
    const Services = withoutLost(objects.Services, lost, { project, stack: context.stack })
    rest = { project, objects: { ...objects, Services }, hasAllMounts: !lost.some(holdsMounts) }
  }
  try {
    load({ checkRest, seeksRest: true })
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
  }
  return rest
}

/** Returns the refusals of a rest that are also true for the whole files. */
export function listTrueRefusals(error: unknown, hasAllMounts: boolean): readonly unknown[] {
  if (hasAllMounts || !(error instanceof SwarmError)) return [error]
  return listRefusals(error).filter(({ message }) => findReason(message) !== 'leaves-volume')
}

function holdsMounts(path: Path): boolean {
  return path[0] === 'volumes' || path[2]?.startsWith('volumes') === true || isNeededKey(path)
}

function withoutLost(
  services: readonly Json[],
  lost: readonly Path[],
  { project, stack }: Pick<StackContext, 'project' | 'stack'>,
): readonly Json[] {
  const broken = new Set(lost.filter(isNeededKey).map(([, key]) => key))
  const names = new Set(
    lost.map(
      ([section = '', key = '']) => `${section} ${textAt(project.model, section, key, 'name')}`,
    ),
  )
  return services
    .filter((spec) => !broken.has(findServiceKey(project, stack, textAt(spec, 'Name'))))
    .map((spec) =>
      applyAll(
        spec,
        REFERENCES.filter(([, list]) => unlessEmpty(listAt(spec, ...list))).map(
          ([section, list, nameOf]) => [
            list,
            listAt(spec, ...list).filter((each) => !names.has(`${section} ${nameOf(each)}`)),
          ],
        ),
      ),
    )
}
