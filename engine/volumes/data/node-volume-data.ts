/**
 * The real `VolumeData` (docs/contributing/volume-data.md). It knows the homes that the managers
 * named, and hands each job to the part that carries it out.
 */
import { refusal } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import type { VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import type { JobOptions, JobResult, VolumeData } from '../../runtime/volume-data.ts'
import type { VolumeStore } from '../volume-store.ts'
import { type Commands, measureDiskUse, readSpace } from './commands.ts'
import { Copies } from './copies.ts'
import { LiveCopies } from './live-copies.ts'
import { ID } from './marker.ts'
import type { Pools } from './pools.ts'

export type NodeVolumeDataOptions = {
  readonly host: Commands
  /** The folder of the node's volumes. */
  readonly directory: string
  readonly store: VolumeStore
  readonly pools: Pools
  readonly log: Log
}

export class NodeVolumeData implements VolumeData {
  readonly #options: NodeVolumeDataOptions
  readonly #copies: Copies
  readonly #live: LiveCopies
  #homes: ReadonlyMap<string, VolumeHome> = new Map()

  constructor(options: NodeVolumeDataOptions) {
    this.#options = options
    this.#copies = new Copies(options)
    this.#live = new LiveCopies({ ...options, copies: this.#copies })
  }

  setHomes(homes: readonly VolumeHome[]): void {
    const before = this.#homes
    this.#homes = new Map(homes.map((home) => [home.id, home]))
    for (const home of homes) {
      const known = before.get(home.id)
      if (home.isClaimed && (known?.epoch !== home.epoch || !known.isClaimed))
        this.open(home).catch((error: unknown) =>
          this.#options.log.warn({ volume: home.name, error }, 'could not open a volume'),
        )
    }
  }

  async open(home: VolumeHome): Promise<void> {
    checkNames(home.name, [home.id])
    await this.#live.open(home)
  }

  async run(order: VolumeOrder, _options: JobOptions): Promise<JobResult> {
    checkNames(order.name, [order.volumeId, order.jobId])
    switch (order.kind) {
      case 'claim':
        return { hasSnapshots: await this.#live.claim(order) }
      case 'measure':
        return this.#measure(order)
      case 'tidy':
        return this.#tidy(order)
      default:
        throw refusal(`this node cannot carry out the job ${order.kind}`, 'unimplemented')
    }
  }

  async #measure({ volumeId: id, name, epoch, sizeBytes }: VolumeOrder): Promise<JobResult> {
    const { host, pools } = this.#options
    await using live = await this.#live.read({ id, name, epoch })
    const pool = live.subvolume?.pool
    if (pool?.image === undefined) return { usedBytes: await measureDiskUse(host, live.data) }
    await pools.grow(pool, sizeBytes)
    const { freeBytes, totalBytes } = await readSpace(pool.root)
    return { usedBytes: totalBytes - freeBytes, capacityBytes: totalBytes }
  }

  async #tidy(order: VolumeOrder): Promise<JobResult> {
    const { volumeId } = order
    const isWanted = (epoch: number): boolean =>
      epoch === order.epoch || epoch === this.#homes.get(volumeId)?.epoch
    await this.#live.retire(order, isWanted)
    for (const epoch of [...order.discardEpochs, 'staging' as const])
      if (epoch === 'staging' || !isWanted(epoch))
        await this.#copies.discard(this.#copies.folderOf(volumeId, epoch))
    await this.#copies.sweep()
    return {}
  }
}

/** Names and ids become parts of paths. */
function checkNames(name: string, ids: readonly string[]): void {
  const wrong = VOLUME_NAME.test(name) ? ids.find((id) => !ID.test(id)) : name
  if (wrong !== undefined) throw refusal(`${JSON.stringify(wrong)} is no valid name or id`)
}
