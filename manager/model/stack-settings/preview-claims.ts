/**
 * Decides what a preview must not take from its Compose file (docs/previews.md). A claim is a text
 * for something that only one stack should have, such as `volume shop-data`, `port 80/tcp` or
 * `path /srv/data`. `preview-isolation.ts` changes the specs.
 */
import type { Mount, ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { hasSafeguards } from '../production.ts'
import { listRoutes } from '../routes/routes.ts'
import { findStackName } from '../stacks.ts'
import { isSystemPath } from '../survival/system-paths.ts'

/** The engines keep the files of volumes here, below folders that hold no other data of services. */
const VOLUME_FOLDER = /^\/var\/lib\/(?:docker|tsswarm)\/volumes\/./

export class PreviewClaims {
  readonly stack: string
  readonly #isStrict: boolean
  readonly #own = new Set<string>()
  readonly #others = new Set<string>()
  readonly #otherPaths: readonly string[]

  constructor(view: View, stack: string) {
    this.stack = stack
    this.#isStrict = hasSafeguards(view)
    for (const service of view.services.list()) {
      const claims = findStackName(service) === stack ? this.#own : this.#others
      for (const claim of service.spec ? listClaims(view, service.spec) : []) claims.add(claim)
    }
    this.#otherPaths = [...this.#others].filter((claim) => claim.startsWith('path '))
  }

  /** Returns whether the preview gets an object of its own in place of the one with this name. */
  needsOwnName(claim: string): boolean {
    return !this.#own.has(claim) || (this.#isStrict && this.#isTaken(claim))
  }

  /** Without the safeguards, a preview gives way only where another stack has the same thing. */
  mustGiveUp(claim: string): boolean {
    return this.needsOwnName(claim) && (this.#isStrict || this.#isTaken(claim))
  }

  /** Returns whether the mount reaches data of others, to which the preview does not write yet. */
  isForeign(mount: Mount): boolean {
    const { type, source } = mount
    const place = findPlaceClaim(mount)
    if (place !== undefined && !this.#own.has(place) && this.#isTaken(place)) return true
    const isNew = type === 'volume' && source !== '' && !this.#own.has(`written ${source}`)
    return isNew && this.#isTaken(`volume ${source}`)
  }

  /** A host or a folder with the preview's name in it was chosen for the preview. */
  isMeantForPreview(claim: string): boolean {
    const words = (text: string): string => `-${text.toLowerCase().replace(/[^a-z\d]+/g, '-')}-`
    const subject = claim.slice(claim.indexOf(' '))
    return words(subject).includes(words(this.stack)) && !this.#isTaken(claim)
  }

  #isTaken(claim: string): boolean {
    if (!claim.startsWith('path ')) return this.#others.has(claim)
    const contains = (outer: string, inner: string): boolean => `${inner}/`.startsWith(`${outer}/`)
    return this.#otherPaths.some((other) => contains(other, claim) || contains(claim, other))
  }
}

/** Returns the place outside of a volume's own files that the mount reaches, if it has one. */
export function findPlaceClaim({ type, source, volumeOptions }: Mount): string | undefined {
  if (type === 'bind') {
    const path = toPath(source)
    return isSystemPath(path) && !VOLUME_FOLDER.test(path) ? undefined : `path ${path}`
  }
  if (volumeOptions.size === 0 || volumeOptions.get('type') === 'tmpfs') return undefined
  const device = volumeOptions.get('device')
  if (device !== undefined) return `path ${toPath(device)}`
  return `options ${[...volumeOptions].map(([key, value]) => `${key}=${value}`).sort()}`
}

export function toPortClaim({ publishedPort, protocol }: PortConfig): string {
  return `port ${publishedPort}/${protocol}`
}

export function isTraefikLabel(key: string): boolean {
  return /^traefik\./i.test(key)
}

/** Lists the hosts in the routes of the file, and in the rules for a Traefik that runs as a service. */
export function listHostClaims(view: View, spec: ServiceSpec): readonly string[] {
  const labels = [...(spec.annotations?.labels ?? []), ...(spec.task?.container?.labels ?? [])]
  const rules = labels.filter(([key]) => isTraefikLabel(key) && key.endsWith('.rule'))
  return [
    ...listRoutes(view, spec).map((route) => `route ${getRouteKey(route)}`),
    ...rules.map(([, rule]) => `rule ${rule}`),
  ]
}

function listClaims(view: View, spec: ServiceSpec): readonly string[] {
  const { mounts = [], secrets = [], configs = [] } = spec.task?.container ?? {}
  const networks = (spec.task?.networks ?? []).flatMap(
    ({ target }) => view.networks.get(target)?.spec ?? [],
  )
  return [
    ...mounts.flatMap(({ type, source }) => (type === 'volume' ? `volume ${source}` : [])),
    ...mounts.flatMap(({ source, readOnly }) => (readOnly ? [] : `written ${source}`)),
    ...mounts.flatMap((mount) => (mount.readOnly ? [] : (findPlaceClaim(mount) ?? []))),
    ...secrets.map(({ name }) => `secret ${name}`),
    ...configs.map(({ name }) => `config ${name}`),
    ...networks.map(({ annotations }) => `network ${annotations?.name}`),
    ...networks.flatMap(({ ipam }) => ipam.map(({ subnet }) => `subnet ${subnet}`)),
    ...(spec.endpoint?.ports ?? []).map(toPortClaim),
    ...listHostClaims(view, spec),
  ]
}

function toPath(text: string): string {
  return `${text}/`.replace(/\/(?:\.?\/)+/g, '/').replace(/(.)\/$/, '$1')
}
