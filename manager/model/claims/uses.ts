/**
 * Derives who uses the things that services may share, for the table of claims (`table.ts`): paths
 * of hosts, networks and their subnets, secrets, configs, and the rules of a Traefik that runs as a
 * service. A key is a text such as `path /srv/data` or `secret key`.
 */
import type { Mount, ServiceSpec } from '../../../proto/gen/specs.ts'
import type { View } from '../../store/view.ts'
import { isSystemPath } from '../survival/system-paths.ts'
import { type Owner, ownerOf } from './owner.ts'

/** The engines keep the files of volumes here, below folders that hold no other data of services. */
const VOLUME_FOLDER = /^\/var\/lib\/(?:docker|tsswarm)\/volumes\/./

/** Lists the users of a key. For a path, those of the folders around it and inside it count too. */
export type UseClaims = (key: string) => readonly { readonly owner: Owner }[]

export function newUseClaims(view: View): UseClaims {
  const all = [...view.services.list()].flatMap(({ spec }) => {
    const owner = ownerOf(spec)
    return spec === undefined ? [] : listUseKeys(view, spec).map((key) => ({ key, owner }))
  })
  const byKey = Map.groupBy(all, ({ key }) => key)
  const paths = [...byKey].filter(([key]) => key.startsWith('path '))
  const contains = (outer: string, inner: string): boolean => `${inner}/`.startsWith(`${outer}/`)
  return (key) =>
    key.startsWith('path ')
      ? paths.flatMap(([other, uses]) => (contains(other, key) || contains(key, other) ? uses : []))
      : (byKey.get(key) ?? [])
}

export function listUseKeys(view: View, spec: ServiceSpec): readonly string[] {
  const { mounts = [], secrets = [], configs = [] } = spec.task?.container ?? {}
  const networks = (spec.task?.networks ?? []).flatMap(
    ({ target }) => view.networks.get(target)?.spec ?? [],
  )
  return [
    ...mounts.flatMap((mount) => (mount.readOnly ? [] : (findPlaceKey(mount) ?? []))),
    ...secrets.map(({ name }) => `secret ${name}`),
    ...configs.map(({ name }) => `config ${name}`),
    ...networks.map(({ annotations }) => `network ${annotations?.name}`),
    ...networks.flatMap(({ ipam }) => ipam.map(({ subnet }) => `subnet ${subnet}`)),
    ...listRuleKeys(spec),
  ]
}

export function listRuleKeys({ annotations, task }: ServiceSpec): readonly string[] {
  return [...(annotations?.labels ?? []), ...(task?.container?.labels ?? [])]
    .filter(([key]) => isTraefikLabel(key) && key.endsWith('.rule'))
    .map(([, rule]) => `rule ${rule}`)
}

/** Returns the place outside of a volume's own files that the mount reaches, if it has one. */
export function findPlaceKey({ type, source, volumeOptions }: Mount): string | undefined {
  if (type === 'bind') {
    const path = toPath(source)
    return isSystemPath(path) && !VOLUME_FOLDER.test(path) ? undefined : `path ${path}`
  }
  if (volumeOptions.size === 0 || volumeOptions.get('type') === 'tmpfs') return undefined
  const device = volumeOptions.get('device')
  if (device !== undefined) return `path ${toPath(device)}`
  return `options ${[...volumeOptions].map(([key, value]) => `${key}=${value}`).sort()}`
}

export function isTraefikLabel(key: string): boolean {
  return /^traefik\./i.test(key)
}

function toPath(text: string): string {
  return `${text}/`.replace(/\/(?:\.?\/)+/g, '/').replace(/(.)\/$/, '$1')
}
