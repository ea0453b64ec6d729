/**
 * Judges the managers' orders to delete the volumes of previews (docs/previews.md). A node also checks a
 * label, but an order that the managers could know to be wrong counts even if the label saves the data.
 */
import { PREVIEW_LABEL } from '../../../lib/docker/labels.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { VolumeHost } from '../volumes/host.ts'
import { type History, listMissing, type Write } from '../volumes/writes.ts'
import { listData } from './ledger.ts'
import type { Swarm } from './swarm.ts'

const LOSSES = ['swarm init', 'swarm leave', 'node rm']

export class Expiries {
  /** The volumes of previews that begin with another stack's writes. */
  readonly copiedNames: Set<string> = new Set()
  readonly #swarm: Swarm
  /** The first writes of the data that no expiry may delete, each with the reason. */
  readonly #spared = new Map<Write, string>()
  /** The preview for which each task has mounted each name, by `TASK NAME`. */
  readonly #marks = new Map<string, string | undefined>()
  /** The earliest time at which the operator has let each stack expire. */
  readonly #givenUpMs = new Map<string, number>()

  constructor(swarm: Swarm) {
    this.#swarm = swarm
  }

  giveUp(stack: string, atMs: number): void {
    this.#givenUpMs.set(stack, Math.min(atMs, this.#givenUpMs.get(stack) ?? atMs))
  }

  /** Data whose deletion was ordered before is lost already. */
  spare(names: readonly string[], reason: string): void {
    const volumes = [...this.#swarm.group.view.volumes.list()]
    for (const name of names)
      if (!volumes.some((each) => each.name === name && each.previewId !== ''))
        for (const { history } of this.#swarm.hosts.flatMap((host) => listData(host, name))) {
          const first = findFirst(history)
          if (first !== undefined) this.#spared.set(first, reason)
        }
  }

  starts({ id, spec }: Task): void {
    for (const { source, volumeLabels } of spec?.container?.mounts ?? [])
      this.#marks.set(`${id} ${source}`, volumeLabels.get(PREVIEW_LABEL))
  }

  /** Returns whether the host's label would allow the deletion. */
  erases(host: VolumeHost, { name, previewId }: VolumeOrder): boolean {
    const swarm = this.#swarm
    const history = host.disk.findInPlace(name)?.history
    const first = findFirst(history)
    const isOwn = (data: { readonly history: History }): boolean =>
      this.copiedNames.has(name) ||
      listMissing(data.history, undefined).every(
        ({ taskId }) => this.#marks.get(`${taskId} ${name}`) === previewId,
      )
    const hasLabel = isOwn({ history })
    // Only the label can save a volume that the managers have forgotten, or whose node they have.
    const mayBeUnknown = LOSSES.some((deed) => swarm.counts.has(deed))
    const stack = name.split('_')[0] ?? ''
    const isEarly = swarm.schedule.nowMs < (this.#givenUpMs.get(stack) ?? Infinity)
    const reason =
      (first && this.#spared.get(first)) ??
      (isEarly ? 'has time left' : hasLabel ? undefined : 'has writes from outside the preview')
    if (reason !== undefined && (hasLabel || !mayBeUnknown))
      swarm.violation(`CO9: an expiry deletes ${name}, which ${reason}`)
    swarm.count(hasLabel ? 'expired copies' : 'copies that their label has saved')
    swarm.watcher.discard(swarm.hosts.flatMap((each) => listData(each, name)).filter(isOwn))
    swarm.told.state(name, { kind: 'choice' })
    return hasLabel
  }

  /** Checks that no removal is stuck once all hosts are back. */
  checkEnded(): void {
    const swarm = this.#swarm
    const isStuck = (): boolean => {
      const { view, leader } = swarm.group
      const [{ epoch } = { epoch: 0 }] = view.clusters.list()
      const isWhole = [...view.nodes.list()].every(({ status }) => status?.state === 'ready')
      const previews = [...view.stackSettings.list()].flatMap(({ preview }) => preview ?? [])
      return leader !== undefined && isWhole && previews.some((each) => each.clusterEpoch === epoch)
    }
    for (let rounds = 0; rounds < 12 && isStuck(); rounds++) swarm.run(10_000)
    if (isStuck()) swarm.violation('CO9: a preview outlasts its time')
  }
}

function findFirst(history: History): Write | undefined {
  return listMissing(history, undefined).at(-1)
}
