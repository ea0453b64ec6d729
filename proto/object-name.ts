/** Reads the name of a service, a network, a secret or another object with a spec. */
import type { Annotations } from './gen/specs.ts'

type Spec = { readonly annotations?: Annotations | undefined }

export function nameOf(object: { readonly spec?: Spec | undefined } | undefined): string {
  return nameOfSpec(object?.spec)
}

export function nameOfSpec(spec: Spec | undefined): string {
  return spec?.annotations?.name ?? ''
}
