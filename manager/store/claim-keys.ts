/**
 * Builds the keys under which the store indexes what services, revisions and volumes claim. With
 * them, the table of claims (`model/claims`) finds an owner without reading all objects.
 */
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { listSecretNames } from '../../rules/volume-settings.ts'

const TEMPLATE = '{{'
/** Hosts get no keys of their own, because routes cannot be parsed without the swarm's settings. */
export const ROUTED_KEY = 'routed'
/** All volumes whose names come from templates share this key. */
export const TEMPLATED_KEY: string = volumeKey(TEMPLATE)

export function portKey({ publishedPort, protocol }: PortConfig): string {
  return `${publishedPort}/${protocol}`
}

export function volumeKey(source: string): string {
  return `volume ${source.includes(TEMPLATE) ? TEMPLATE : source}`
}

/** Returns the keys of what a service uses now. */
export function listClaimKeys({ spec, ports }: Service): ReadonlySet<string> {
  return new Set([...listKeys(spec), ...ports.map(portKey)])
}

/** Returns the keys of what a rollback to one of these specs would use. */
export function listFormerKeys(specs: readonly ServiceSpec[]): ReadonlySet<string> {
  const keys = new Set(specs.flatMap(listKeys))
  return specs.some(({ annotations }) => isRouted(annotations?.labels))
    ? keys.add(ROUTED_KEY)
    : keys
}

/** Returns the specs that a rollback of the service can restore. */
export function listStoredSpecs({ previousSpec, history }: Service): readonly ServiceSpec[] {
  return [previousSpec, ...history.map(({ spec }) => spec)].filter((spec) => spec !== undefined)
}

/** Returns the secrets that open the volume's backups, and those of its operation under way. */
export function listVolumeSecrets({ settings, operation }: SwarmVolume): readonly string[] {
  return [settings?.backup, operation?.backup].flatMap((each) => listSecretNames(each?.destination))
}

function listKeys(spec: ServiceSpec | undefined): readonly string[] {
  const ports = (spec?.endpoint?.ports ?? []).filter(({ publishedPort }) => publishedPort > 0)
  const mounts = (spec?.task?.container?.mounts ?? []).filter(
    ({ type, source }) => type === 'volume' && source !== '',
  )
  return [...ports.map(portKey), ...mounts.map(({ source }) => volumeKey(source))]
}
