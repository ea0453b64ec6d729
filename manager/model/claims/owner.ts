/** Says who owns an entry of the table of claims (`table.ts`). */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listStoredSpecs } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import { isInScope, type Labels, type Scope } from '../access/access.ts'
import { listStackServices } from '../stacks.ts'

/** The labels of the services that share a claim. It is a caller's if all are in its scope. */
export type Owner = readonly Labels[]

const NO_LABELS: Labels = new Map()
/** No scope includes an object without labels. */
export const SWARM: Owner = [NO_LABELS]

export function ownerOf(spec: ServiceSpec | undefined): Owner {
  return [spec?.annotations?.labels ?? NO_LABELS]
}

/** A stack without services belongs to those who name it. */
export function getStackOwner(view: View, stack: string): Owner {
  const services = listStackServices(view, stack)
  return services.length > 0
    ? services.flatMap(({ spec }) => ownerOf(spec))
    : [new Map([[STACK_LABEL, stack]])]
}

export function owns(caller: Scope, { owner }: { readonly owner: Owner }): boolean {
  return owner.every((labels) => isInScope(caller, labels))
}

/**
 * Returns the specs that a rollback can restore, of the services and revisions with this key. A spec
 * belongs to the present owner of its service.
 */
export function listFormer(
  view: View,
  key: string,
): readonly { readonly spec: ServiceSpec; readonly owner: Owner }[] {
  const ofServices = [...view.services.by('former claim', key)].flatMap((service) => {
    const owner = ownerOf(service.spec)
    return listStoredSpecs(service).map((spec) => ({ spec, owner }))
  })
  const ofStacks = [...view.stacks.by('former claim', key)].flatMap(({ services }) =>
    services.map((spec) => ({ spec, owner: ownerOf(spec) })),
  )
  return [...ofServices, ...ofStacks]
}
