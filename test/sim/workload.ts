/**
 * Generates the user requests for a simulated cluster. Simulated users create, update, scale and
 * remove services, even during updates, and reuse the names of removed ones. They drain, pause,
 * label, promote, demote and remove nodes. They also manage secrets and configs, and list the
 * objects that they wrote. Every request is recorded (`checkers/history.ts`).
 */

import type { SeededRandom } from '../../lib/random.ts'
import { localCaller } from '../../manager/manager.ts'
import { listVersions } from '../../manager/model/references.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyServiceUpdate } from '../../proto/gen/control.ts'
import type { Config, Node, Secret, Service } from '../../proto/gen/objects.ts'
import {
  emptyAnnotations,
  emptyConfigSpec,
  emptySecretSpec,
  type NodeSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import type { Kind } from './checkers/history.ts'
import { bringIn } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import { AutoscaleWorkload } from './workload/autoscaling.ts'
import { CanaryWorkload } from './workload/canaries.ts'
import { Client, newCreation } from './workload/client.ts'
import { withOptions } from './workload/containers.ts'
import { fitted, withDisconnect } from './workload/disconnect.ts'
import { drawBy } from './workload/draw.ts'
import { asJob, isJobSpec } from './workload/jobs.ts'
import { LoginWorkload } from './workload/logins.ts'
import { drawNetworkSpec, NETWORK_NAMES, withNetworks } from './workload/networks.ts'
import { withWishes } from './workload/placement.ts'
import { withReferences } from './workload/references.ts'
import { ScheduleWorkload } from './workload/schedules.ts'
import {
  CONFIG_NAMES,
  deploy,
  drawServiceSpec,
  type Edit,
  force,
  inZone,
  labelOf,
  move,
  relabel,
  SECRET_NAMES,
  SERVICE_NAMES,
  scale,
  wish,
  withLabel,
  ZONES,
} from './workload/specs.ts'
import { listSingleServices, StackWorkload } from './workload/stacks.ts'
import { TagWorkload } from './workload/tags.ts'
import { VolumeRequests } from './workload/volume-requests.ts'
import { scaleFew, withVolumes } from './workload/volumes.ts'
import type { World } from './world.ts'

/** The maximum number of services at a time. A higher limit would overfill the nodes. */
const SERVICES_MAX = 6
const VOLUME_SERVICES_MAX = 3
/** The chance that a new service is a job is 1 in `JOB_OF`. */
const JOB_OF = 4
/** How long a removed node's daemon keeps running before its host is reinstalled. */
const REINSTALL_MS = 30_000

/**
 * The context for a client's next request. `at` is the manager that receives the request. `view` is
 * the cluster state that the client last saw, which may have come from another manager.
 */
type Turn = { readonly at: SimNode; readonly view: View }

export class Workload {
  #world: World
  #random: SeededRandom
  #jobRandom: SeededRandom
  #disconnectRandom: SeededRandom
  #referenceRandom: SeededRandom
  #dataRandom: SeededRandom
  #optionRandom: SeededRandom
  #placeRandom: SeededRandom
  #networkRandom: SeededRandom
  #client: Client
  #stacks: StackWorkload
  #canaries: CanaryWorkload
  #autoscaling: AutoscaleWorkload
  #tags: TagWorkload
  #logins: LoginWorkload
  #schedules: ScheduleWorkload
  #volumeRandom: SeededRandom
  #volumes: VolumeRequests
  #isAboutVolumes: boolean
  #isOver = false
  /**
   * The nodes with a pending request to set their availability to `active`. These requests are sent
   * at the end of a simulation.
   */
  #activating = new Set<string>()
  /** The possible user actions, each with a weight that determines how often it is chosen. */
  #actions: readonly (readonly [number, (turn: Turn) => void])[] = [
    [13, (turn) => this.#createService(turn)],
    [13, (turn) => this.#updateService(turn, this.#isAboutVolumes ? scaleFew : scale)],
    [16, (turn) => this.#updateService(turn, deploy)],
    [6, (turn) => this.#updateService(turn, move)],
    [2, (turn) => this.#updateService(turn, force)],
    [3, (turn) => this.#updateService(turn, relabel)],
    [4, (turn) => this.#runJobAnew(turn)],
    [3, (turn) => this.#updateService(turn, wish)],
    [5, (turn) => this.#rollBackService(turn)],
    [7, (turn) => this.#removeService(turn)],
    [8, (turn) => this.#changeAvailability(turn)],
    [2, (turn) => this.#changeZone(turn)],
    [2, (turn) => this.#changeRole(turn)],
    [2, (turn) => this.#removeNode(turn)],
    [9, (turn) => this.#changeData(turn)],
    [4, (turn) => this.#changeNetwork(turn)],
    [14, ({ at }) => this.#list(at)],
    [3, ({ at }) => this.#client.peek(at)],
  ]

  constructor(world: World, isAboutVolumes: boolean) {
    this.#world = world
    this.#random = world.random.split('workload')
    this.#jobRandom = this.#random.split('jobs')
    this.#disconnectRandom = world.random.split('disconnect')
    this.#referenceRandom = world.random.split('references')
    this.#dataRandom = world.random.split('data')
    this.#optionRandom = world.random.split('options')
    this.#placeRandom = this.#random.split('places')
    this.#networkRandom = world.random.split('networks')
    this.#client = new Client(world)
    this.#stacks = new StackWorkload(world)
    this.#canaries = new CanaryWorkload(world)
    this.#autoscaling = new AutoscaleWorkload(world)
    this.#tags = new TagWorkload(world)
    this.#logins = new LoginWorkload(world)
    this.#schedules = new ScheduleWorkload(world)
    this.#volumeRandom = world.random.split('volumes')
    this.#volumes = new VolumeRequests(world)
    this.#isAboutVolumes = isAboutVolumes
  }

  get counts(): Client['counts'] {
    return this.#client.counts
  }

  /**
   * Sends the next random request. Sometimes it sends two concurrent requests to different
   * managers.
   */
  next(): void {
    if (this.#isAboutVolumes) this.#volumes.next()
    else {
      this.#stacks.next()
      this.#canaries.next()
      this.#autoscaling.next()
      this.#tags.next()
    }
    this.#logins.next()
    this.#schedules.next()
    const seen = this.#world.anyManager()
    const view = seen?.manager?.view()
    if (seen === undefined || view === undefined) return
    const isIdle = this.#isAboutVolumes && view.services.size < VOLUME_SERVICES_MAX - 1
    const act = isIdle ? (turn: Turn) => this.#createService(turn) : this.#draw()
    act({ at: seen, view })
    const other = this.#world.anyManager()
    if (this.#random.integer(6) > 0 || other === undefined) return
    act({ at: other, view })
  }

  /**
   * Prepares for the end of the run. It makes every node active, and makes removed nodes join the
   * cluster again. Call it repeatedly, because its requests may fail.
   */
  settle(): void {
    this.#isOver = true
    this.#stacks.settle()
    this.#canaries.settle()
    this.#schedules.settle()
    this.#volumes.settle()
    for (const { id } of this.#world.checkers.reference.view().nodes.list())
      if (this.#isAway(id)) this.#activate(id)
    for (const node of [...this.#world.nodes.values()]) this.#reinstall(node)
  }

  #isAway(nodeId: string): boolean {
    const spec = this.#world.checkers.reference.view().nodes.get(nodeId)?.spec
    return spec !== undefined && spec.availability !== 'active'
  }

  #activate(id: string): void {
    if (this.#activating.has(id)) return
    this.#activating.add(id)
    this.#world.retry(
      () => this.#world.anyManager(),
      () => {
        const node = this.#world.checkers.reference.view().nodes.get(id)
        const spec = node?.spec && { ...node.spec, availability: 'active' as const }
        const version = node?.meta?.version ?? 0
        return {
          caller: localCaller,
          body: { kind: 'nodeUpdate', nodeUpdate: { id, version, spec } },
        }
      },
      () => this.#activating.delete(id),
      () => this.#isAway(id),
    )
  }

  #draw(): (turn: Turn) => void {
    let left = this.#random.integer(this.#actions.reduce((sum, [weight]) => sum + weight, 0))
    for (const [weight, act] of this.#actions) {
      left -= weight
      if (left < 0) return act
    }
    return ({ at }) => this.#list(at)
  }

  #pick<T>(items: Iterable<T>): T | undefined {
    const list = [...items]
    return list[this.#random.integer(Math.max(1, list.length))]
  }

  // The following methods send requests about services.

  /**
   * Creates a service. The name is usually free, although a removed service might have used it
   * before. Sometimes the name is in use, and the request must then fail.
   */
  #createService({ at, view }: Turn): void {
    const isFree = (name: string): boolean => [...view.services.by('name', name)].length === 0
    const most = this.#isAboutVolumes ? VOLUME_SERVICES_MAX : SERVICES_MAX
    if (listSingleServices(view).length >= most) {
      this.#list(at)
      return
    }
    const free = SERVICE_NAMES.filter(isFree)
    const name = this.#pick(this.#random.integer(12) === 0 ? SERVICE_NAMES : free) ?? 'web'
    const label = this.#world.history.newLabel()
    const drawn = drawServiceSpec(name, label, this.#random)
    const made = this.#jobRandom.integer(JOB_OF) === 0 ? asJob(drawn, this.#jobRandom) : drawn
    const meant = withWishes(made, SERVICE_NAMES, this.#placeRandom)
    const wished = withDisconnect(meant, this.#disconnectRandom)
    const referring = withReferences(wished, view, this.#referenceRandom)
    const given = withNetworks(referring, view, this.#networkRandom)
    const fully =
      this.#optionRandom.integer(2) === 0 ? withOptions(given, this.#optionRandom) : given
    const spec = this.#isAboutVolumes ? withVolumes(given, view, this.#volumeRandom) : fully
    const isAgain = this.#world.history.registers.has(`service ${name}`)
    this.#client.write(at, newCreation(this.#schedules.forCreation(spec), label), () => {
      if (isAgain) this.#world.reached('O9')
    })
  }

  /**
   * Changes a service, preferably one that is already being updated, because overlapping updates
   * are the hardest case.
   */
  #updateService(turn: Turn, edit: Edit, isMeant: (spec: ServiceSpec) => boolean = any): void {
    const services = listSingleServices(turn.view).filter(({ spec }) => spec && isMeant(spec))
    const updating = services.filter(isUpdating)
    const service = this.#pick(
      updating.length > 0 && this.#random.integer(2) === 0 ? updating : services,
    )
    const spec = service?.spec && edit(service.spec, this.#random)
    if (service?.spec === undefined || spec === undefined) {
      this.#list(turn.at)
      return
    }
    const { name = '' } = service.spec.annotations ?? {}
    const isGivenOthers = edit === deploy && this.#referenceRandom.integer(3) === 0
    const referring = isGivenOthers ? withReferences(spec, turn.view, this.#referenceRandom) : spec
    const isOtherwise = edit === deploy && this.#optionRandom.integer(3) === 0
    const other = isOtherwise ? this.#withOtherOptions(referring, turn.view) : referring
    const isMoved = edit === deploy && this.#networkRandom.integer(3) === 0
    const given = isMoved ? withNetworks(other, turn.view, this.#networkRandom) : other
    const from = labelOf(service)
    const to = this.#world.history.nextLabel(from)
    const version = service.meta?.version ?? 0
    this.#client.write(
      turn.at,
      {
        kind: 'service',
        name,
        request: { kind: 'update', from, to },
        body: {
          kind: 'serviceUpdate',
          serviceUpdate: {
            ...emptyServiceUpdate,
            id: service.id,
            version,
            spec: fitted({
              ...this.#schedules.forUpdate(given),
              annotations: withLabel(spec.annotations, to),
            }),
          },
        },
        seen: { id: service.id, version },
      },
      () => {
        if (isUpdating(service)) this.#world.reached(edit === scale ? 'O3' : 'O1')
      },
    )
  }

  #withOtherOptions(spec: ServiceSpec, view: View): ServiceSpec {
    return this.#isAboutVolumes
      ? withVolumes(spec, view, this.#volumeRandom)
      : withOptions(spec, this.#optionRandom)
  }

  /**
   * Reruns a job, even if it is still running. Without reruns, most jobs would finish before a
   * fault could affect them.
   */
  #runJobAnew(turn: Turn): void {
    const edit = this.#jobRandom.integer(3) === 0 ? scale : force
    this.#updateService(turn, edit, isJobSpec)
  }

  /** Requests a rollback of a service, even if the service is being updated. */
  #rollBackService({ at, view }: Turn): void {
    const service = this.#pick(
      listSingleServices(view).filter(({ previousSpec }) => previousSpec !== undefined),
    )
    if (service === undefined) {
      this.#list(at)
      return
    }
    const version = service.meta?.version ?? 0
    this.#client.write(at, {
      kind: 'service',
      name: service.spec?.annotations?.name ?? '',
      request: { kind: 'rollback', from: labelOf(service) },
      body: {
        kind: 'serviceUpdate',
        serviceUpdate: { ...emptyServiceUpdate, id: service.id, version, rollback: true },
      },
      seen: { id: service.id, version },
    })
  }

  #removeService({ at, view }: Turn): void {
    const service = this.#pick(listSingleServices(view))
    if (service === undefined) {
      this.#list(at)
      return
    }
    const tasks = [...view.tasks.by('service', service.id)]
    const isStarting = tasks.some(
      ({ desiredState, status }) => desiredState === 'running' && status?.state !== 'running',
    )
    this.#client.write(
      at,
      {
        kind: 'service',
        name: service.spec?.annotations?.name ?? '',
        request: { kind: 'remove', creation: labelOf(service).split('.')[0] ?? '' },
        body: { kind: 'serviceRemove', serviceRemove: { id: service.id } },
        seen: { id: service.id, version: service.meta?.version ?? 0 },
      },
      () => {
        if (isStarting) this.#world.reached('O4')
      },
    )
  }

  // The following methods send requests about nodes.

  #changeAvailability({ at, view }: Turn): void {
    const availability = this.#pick(['active', 'active', 'pause', 'drain'] as const) ?? 'active'
    const node = this.#pick(view.nodes.list())
    this.#updateNode(
      at,
      node,
      (spec) => ({
        ...spec,
        availability,
        drainDeadlineMs: this.#pick([undefined, 0, 5_000, 30_000]),
      }),
      () => {
        const isDuring = [...view.services.list()].some(isUpdating)
        if (availability === 'drain' && isDuring) this.#world.reached('O5')
      },
    )
  }

  #changeZone({ at, view }: Turn): void {
    const zone = this.#pick(ZONES) ?? 'a'
    this.#updateNode(at, this.#pick(view.nodes.list()), (spec) => inZone(spec, zone))
  }

  #changeRole({ at, view }: Turn): void {
    this.#updateNode(at, this.#pick(view.nodes.list()), (spec) => ({
      ...spec,
      role: spec.role === 'manager' ? 'worker' : 'manager',
    }))
  }

  #updateNode(
    at: SimNode,
    node: Node | undefined,
    edit: (spec: NodeSpec) => NodeSpec,
    done: () => void = () => undefined,
  ): void {
    if (node?.spec === undefined) return
    const edited = edit(node.spec)
    const from = labelOf(node)
    // Set a unique label on the node, so that the linearizability check can identify this write.
    // All labels of one node start with the node's id.
    const to = this.#world.history.nextLabel(from === '' ? node.id : from)
    const version = node.meta?.version ?? 0
    this.#client.write(
      at,
      {
        kind: 'node',
        name: node.id,
        request: { kind: 'update', from, to },
        body: {
          kind: 'nodeUpdate',
          nodeUpdate: {
            id: node.id,
            version,
            spec: { ...edited, annotations: withLabel(edited.annotations, to) },
          },
        },
        seen: { id: node.id, version },
      },
      done,
    )
  }

  /**
   * Removes a worker: usually one that is down, but sometimes any worker, by force. Its host later
   * rejoins as a new node.
   */
  #removeNode({ at, view }: Turn): void {
    const workers = [...view.nodes.list()].filter(({ member }) => member === undefined)
    const down = workers.filter(({ status }) => status?.state === 'down')
    const isForced = this.#random.integer(3) === 0
    const node = this.#pick(isForced ? workers : down)
    if (node === undefined) {
      this.#list(at)
      return
    }
    this.#client.write(
      at,
      {
        kind: 'node',
        name: node.id,
        request: { kind: 'remove', creation: labelOf(node).split('.')[0] ?? '' },
        body: { kind: 'nodeRemove', nodeRemove: { id: node.id, force: isForced } },
        seen: { id: node.id, version: node.meta?.version ?? 0 },
      },
      () =>
        this.#world.schedule.after(this.#random.fraction() * REINSTALL_MS, () => {
          const host = this.#world.nodes.get(node.id)
          if (host !== undefined && !this.#isOver) this.#reinstall(host)
        }),
    )
  }

  /** Reinstalls the host of a removed node, which then joins as a new node. */
  #reinstall(host: SimNode): void {
    const isMember = this.#world.checkers.reference.view().nodes.get(host.id) !== undefined
    if (isMember || !this.#world.checkers.wasNode(host.id)) return
    this.#world.trace(`${host.id} is reinstalled`)
    host.crash('none')
    host.runtime.powerCut()
    this.#world.nodes.delete(host.id)
    this.#world.retired.add(host.id)
    bringIn(this.#world, 'worker')
  }

  // The following methods send requests about secrets and configs.

  #changeData(turn: Turn): void {
    const kind = this.#random.integer(2) === 0 ? 'secret' : 'config'
    const names = kind === 'secret' ? SECRET_NAMES : CONFIG_NAMES
    const name = this.#pick<string>(names) ?? ''
    const object = listVersions(turn.view, kind, name).at(-1)
    if (object === undefined) this.#createData(turn.at, kind, name)
    else this.#editData(turn.at, kind, object)
  }

  #createData(at: SimNode, kind: 'secret' | 'config', name: string): void {
    const label = this.#world.history.newLabel()
    const annotations = withLabel({ ...emptyAnnotations, name }, label)
    const content = this.#drawContent()
    this.#client.write(at, {
      kind,
      name,
      request: { kind: 'create', label },
      body:
        kind === 'secret'
          ? {
              kind: 'secretCreate',
              secretCreate: { spec: { ...emptySecretSpec, annotations, ...content } },
            }
          : {
              kind: 'configCreate',
              configCreate: { spec: { ...emptyConfigSpec, annotations, ...content } },
            },
      seen: undefined,
    })
  }

  /**
   * Returns random data for a secret or config. The pool of values is small, so an update sometimes
   * repeats the old data. Some values are templates.
   */
  #drawContent(): { readonly data: Uint8Array; readonly template: boolean } {
    const draw = drawBy(this.#dataRandom)
    const text = draw('1', '2', '{{.Service.Name}} {{.Task.Slot}}', '{{.Node.ID}}')
    return { data: new TextEncoder().encode(text), template: text.startsWith('{{') }
  }

  #editData(at: SimNode, kind: 'secret' | 'config', object: Secret | Config): void {
    const { id, spec } = object
    const name = spec?.annotations?.name ?? ''
    const from = labelOf(object)
    const version = object.meta?.version ?? 0
    const seen = { id, version }
    if (this.#random.integer(3) === 0) {
      this.#client.write(at, {
        kind,
        name,
        request: { kind: 'remove', creation: from.split('.')[0] ?? '', from },
        body:
          kind === 'secret'
            ? { kind: 'secretRemove', secretRemove: { id } }
            : { kind: 'configRemove', configRemove: { id } },
        seen,
      })
      return
    }
    const to = this.#world.history.nextLabel(from)
    const replaceData = this.#dataRandom.integer(2) === 0
    const content = replaceData ? this.#drawContent() : { data: new Uint8Array(), template: false }
    const annotations = withLabel(spec?.annotations, to)
    const changed = { id, version, spec: { annotations, ...content }, replaceData }
    this.#client.write(at, {
      kind,
      name,
      request: { kind: 'update', from, to },
      body:
        kind === 'secret'
          ? { kind: 'secretUpdate', secretUpdate: changed }
          : { kind: 'configUpdate', configUpdate: changed },
      seen,
    })
  }

  // The following methods send requests about networks.

  /**
   * Creates the network, or removes it if it exists. Managers refuse the removal while the network
   * is in use.
   */
  #changeNetwork({ at, view }: Turn): void {
    const name = this.#pick<string>(NETWORK_NAMES) ?? ''
    const [network] = view.networks.by('name', name)
    if (network === undefined) {
      const label = this.#world.history.newLabel()
      const spec = drawNetworkSpec(name, label, this.#networkRandom)
      this.#client.write(at, {
        kind: 'network',
        name,
        seen: undefined,
        request: { kind: 'create', label },
        body: { kind: 'networkCreate', networkCreate: { spec } },
      })
      return
    }
    const { id } = network
    this.#client.write(at, {
      kind: 'network',
      name,
      seen: { id, version: network.meta?.version ?? 0 },
      request: { kind: 'remove', creation: labelOf(network) },
      body: { kind: 'networkRemove', networkRemove: { id } },
    })
  }

  // The following methods send the simulated clients' read requests to the managers.

  /**
   * Lists all objects of one kind, and records the result for the linearizability check. The result
   * counts as a read of every object name that the workload uses, including the names that are
   * absent from the list.
   */
  #list(at: SimNode): void {
    const kinds = ['service', 'service', 'node', 'secret', 'config', 'network'] as const
    const kind = this.#pick<Kind>(kinds) ?? 'service'
    this.#client.list(at, kind, this.#namesOf(kind))
  }

  #namesOf(kind: Kind): readonly string[] {
    switch (kind) {
      case 'service':
        return SERVICE_NAMES
      case 'secret':
        return SECRET_NAMES
      case 'config':
        return CONFIG_NAMES
      case 'network':
        return NETWORK_NAMES
      case 'node':
        return [...this.#world.checkers.reference.view().nodes.list()].map(({ id }) => id)
      default:
        return kind satisfies never
    }
  }
}

function any(): boolean {
  return true
}

function isUpdating(service: Service): boolean {
  return service.updateStatus?.state === 'updating'
}
