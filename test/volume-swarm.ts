/**
 * A swarm for tests of volumes that have a home. It runs the real handlers and control loops, and a
 * fake of the nodes that obeys its tasks and orders at once. The fake holds no data, but checks that
 * no task starts on a volume that is closed, or on one that lives elsewhere.
 */
import { assert, defined } from '../lib/assert.ts'
import { handleWrite, newLoops } from '../manager/handlers.ts'
import { isHolding } from '../manager/model/reservations.ts'
import { getState } from '../manager/model/task.ts'
import { findVolume, hasStrayTasks, listTaskVolumes } from '../manager/model/volumes/homes.ts'
import { listOrders } from '../manager/model/volumes/orders.ts'
import type { Handled } from '../manager/store/handler.ts'
import { emptyCaller, emptyServiceUpdate, type WriteRequest } from '../proto/gen/control.ts'
import {
  emptyContainerStatus,
  emptyVolumeSupport,
  type Node,
  type Service,
  type Task,
  type VolumeSupport,
} from '../proto/gen/objects.ts'
import { emptyProductionUpdate } from '../proto/gen/production.ts'
import {
  type BackupSettings,
  emptyBackupSettings,
  emptyMount,
  emptyVolumeSettings,
  type Mount,
  type NodeSpec,
  type ServiceSpec,
  type TaskSpec,
  type VolumeSettings,
} from '../proto/gen/specs.ts'
import {
  emptyVolumeReport,
  type SwarmVolume,
  type VolumeChange,
  type VolumeJobKind,
  type VolumeOrder,
  type VolumeOrders,
  type VolumeReport,
} from '../proto/gen/volumes.ts'
import { isWanted } from '../proto/task-state.ts'
import { checkPathsKept } from '../rules/data/image-volumes.ts'
import { toCodedError } from '../rules/reasons/codes.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { cluster, node, type Part, secret, service, type World } from './build.ts'
import { Orchestration } from './orchestration.ts'

export type Wanted = {
  readonly replicas?: number
  readonly mode?: 'job' | 'global'
  /** The mounts, or the names of their volumes. The default is `data`. */
  readonly mounts?: readonly (string | Mount)[]
  /** The only node that the constraints allow. */
  readonly on?: string
  readonly image?: string
  /** What the service declares about each of its volumes. */
  readonly settings?: Partial<VolumeSettings>
  readonly external?: boolean
  readonly task?: Part<TaskSpec>
  readonly spec?: Part<ServiceSpec>
}

/** The time that each answer of a node takes. */
const ANSWER_MS = 10

/** Returns a node that has all programs. With `none`, it cannot manage volumes. */
export function volumeNode(id: string, support: Partial<VolumeSupport> | 'none' = {}): Node {
  const all = {
    ...emptyVolumeSupport,
    rsync: true,
    btrfs: true,
    restic: true,
  }
  const volumeSupport = support === 'none' ? undefined : { ...all, ...support }
  return node({ id, description: { imagePort: 7_946, volumeSupport } })
}

/** Returns what a node with these volumes reports. */
export function holding(...names: readonly string[]): Partial<VolumeSupport> {
  return {
    volumes: names.map((name) => ({
      name,
      hasOptions: false,
      hasPlugin: false,
      hasUnclaimedFiles: false,
      database: '',
    })),
  }
}

export function volumeMount(source: string, part: Partial<Mount> = {}): Mount {
  return { ...emptyMount, type: 'volume', source, target: `/${source.replace(/\W/g, '')}`, ...part }
}

/** Returns the settings of a backup to a folder. The swarm has its secret. */
export function backupTo(part: Partial<BackupSettings> = {}): BackupSettings {
  const destination = { repository: '/backups', passwordSecret: 'pw', credentialsSecret: '' }
  return { ...emptyBackupSettings, destination, ...part }
}

export function specOf(name: string, wanted: Wanted = {}): ServiceSpec {
  const { replicas = 1, mode, on, image = 'db:1', settings, external = false } = wanted
  const mounts = (wanted.mounts ?? ['data']).map((each) =>
    typeof each === 'string' ? volumeMount(each) : each,
  )
  const volumes = (settings || external ? mounts : []).map(({ source }) => ({
    source,
    external,
    settings: settings && { ...emptyVolumeSettings, ...settings },
  }))
  const modes = {
    job: {
      kind: 'replicatedJob',
      replicatedJob: { maxConcurrent: replicas, totalCompletions: replicas },
    },
    global: { kind: 'global', global: {} },
    replicated: { kind: 'replicated', replicated: { replicas } },
  } as const
  const placement = on === undefined ? undefined : { constraints: [`node.hostname==${on}`] }
  const task = { container: { image, mounts }, placement, ...wanted.task }
  const spec = { mode: modes[mode ?? 'replicated'], task, volumes, ...wanted.spec }
  return defined(service({ id: name, spec }).spec, 'a service has a spec')
}

/** By default, the swarm waits for volumes and has the nodes n1, n2 and n3. */
export class VolumeSwarm extends Orchestration {
  /** The jobs that the nodes do not end. `stop` stands for the end of a task. */
  readonly held: Set<VolumeJobKind | 'stop'> = new Set()
  /** The errors with which jobs of these kinds fail. */
  readonly failing: Map<VolumeJobKind, string> = new Map()
  /** The paths that images declare with `VOLUME`. Only the nodes know them. */
  readonly declared: Map<string, readonly string[]> = new Map()
  /** The orders that the nodes have answered, oldest first. */
  readonly answered: (VolumeOrder & { readonly nodeId: string })[] = []

  constructor(world: World = {}) {
    const clusters = [cluster({ spec: { waitsForVolumes: true }, rootCa: {} })]
    const nodes = ['n1', 'n2', 'n3'].map((id) => volumeNode(id))
    super({ clusters, nodes, secrets: [secret({ id: 'pw' })], ...world }, 1, newLoops)
    this.isPreparing = false
    this.isWallMoving = true
  }

  /** Lets all later requests accept the loss of these volumes. */
  accepting(...volumes: readonly string[]): this {
    this.#acceptedLosses = volumes
    return this
  }

  #acceptedLosses: readonly string[] = []

  /** Handles the requests before any control loop runs. Returns the last reply. */
  send(...bodies: readonly WriteRequest['body'][]): Handled['reply'] {
    const handled = bodies.map((body) => this.#handle(body, ''))
    this.write(handled.flatMap(({ changes }) => changes))
    this.pass(0)
    return handled.at(-1)?.reply ?? {}
  }

  /** Turns the production settings on, with an address for backups. */
  protect(backupTo = '/b', credentials: Uint8Array = new Uint8Array()): this {
    const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo, credentials }
    this.send({ kind: 'productionUpdate', productionUpdate })
    return this
  }

  create(name: string, wanted: Wanted = {}): void {
    this.createAll({ [name]: wanted })
  }

  createAll(services: Readonly<Record<string, Wanted>>): void {
    this.send(
      ...Object.entries(services).map(([name, wanted]): WriteRequest['body'] => ({
        kind: 'serviceCreate',
        serviceCreate: { spec: specOf(name, wanted) },
      })),
    )
  }

  update(name: string, wanted: Wanted | 'rollback'): void {
    const { id, meta } = this.service(name)
    const asked = wanted === 'rollback' ? { rollback: true } : { spec: specOf(name, wanted) }
    const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, ...asked }
    this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  remove(name: string): void {
    this.send({ kind: 'serviceRemove', serviceRemove: { id: this.service(name).id } })
  }

  ask(action: VolumeChange['action'], name = 'data'): Handled['reply'] {
    return this.send({ kind: 'volumeChange', volumeChange: { name, action, version: undefined } })
  }

  set(settings: Partial<VolumeSettings>, name = 'data'): void {
    this.ask({ kind: 'set', set: { ...emptyVolumeSettings, ...settings } }, name)
  }

  move(nodeId: string, name = 'data'): void {
    this.ask({ kind: 'move', move: { nodeId } }, name)
  }

  setAvailability(id: string, availability: NodeSpec['availability']): void {
    const { spec, meta } = this.getNode(id)
    const nodeUpdate = { id, version: meta?.version ?? 0, spec: spec && { ...spec, availability } }
    this.send({ kind: 'nodeUpdate', nodeUpdate })
  }

  /** Changes a node's state. A node that is not ready does nothing. */
  turn(id: string, state: 'ready' | 'down' | 'disconnected'): void {
    this.turnNode(id, state)
    this.pass(0)
  }

  put(object: Node): void {
    this.setNode(object)
    this.pass(0)
  }

  removeNode(id: string): void {
    this.send({ kind: 'nodeRemove', nodeRemove: { id, force: true } })
  }

  /** Lets the nodes end the jobs of these kinds, or all jobs. */
  release(...kinds: readonly (VolumeJobKind | 'stop')[]): void {
    for (const kind of kinds.length === 0 ? [...this.held] : kinds) this.held.delete(kind)
    this.pass(0)
  }

  /** Lets at least this time pass, and ends when the nodes have nothing more to do. */
  pass(ms: number): void {
    const endMs = this.now + ms
    this.settle()
    for (let answers = 0; ;) {
      if (this.#answer()) {
        assert(++answers < 1_000, 'the nodes come to rest')
        this.advance(ANSWER_MS)
      } else if (this.now >= endMs) return
      else {
        answers = 0
        this.advance(Math.max(0, Math.min(this.nextMs() ?? endMs, endMs) - this.now))
      }
    }
  }

  /** Reports a job's result, as its node would. The nodes do nothing else meanwhile. */
  finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    this.write(this.#report(nodeId, order, said).changes)
  }

  orders(nodeId: string): VolumeOrders {
    return listOrders(this.view, nodeId)
  }

  volume(name = 'data'): SwarmVolume {
    return defined(findVolume(this.view, name), `volume ${name} is there`)
  }

  service(name: string): Service {
    return defined([...this.view.services.by('name', name)][0], `service ${name} is there`)
  }

  tasks(name: string): readonly Task[] {
    return this.tasksOf(this.service(name).id)
  }

  /** Returns the service's tasks that run on nodes that are up, by slot. */
  running(name: string): readonly Task[] {
    return this.tasks(name).filter(
      (task) => getState(task) === 'running' && this.#isUp(task.nodeId),
    )
  }

  /** Returns the nodes of these tasks. */
  where(name: string): readonly string[] {
    return this.running(name).map(({ nodeId }) => nodeId)
  }

  /** Returns what `service ps` says about the service's tasks that have no node. */
  reasons(name: string): readonly string[] {
    return this.tasks(name)
      .filter((task) => getState(task) === 'pending' && isWanted(task.desiredState))
      .map(({ status }) => (status?.error ?? '').replace(/^no suitable node \((.*)\)$/, '$1'))
  }

  /** Lets the service's running tasks open a port, so that they count as servers. */
  listen(name: string): void {
    const activity = {
      listeningPorts: [5432],
      volumeUse: '',
      unansweredPorts: [],
      silence: undefined,
    }
    for (const { id } of this.running(name)) this.report(id, 'running', { activity })
  }

  /** Ends the service's first running task. */
  exit(name: string, state: 'failed' | 'complete' = 'failed'): void {
    this.report(defined(this.running(name)[0], 'a task runs').id, state)
    this.pass(0)
  }

  #handle(body: WriteRequest['body'], nodeId: string): Handled {
    const caller = { ...emptyCaller, nodeId }
    const { now, wallMs, random } = this
    const request = { caller, body, acceptedLosses: this.#acceptedLosses }
    return handleWrite(this.view, request, { now, wallMs, random, caller, managers: [] })
  }

  #isUp(nodeId: string): boolean {
    return this.view.nodes.get(nodeId)?.status?.state === 'ready'
  }

  /** Returns whether a node did something. */
  #answer(): boolean {
    const { index } = this.view
    for (const { id } of [...this.view.nodes.list()].filter(({ id }) => this.#isUp(id))) {
      for (const order of this.orders(id).orders)
        if (!this.held.has(order.kind)) this.finish(id, order)
      for (const task of [...this.view.tasks.by('node', id)]) this.#obey(task.id)
    }
    return this.view.index !== index
  }

  #report(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport>): Handled {
    const { volumeId, jobId, kind, name, wantsSnapshots, claim } = order
    const error = this.failing.get(kind) ?? ''
    const known = this.getNode(nodeId).description?.volumeSupport?.volumes ?? []
    const isNew = claim?.mode !== 'existing' && !known.some((each) => each.name === name)
    const report: VolumeReport = {
      ...emptyVolumeReport,
      volumeId,
      jobId,
      state: error === '' ? 'done' : 'failed',
      error,
      hasSnapshots: wantsSnapshots && (isNew || Boolean(claim?.fromEpoch)),
      hasBlockFile:
        (order.wantsBlockFile && isNew) ||
        (kind === 'promote' && this.view.volumes.get(volumeId)?.hasBlockFile === true),
      snapshot: kind === 'backup' || kind === 'restore' ? 'abcd1234' : '',
      ...said,
    }
    this.answered.push({ ...order, nodeId })
    const statusReport = { nodeId, instance: '', updates: [], volumeReports: [report] }
    return this.#handle({ kind: 'statusReport', statusReport }, nodeId)
  }

  #obey(taskId: string): void {
    const task = this.view.tasks.get(taskId)
    if (task === undefined || !isHolding(task)) return
    const state = getState(task)
    if (!isWanted(task.desiredState)) {
      if (state !== 'running' || !this.held.has('stop')) this.report(taskId, 'shutdown')
      return
    }
    if (state === 'running' || (state === 'ready' && task.desiredState === 'ready')) return
    const names = listVolumeMounts(task).map(({ name }) => name)
    const { homes } = this.orders(task.nodeId)
    if (homes.some(({ name, isOpen }) => !isOpen && names.includes(name))) return
    for (const volume of listTaskVolumes(this.view, task))
      assert(
        volume.nodeId === task.nodeId || hasStrayTasks(this.view, volume),
        'a task runs at home',
      )
    const imageVolumes = this.declared.get(task.spec?.container?.image ?? '') ?? []
    try {
      checkPathsKept(task, imageVolumes)
    } catch (error) {
      if (state !== 'preparing') this.report(taskId, 'preparing', toCodedError(error))
      return
    }
    if (state !== 'ready') this.report(taskId, 'ready')
    else this.report(taskId, 'running', { container: { ...emptyContainerStatus, imageVolumes } })
  }
}
