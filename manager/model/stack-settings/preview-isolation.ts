/**
 * Turns the deployment of a file for production into that of a preview (docs/previews.md). The
 * preview gets its own volumes, networks, secrets and configs, and leaves out fixed ports and hosts.
 * `preview-claims.ts` says which of those it may keep.
 */
import { sha256 } from '../../../lib/crypto.ts'
import { CLOSED_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isRouteLabel, ROUTE_PORT_LABEL, TRAEFIK_LABEL } from '../../../lib/docker/route-labels.ts'
import { refusal } from '../../../lib/errors.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import {
  type Annotations,
  emptyMount,
  type FileReference,
  type Mount,
  type NetworkSpec,
  type ServiceSpec,
  type VolumeDeclaration,
} from '../../../proto/gen/specs.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { findNetworkPlugin } from '../../../rules/plugins/drivers.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { stripStack } from '../../../rules/stack/export/names.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { findPlaceKey, isTraefikLabel } from '../claims/uses.ts'
import { inheritGuards } from '../routes/kept-guards.ts'
import { getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { withoutPublicPorts } from '../specs/private-ports.ts'
import { listStackServices } from '../stacks.ts'
import { mounterOf } from '../volumes/homes.ts'
import { getCopies, isPrivate } from './copy-marks.ts'
import { listHostClaims, PreviewClaims, toPortClaim } from './preview-claims.ts'
import { findPreview } from './previews.ts'
import { choosePort } from './route-labels.ts'

/** The limit for the names of networks, secrets and configs. */
const NAME_LENGTH_MAX = 63
/** The managers cannot look at a host, so only its name can tell a file from a folder. */
const FILE_PATH = /[^/]\.(?!d$)[a-z]\w{0,6}$|\/(?:\.env|\w+file)$/

type Kind = 'volume' | 'network' | 'secret' | 'config'
type Named = { readonly annotations: Annotations | undefined }

/** Returns the request unchanged unless it deploys a preview. The notes say what has changed. */
export function toPreviewRequest(
  view: View,
  request: StackDeploy,
): { readonly request: StackDeploy; readonly notes: readonly string[] } {
  const { name, expiresMs } = request
  const isRunning = findPreview(view, name) && listStackServices(view, name).length > 0
  if (expiresMs === 0 && !isRunning) return { request, notes: [] }
  const isolation = new Isolation(view, request)
  const isClosed = (findPreview(view, name)?.data ?? request.data)?.allowsOutbound === false
  const isolated = {
    ...request,
    networks: isolation.toNetworks(request.networks).map((spec) => (isClosed ? close(spec) : spec)),
    secrets: request.secrets.map((spec) => isolation.rename('secret', spec)),
    configs: request.configs.map((spec) => isolation.rename('config', spec)),
    services: request.services.map((spec) => isolation.toService(spec)),
  }
  const { routeEdit, notes } = inheritGuards(view, request)
  return { request: { ...isolated, routeEdit }, notes: [...isolation.notes, ...notes] }
}

function getsPassword(view: View, { name, data, isPublic }: StackDeploy): boolean {
  const { state = 'failed' } = findPreview(view, name)?.data ?? {}
  const isNew = data !== undefined && state === 'failed'
  return !isPublic && (isNew || getCopies(view).ofStack(name).some(isPrivate))
}

function close(spec: NetworkSpec): NetworkSpec {
  const labels = new Map([...(spec.annotations?.labels ?? []), [CLOSED_LABEL, '']])
  return { ...spec, internal: true, annotations: { name: nameOfSpec(spec), labels } }
}

class Isolation {
  readonly notes = new Set<string>()
  readonly #view: View
  readonly #stack: string
  readonly #claims: PreviewClaims
  readonly #hasLogin: boolean
  /** The names that the request has, as `KIND NAME`. A new name must differ from all of them. */
  readonly #given: ReadonlySet<string>
  /** The sources of the mounts that are not read-only. */
  readonly #written: ReadonlySet<string>
  readonly #renamed = new Map<string, string>()
  readonly #withoutSubnets = new Set<string>()

  constructor(view: View, request: StackDeploy) {
    const { name, networks, secrets, configs, services } = request
    this.#hasLogin = getRoutingSpec(view).previewLogin !== '' || getsPassword(view, request)
    this.#view = view
    this.#stack = name
    this.#claims = new PreviewClaims(view, name)
    const mounts = services.flatMap(({ task }) => task?.container?.mounts ?? [])
    this.#written = new Set(mounts.flatMap(({ source, readOnly }) => (readOnly ? [] : source)))
    this.#given = new Set([
      ...mounts.map(({ source }) => `volume ${source}`),
      ...networks.map((spec) => `network ${nameOfSpec(spec)}`),
      ...secrets.map((spec) => `secret ${nameOfSpec(spec)}`),
      ...configs.map((spec) => `config ${nameOfSpec(spec)}`),
    ])
  }

  rename<T extends Named>(kind: Exclude<Kind, 'volume'>, spec: T): T {
    const name = nameOfSpec(spec)
    if (spec.annotations === undefined || !this.#needsOwn(kind, name, name)) return spec
    const own = this.#newName(kind, name)
    this.#renamed.set(`${kind} ${name}`, own)
    this.notes.add(`the preview gets its own ${kind} ${own} in place of ${name}`)
    return { ...spec, annotations: { ...spec.annotations, name: own } }
  }

  toNetworks(networks: StackDeploy['networks']): StackDeploy['networks'] {
    return networks.map((given) => {
      const spec = this.rename('network', given)
      const name = nameOfSpec(spec)
      // A network cannot change, so the first deployment decides.
      const [known] = this.#view.networks.by('name', nameKey(name))
      const plugin = findNetworkPlugin(spec)?.name
      if (plugin !== undefined && findNetworkPlugin(known?.spec) === undefined) {
        this.#withoutSubnets.add(name)
        this.notes.add(
          `the preview gets an overlay network ${name} in place of one of plugin ${plugin}: to share the plugin's network, mark it as external`,
        )
        return {
          ...spec,
          driver: 'overlay',
          options: new Map(),
          ipam: [],
          ipamDriver: '',
          ipamOptions: new Map(),
          configFrom: '',
        }
      }
      if (plugin !== undefined)
        this.notes.add(
          `the preview keeps network ${name} of plugin ${plugin}, which may reach other stacks`,
        )
      const isDropped = known
        ? known.spec?.ipam.length === 0
        : given.ipam.some(({ subnet }) => this.#claims.mustGiveUp(`subnet ${subnet}`))
      if (!isDropped || given.ipam.length === 0) return spec
      this.#withoutSubnets.add(name)
      this.notes.add(`the preview leaves out the fixed subnets and addresses of network ${name}`)
      return { ...spec, ipam: [] }
    })
  }

  /** Call it after the functions for the other objects. */
  toService(given: ServiceSpec): ServiceSpec {
    const spec = this.#withoutPorts(this.#withoutHosts(withoutPublicPorts(given)))
    const { task } = spec
    if (task?.container === undefined) return spec
    const refer = (kind: Kind, reference: FileReference): FileReference => {
      const name = this.#renamed.get(`${kind} ${reference.name}`)
      return name === undefined ? reference : { ...reference, name, id: '' }
    }
    const networks = task.networks.map((each) => {
      const target = this.#renamed.get(`network ${each.target}`) ?? each.target
      return { ...each, target, addresses: this.#withoutSubnets.has(target) ? [] : each.addresses }
    })
    const mounts = task.container.mounts.map((mount) => this.#toMount(spec, mount))
    const sources = new Map(task.container.mounts.map(({ source }, at) => [source, mounts[at]]))
    const container = {
      ...task.container,
      mounts,
      secrets: task.container.secrets.map((each) => refer('secret', each)),
      configs: task.container.configs.map((each) => refer('config', each)),
    }
    const volumes = spec.volumes.map((each) =>
      this.#toDeclaration({ ...each, source: sources.get(each.source)?.source ?? each.source }),
    )
    return { ...spec, volumes, task: { ...task, networks, container } }
  }

  #toMount(spec: ServiceSpec, mount: Mount): Mount {
    const { type, source } = mount
    if (type === 'bind') return this.#toBind(mount)
    const isExternal = spec.volumes.some((each) => each.source === source && each.external)
    if (type !== 'volume' || source === '' || isExternal) return mount
    const place = findPlaceKey(mount)
    if (place !== undefined && this.#written.has(source) && this.#mustLeave(place)) {
      this.#checkUnshared(place, `volume ${source}`, 'mark the volume as external')
      // A node may know the old name, and would apply its options again.
      const own = this.#newName('volume', `${stripStack(source, this.#stack)}-local`)
      this.notes.add(
        `the preview gets the empty volume ${own} in place of ${source}, whose driver options name data outside of it: to share that data, mark the volume as external`,
      )
      return { ...mount, source: own, volumeOptions: new Map(), volumeSubpath: '' }
    }
    const expanded = listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
    const name = expanded.find((each) => each.source === source)?.name ?? source
    if (!this.#needsOwn('volume', source, name)) return mount
    this.#checkUnshared(`volume ${source}`, `volume ${source}`, 'mark the volume as external')
    const own = this.#newName('volume', source)
    this.notes.add(
      `the preview gets its own volume ${own} in place of ${source}: to share the data, mark the volume as external`,
    )
    return { ...mount, source: own }
  }

  #toBind(mount: Mount): Mount {
    const { source, target, readOnly } = mount
    const place = findPlaceKey(mount)
    if (place === undefined) return mount
    const path = place.slice('path '.length)
    // A reader must see what another service of the preview writes there.
    if (!this.#written.has(source) || !this.#mustLeave(place)) return mount
    if (target.startsWith('/etc/') || [path, target].every((each) => FILE_PATH.test(each))) {
      if (!readOnly) this.notes.add(`the preview mounts ${source} read-only`)
      return { ...mount, readOnly: true }
    }
    this.#checkUnshared(place, source, 'mount it read-only')
    const own = this.#newName('volume', `host${path.replace(/[^\w.]+/g, '-')}`)
    this.notes.add(
      `the preview gets the empty volume ${own} in place of the folder ${source}: to read that folder, mount it read-only`,
    )
    const volumeLabels = new Map([[STACK_LABEL, this.#stack]])
    return { ...emptyMount, type: 'volume', source: own, target, readOnly, volumeLabels }
  }

  /** The settings of an external volume, such as its backups, are those of the stack that owns it. */
  #toDeclaration(declared: VolumeDeclaration): VolumeDeclaration {
    const { settings, external } = declared
    if (external) return { ...declared, settings: undefined }
    const { backup } = settings ?? {}
    if (settings === undefined || backup?.destination === undefined) return declared
    const toOwn = (name: string): string => this.#renamed.get(`secret ${name}`) ?? name
    const destination = {
      ...backup.destination,
      passwordSecret: toOwn(backup.destination.passwordSecret),
      credentialsSecret: toOwn(backup.destination.credentialsSecret),
    }
    return { ...declared, settings: { ...settings, backup: { ...backup, destination } } }
  }

  #withoutHosts(spec: ServiceSpec): ServiceSpec {
    const { annotations, task } = spec
    const claims = listHostClaims(this.#view, spec)
    if (annotations === undefined || !claims.some((claim) => this.#mustLeave(claim))) return spec
    const routes = listRoutes(this.#view, spec)
    const what =
      routes.length === 0
        ? 'Traefik labels'
        : `${routes.length === 1 ? 'route' : 'routes'} ${routes.map(getRouteKey).join(', ')}`
    const service = stripStack(annotations.name, this.#stack)
    this.notes.add(
      `the preview leaves out the ${what} of ${service}: only --route ${service}=HOST gives it a host`,
    )
    const isKept = ([key]: readonly [string, string]): boolean =>
      !isRouteLabel(key) && key !== TRAEFIK_LABEL && !isTraefikLabel(key)
    const labels = new Map([...annotations.labels].filter(isKept))
    const container = task?.container && {
      ...task.container,
      labels: new Map([...task.container.labels].filter(([key]) => !isTraefikLabel(key))),
    }
    const rest = { ...spec, annotations: { ...annotations, labels } }
    return withRoutePort(task ? { ...rest, task: { ...task, container } } : rest, routes[0]?.port)
  }

  #withoutPorts(spec: ServiceSpec): ServiceSpec {
    const { endpoint } = spec
    // No login stands in front of a published port.
    const dropped = (endpoint?.ports ?? []).filter(
      (port) =>
        this.#hasLogin || (port.publishedPort > 0 && this.#claims.mustGiveUp(toPortClaim(port))),
    )
    if (endpoint === undefined || dropped.length === 0) return spec
    const numbers = [...new Set(dropped.map((port) => port.publishedPort || port.targetPort))]
    this.notes.add(
      `the preview leaves out the published ${numbers.length === 1 ? 'port' : 'ports'} ${numbers.join(', ')} of ${stripStack(nameOfSpec(spec), this.#stack)}: reach it with --route or "tsswarm service forward"`,
    )
    const ports = endpoint.ports.filter((port) => !dropped.includes(port))
    return withRoutePort(
      { ...spec, endpoint: { ...endpoint, ports } },
      choosePort(this.#view, spec),
    )
  }

  /** Nobody knows whose data it is, so the preview may neither go on with it nor lose it. */
  #checkUnshared(claim: string, subject: string, wayToShare: string): void {
    if (this.#claims.isShared(claim))
      throw refusal(
        `preview ${this.#stack} has its data in ${subject}, which is also in use outside of it: to go on sharing that data, ${wayToShare}. To begin with empty data, first run 'tsswarm stack rm ${this.#stack}'`,
        'failed-precondition',
      )
  }

  #needsOwn(kind: Kind, given: string, name: string): boolean {
    return !name.startsWith(`${this.#stack}_`) && this.#claims.mustGiveUp(`${kind} ${given}`)
  }

  #mustLeave(claim: string): boolean {
    return this.#claims.mustGiveUp(claim) && !this.#claims.isMeantForPreview(claim)
  }

  #newName(kind: Kind, name: string): string {
    const own = `${this.#stack}_${name}`
    const isLong = kind !== 'volume' && own.length > NAME_LENGTH_MAX
    if (!isLong && !this.#given.has(`${kind} ${own}`)) return own
    const [a = 0, b = 0, c = 0] = sha256(new TextEncoder().encode(name))
    const suffix = `-${((a << 16) | (b << 8) | c).toString(16)}`
    return `${isLong ? own.slice(0, NAME_LENGTH_MAX - suffix.length) : own}${suffix}`
  }
}

/** A route of `--route` that names no port takes the one that the file has used. */
function withRoutePort(spec: ServiceSpec, port: number | undefined): ServiceSpec {
  const { annotations } = spec
  if (!port || annotations === undefined || annotations.labels.has(ROUTE_PORT_LABEL)) return spec
  const labels = new Map([...annotations.labels, [ROUTE_PORT_LABEL, String(port)]])
  return { ...spec, annotations: { ...annotations, labels } }
}
