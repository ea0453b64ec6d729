/**
 * Records who has chosen each stored spec, so that a rollback to it needs their rights
 * (docs/access.md). A spec has two parts, because a token without grants may scale a privileged
 * service, or give it a route. `requests/stack-settings/rollback-authors.ts` checks them.
 */
import { isEqual } from '../../../lib/equal.ts'
import {
  emptySpecAuthors,
  type Service,
  type SpecAuthors,
  type Stack,
} from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import type { View } from '../../store/view.ts'
import { listRoutes } from '../routes/routes.ts'
import { inferWriter, listLimited, type Writer } from '../stack-settings/writers.ts'
import { isSameWorkload } from '../workload.ts'

/** Returns the authors of one version of a service. */
export function readSpecAuthors(view: View, { history }: Service, version: number): SpecAuthors {
  const entry = history.find(({ number }) => number === version)
  return entry?.authors ?? inferAuthors(view, entry?.author)
}

/** Returns the authors of the specs in a revision, by the names of their services. */
export function readStackAuthors(view: View, stack: Stack): ReadonlyMap<string, SpecAuthors> {
  const inferred = inferAuthors(view, stack.history[0]?.author)
  return new Map(
    stack.services.map((spec, at) => [nameOfSpec(spec), stack.specAuthors[at] ?? inferred]),
  )
}

/** An older leader has stored only a name, and none for a change by the managers. */
function inferAuthors(view: View, name: string | undefined): SpecAuthors {
  const writers = name ? listLimited(inferWriter(view, name)) : []
  return { ofWorkload: writers, ofNames: writers }
}

/**
 * Returns the authors of a changed service. A part that has changed belongs to the `writers`. An
 * administrator takes it over only with a request that states a spec, and not with a new secret.
 */
export function getNextAuthors(
  view: View,
  { id, spec: is }: Service,
  writers: readonly Writer[],
  statesSpec: boolean,
): SpecAuthors {
  const before = view.services.get(id)
  const was = before?.spec
  const kept = before ? readSpecAuthors(view, before, before.specVersion) : emptySpecAuthors
  if (writers.length === 0 && !statesSpec) return kept
  const namesOf = (spec: ServiceSpec | undefined) => [
    listRoutes(view, spec),
    spec?.endpoint?.ports,
    spec?.task?.placement?.affinities,
    spec?.dependencies,
    spec?.task?.networks,
    spec?.volumes,
  ]
  return {
    ofWorkload: was && is && isSameWorkload(view, was, is) ? kept.ofWorkload : writers,
    ofNames: was && isEqual(namesOf(was), namesOf(is)) ? kept.ofNames : writers,
  }
}
