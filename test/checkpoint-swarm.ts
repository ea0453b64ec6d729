/**
 * A `VolumeSwarm` with production settings and the stack `shop`, whose nodes keep checkpoints. The data of
 * a volume is one word: the image of the last task that has started on it.
 */
import { MINUTE_MS } from '../lib/clock.ts'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { findPoint } from '../manager/model/checkpoints/points.ts'
import { getDeployedWallMs } from '../manager/model/checkpoints/revisions.ts'
import { listSet, stateOf } from '../manager/model/checkpoints/sets.ts'
import { getState } from '../manager/model/task.ts'
import type { View } from '../manager/store/view.ts'
import {
  type CheckpointChange,
  type CheckpointOrder,
  type CheckpointStep,
  emptyCheckpointResult,
  type VolumeCheckpoints,
} from '../proto/gen/checkpoints.ts'
import { emptyStackDeploy, type WriteRequest } from '../proto/gen/control.ts'
import type { VolumeSupport } from '../proto/gen/objects.ts'
import type { VolumeOrder, VolumeReport } from '../proto/gen/volumes.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { specOf, VolumeSwarm, volumeNode, type Wanted } from './volume-swarm.ts'

/** A step on every node, or on one, such as `save on n1`. `trial` is the early `verify`. */
export type Step = Kind | `${Kind} on ${string}`
type Kind = CheckpointStep | 'trial'
export type Services = Readonly<Record<string, Wanted>>

export const SUPPORT: Partial<VolumeSupport> = { mirrors: true, checkpoints: true }

export class CheckpointSwarm extends VolumeSwarm {
  /** The steps that the nodes do not end. */
  readonly slow: Set<Step> = new Set()
  readonly broken: Set<Step> = new Set()
  /** Each start of a task, such as `db v2 on v1`. The last word is the data of `data`. */
  readonly starts: string[] = []
  readonly data: Map<string, string> = new Map()
  /** The data of each checkpoint and backup, by the volume's name and its id. */
  readonly #saved = new Map<string, string>()
  /** The ids of the checkpoints, by the node and the volume's name. */
  readonly #kept = new Map<string, Set<string>>()

  constructor(support: Partial<VolumeSupport> = SUPPORT) {
    super({ nodes: ['n1', 'n2', 'n3'].map((id) => volumeNode(id, support)) })
    this.watch = (before, after) => this.#look(before, after)
  }

  /** Deploys `v1`. The volumes live on n1, and their mirrors on n2, unless a service has a node. */
  open(services: Services = { db: {} }): this {
    for (const id of ['n2', 'n3']) this.setAvailability(id, 'pause')
    this.deploy('v1', services)
    for (const id of ['n2', 'n3']) {
      this.setAvailability(id, 'active')
      this.pass(MINUTE_MS)
    }
    this.starts.length = 0
    this.answered.length = 0
    return this
  }

  deploy(image: string, wanted: Services = { db: {} }): void {
    const labels = new Map([[STACK_LABEL, 'shop']])
    const services = Object.entries(wanted).map(([key, each]) => {
      const name = `shop_${key}`
      return specOf(name, { image, ...each, spec: { ...each.spec, annotations: { name, labels } } })
    })
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, prune: true }
    this.send({ kind: 'stackDeploy', stackDeploy })
  }

  /** Updates one service, as Docker's client does. */
  updateImage(image: string, key = 'db', wanted: Wanted = {}): void {
    const name = `shop_${key}`
    const { annotations } = this.service(name).spec ?? {}
    this.update(name, { image, ...wanted, spec: { annotations } })
  }

  take(): void {
    this.send(toRequest({ kind: 'take', take: {} }))
  }

  /** Returns the request of `stack rollback --with-data`, or of `volume restore --at`. */
  planRewind(atWallMs = getDeployedWallMs(this.view, 'shop'), only = ''): WriteRequest['body'] {
    const sources = listSet(this.view, 'shop')
      .filter(({ name }) => (only || name) === name)
      .map((volume) => {
        const { id = '', backupId = '', wallMs = 0 } = findPoint(this.view, volume, atWallMs) ?? {}
        return { volume: volume.name, checkpointId: backupId ? '' : id, backupId, wallMs }
      })
    const rewind = { sources, asOfWallMs: atWallMs, expectedRevision: undefined, revision: 0 }
    return toRequest({ kind: 'rewind', rewind }, only)
  }

  rewind(atWallMs?: number, only?: string): void {
    this.send(this.planRewind(atWallMs, only))
  }

  state(name = 'data'): VolumeCheckpoints {
    return stateOf(this.volume(name))
  }

  /** Returns the checkpoints on a node's disk. A test deletes from this set for lack of room. */
  kept(nodeId: string, name = 'data'): Set<string> {
    const ids = this.#kept.get(`${nodeId} ${name}`) ?? new Set()
    this.#kept.set(`${nodeId} ${name}`, ids)
    return ids
  }

  /** Returns the data of a checkpoint. */
  read(id: string | undefined, name = 'data'): string | undefined {
    return this.#saved.get(`${name} ${id}`)
  }

  /** Lets all steps succeed again. */
  mend(ms = 0): void {
    this.slow.clear()
    this.broken.clear()
    this.held.clear()
    this.failing.clear()
    this.pass(ms)
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const { name, kind, checkpoint } = order
    if (kind === 'backup') {
      const snapshot = Buffer.from(order.jobId).toString('hex')
      this.#saved.set(`${name} ${snapshot}`, this.data.get(name) ?? '')
      super.finish(nodeId, order, { snapshot, ...said })
    } else if (checkpoint === undefined) {
      const snapshot = kind === 'restore' ? { snapshot: order.snapshot } : {}
      super.finish(nodeId, order, { ...snapshot, ...said })
    } else if (!has(this.slow, checkpoint, nodeId)) {
      const error = has(this.broken, checkpoint, nodeId) ? 'no room' : this.#obey(nodeId, order)
      const held = [...this.kept(nodeId, name)].map((id) => ({ id, sizeBytes: 1 }))
      const checkpoints = { ...emptyCheckpointResult, held, isListed: true }
      super.finish(nodeId, order, { state: error ? 'failed' : 'done', error, checkpoints })
    }
  }

  /** Returns the error. */
  #obey(nodeId: string, { name, source, checkpoint }: VolumeOrder): string {
    const { step, checkpointId: id = '', dropIds = [] } = checkpoint ?? {}
    const kept = this.kept(nodeId, name)
    const needs = step === 'verify' || step === 'rewind' || step === 'fetch'
    if (needs && !this.kept(source?.nodeId ?? nodeId, name).has(id)) return 'it is gone'
    if (step === 'hold') this.#saved.set(`${name} ${id}`, this.data.get(name) ?? '')
    if (step === 'save' || step === 'fetch') kept.add(id)
    if (step === 'rewind') this.data.set(name, this.read(id, name) ?? '')
    for (const dropId of dropIds) kept.delete(dropId)
    return ''
  }

  #look(before: View, after: View): void {
    for (const { id, name, epoch } of after.volumes.list()) {
      const { operation } = before.volumes.get(id) ?? {}
      if (operation?.kind === 'restore' && operation.epoch === epoch)
        this.data.set(name, this.read(operation.snapshot, operation.sourceName) ?? '')
    }
    for (const task of after.tasks.by('desired', 'running')) {
      if (getState(task) !== 'running') continue
      if (before.tasks.get(task.id)?.status?.state === 'running') continue
      const { image = '' } = task.spec?.container ?? {}
      const key = task.serviceAnnotations?.name.replace('shop_', '')
      this.starts.push(`${key} ${image} on ${this.data.get('data')}`)
      for (const { name } of listVolumeMounts(task)) this.data.set(name, image)
    }
  }
}

function has(steps: ReadonlySet<Step>, order: CheckpointOrder, nodeId: string): boolean {
  const step = order.isEarly ? 'trial' : order.step
  return steps.has(step) || steps.has(`${step} on ${nodeId}`)
}

export function toRequest(action: CheckpointChange['action'], volume = ''): WriteRequest['body'] {
  const checkpointChange = { stack: volume ? '' : 'shop', volume, action }
  return { kind: 'checkpointChange', checkpointChange }
}
