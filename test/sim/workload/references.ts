/** Chooses the secrets and configs that a service refers to. */
import type { SeededRandom } from '../../../lib/random.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  emptyFileReference,
  type FileReference,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'

/** Returns the spec with references to zero or more existing secrets and configs. */
export function withReferences(spec: ServiceSpec, view: View, random: SeededRandom): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  const draw = (table: 'secrets' | 'configs'): readonly FileReference[] =>
    [...view[table].list()]
      .filter(() => random.integer(3) === 0)
      .map(({ id, spec: object }) => {
        const name = object?.annotations?.name ?? ''
        return { ...emptyFileReference, id, name, target: name, mode: 0o444 }
      })
  const container = { ...task.container, secrets: draw('secrets'), configs: draw('configs') }
  return { ...spec, task: { ...task, container } }
}
