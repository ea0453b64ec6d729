/**
 * Converts a container's seccomp settings to and from Docker's JSON. They consist of a mode and, in
 * `custom` mode, a base64-encoded JSON profile. `rules/seccomp-profile.ts` validates the profile.
 */
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { ContainerSpec } from '../../proto/gen/specs.ts'
import { bytes, choice, type Field, fieldsOf, object, type Shape } from './shape.ts'

type Seccomp = {
  readonly mode: 'default' | 'unconfined' | 'custom'
  readonly profile: Uint8Array
}

const of = fieldsOf<Seccomp>()
const shape: Shape<Seccomp> = object<Seccomp>(
  { mode: 'default', profile: new Uint8Array() },
  {
    Mode: of.always('mode', choice(['default', 'unconfined', 'custom'], { fallback: 'default' })),
    Profile: of.some('profile', bytes),
  },
)

export const seccomp: Field<ContainerSpec> = {
  read: (container, json, path) => {
    const { mode, profile } = shape.read(json, path)
    if ((mode === 'custom') !== profile.length > 0)
      throw refusal(`${path}.Profile: must be given with Mode "custom", and only with that mode`)
    const seccompProfile = decode(profile, `${path}.Profile`)
    return { ...container, seccompUnconfined: mode === 'unconfined', seccompProfile }
  },
  write: ({ seccompUnconfined, seccompProfile }) => {
    const profile = new TextEncoder().encode(seccompProfile)
    if (profile.length > 0) return shape.write({ mode: 'custom', profile })
    return seccompUnconfined ? shape.write({ mode: 'unconfined', profile }) : undefined
  },
  fields: shape.fields,
}

function decode(text: Uint8Array, path: string): string {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(text)
  } catch (cause) {
    throw new SwarmError('invalid-argument', `${path}: must be text in UTF-8`, { cause })
  }
}
