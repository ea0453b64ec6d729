/**
 * Replaces the registry credentials stored in services. Each service has its own copy, which nodes
 * use to pull its images. This file finds all copies for a given registry and replaces the outdated
 * ones. `api/images/renew-credentials.ts` decides which copies are outdated.
 */
import { parseReference } from '../../lib/docker/image-reference.ts'
import type { RegistryAuthCopy, RegistryAuthRenew } from '../../proto/gen/control.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { Change } from '../store/change.ts'
import type { Handle } from '../store/handler.ts'
import type { View } from '../store/view.ts'

/** A service's registry credentials, and the image that they are used to pull. */
export type Copy = RegistryAuthCopy & { readonly image: string }

/**
 * Replaces outdated registry credentials in services. The caller passes the new credentials and a
 * list of the outdated ones. A service whose credentials are not on that list is left alone.
 *
 * The replacement is not a service update. It does not disturb running tasks, updates or jobs, and
 * the service can still be rolled back to its previous spec.
 */
export const handleRegistryAuthRenew: Handle<RegistryAuthRenew> = (
  view,
  { registryAuth, copies },
) => {
  const outdated = new Set(copies.map(keyOf))
  const renew = (spec: ServiceSpec | undefined): ServiceSpec | undefined => {
    const copy = findCopy(spec)
    if (spec?.task?.container === undefined || copy === undefined) return spec
    if (!outdated.has(keyOf(copy))) return spec
    return { ...spec, task: { ...spec.task, container: { ...spec.task.container, registryAuth } } }
  }
  const changes = [...view.services.list()].flatMap((service): readonly Change[] => {
    const spec = renew(service.spec)
    const previousSpec = renew(service.previousSpec)
    if (spec === service.spec && previousSpec === service.previousSpec) return []
    return [{ kind: 'update', table: 'services', object: { ...service, spec, previousSpec } }]
  })
  const revisions = [...view.stacks.list()].flatMap((stack): readonly Change[] => {
    const services = stack.services.map((spec) => renew(spec) ?? spec)
    if (services.every((spec, index) => spec === stack.services[index])) return []
    return [{ kind: 'update', table: 'stacks', object: { ...stack, services } }]
  })
  return { changes: [...changes, ...revisions], reply: {} }
}

/** Returns the distinct credentials that services use for images from this registry. */
export function listCopies(view: View, registry: string): readonly Copy[] {
  const copies = new Map<string, Copy>()
  // Also search the stored stack revisions, because a rollback may use their credentials to
  // recreate removed services.
  const former = [...view.stacks.list()].flatMap(({ services }) => services)
  const present = [...view.services.list()].flatMap((service) => [
    service.previousSpec,
    service.spec,
  ])
  for (const spec of [...former, ...present]) {
    const copy = findCopy(spec)
    if (copy !== undefined && parseReference(copy.image).registry === registry)
      copies.set(keyOf(copy), copy)
  }
  return [...copies.values()]
}

function findCopy(spec: ServiceSpec | undefined): Copy | undefined {
  const { image = '', registryAuth = '' } = spec?.task?.container ?? {}
  if (registryAuth === '') return undefined
  const { registry, repository } = parseReference(image)
  return { image, repository: `${registry}/${repository}`, registryAuth }
}

function keyOf({ repository, registryAuth }: RegistryAuthCopy): string {
  return `${repository}\n${registryAuth}`
}
