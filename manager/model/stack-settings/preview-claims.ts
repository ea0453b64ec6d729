/**
 * Decides what a preview must not take from its Compose file (docs/previews.md), by asking the table
 * of claims. A claim is a text such as `volume shop-data`, `port 80/tcp` or `path /srv/data`.
 * `preview-isolation.ts` changes the specs.
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Mount, ServiceSpec } from '../../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { portKey } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import type { Owner } from '../claims/owner.ts'
import { CLAIMS } from '../claims/table.ts'
import { findPlaceKey, listRuleKeys, listUseKeys } from '../claims/uses.ts'
import { listRoutes } from '../routes/routes.ts'
import { listStackServices } from '../stacks.ts'

type Entry = { readonly owner: Owner }

const PROTOCOLS = ['udp', 'sctp'] as const

export class PreviewClaims {
  readonly stack: string
  /** What the preview's services have now. */
  readonly #own: ReadonlySet<string>
  readonly #listEntries: (claim: string) => readonly Entry[]

  constructor(view: View, stack: string) {
    this.stack = stack
    const specs = listStackServices(view, stack).flatMap(({ spec }) => spec ?? [])
    this.#own = new Set(specs.flatMap((spec) => listClaims(view, spec)))
    this.#listEntries = newLookup(view)
  }

  /** A preview keeps only what it has already, and no other stack has. */
  mustGiveUp(claim: string): boolean {
    return !this.#own.has(claim) || this.#isTaken(claim)
  }

  /** Returns whether the preview has the thing already, although another stack has it too. */
  isShared(claim: string): boolean {
    return this.#own.has(claim) && this.#isTaken(claim)
  }

  /** Returns whether the mount reaches data of others, to which the preview does not write yet. */
  isForeign(mount: Mount): boolean {
    const { type, source } = mount
    const place = findPlaceKey(mount)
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
    return this.#listEntries(claim).some(({ owner }) =>
      owner.some((labels) => labels.get(STACK_LABEL) !== this.stack),
    )
  }
}

export function toPortClaim(port: PortConfig): string {
  return `port ${portKey(port)}`
}

/** Lists the hosts in the routes of the file, and in the rules for a Traefik that runs as a service. */
export function listHostClaims(view: View, spec: ServiceSpec): readonly string[] {
  return [
    ...listRoutes(view, spec).map((route) => `route ${getRouteKey(route)}`),
    ...listRuleKeys(spec),
  ]
}

function listClaims(view: View, spec: ServiceSpec): readonly string[] {
  const mounts = spec.task?.container?.mounts ?? []
  return [
    ...mounts.flatMap(({ type, source }) => (type === 'volume' ? `volume ${source}` : [])),
    ...mounts.flatMap(({ source, readOnly }) => (readOnly ? [] : `written ${source}`)),
    ...(spec.endpoint?.ports ?? []).map(toPortClaim),
    ...listHostClaims(view, spec),
    ...listUseKeys(view, spec),
  ]
}

/** Returns a function that finds a claim in its part of the table. */
function newLookup(view: View): (claim: string) => readonly Entry[] {
  const [listPorts, listVolumes] = [CLAIMS.ports(view), CLAIMS.volumes(view)]
  return (claim) => {
    const [kind] = claim.split(' ', 1)
    const subject = claim.slice(claim.indexOf(' ') + 1)
    if (kind === 'volume') return listVolumes(subject)
    if (kind === 'port') {
      const protocol = PROTOCOLS.find((each) => subject.endsWith(each)) ?? 'tcp'
      return listPorts({
        ...emptyPortConfig,
        publishedPort: Number.parseInt(subject, 10),
        protocol,
      })
    }
    if (kind !== 'route') return CLAIMS.uses(view)(claim)
    return CLAIMS.hosts(view)(/^.[^/*$]*/.exec(subject)?.[0] ?? '').filter(
      (each) => !('route' in each) || getRouteKey(each.route) === subject,
    )
  }
}
