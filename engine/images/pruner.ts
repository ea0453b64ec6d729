/**
 * Removes unused images periodically, and also before a pull or a build step if the disk is too full.
 * `STATE/images.json` records which services used which images. `retention.ts` selects the images
 * to remove, and containerd's garbage collector removes their layers. Images imported from offline
 * archives (`airgap.ts`) are never removed, because no registry has them. Nor are other images
 * that may be in no registry, as long as a service names them. A tagged build is removed only after
 * a newer version has superseded it (`old-builds.ts`), or its preview has ended (`preview-builds.ts`).
 */
import { readFile, rename, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { SERVICE_ID_LABEL } from '../../lib/docker/labels.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { CoalescedRuns } from '../../lib/io/coalesced-runs.ts'
import { integerAt, objectAt, parseJsonObject } from '../../lib/json/json.ts'
import type { Log } from '../../lib/log.ts'
import type { Image } from '../../proto/gen/containerd/images.ts'
import { CONFINED_TAG } from '../../rules/builds/confined-images.ts'
import { IDLE_MS } from '../../rules/data/leftovers.ts'
import { PREVIEW_TAG } from '../../rules/stack/preview-tags.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { listRecords } from '../containerd/container-records.ts'
import {
  AIRGAP_LABEL,
  isLoadedImage,
  isUnpublishedImage,
  type LabelledImage,
} from '../containerd/labels.ts'
import { makeRoom } from '../runtime/expendable-files.ts'
import type { ListNeeded } from '../runtime/image-sharing.ts'
import { changedMsOf } from './held-images.ts'
import { digestOf, isHeldBy, listOldBuilds } from './old-builds.ts'
import { endsWithStack, isPreviewBuild, keyOf, PreviewBuilds } from './preview-builds.ts'
import { type ImageUse, type ImageUser, listRemovable } from './retention.ts'

export type Retention = {
  readonly lookMs: number
  /** How long an image can go unused before it is removed, in milliseconds. */
  readonly unusedMsMax: number
  /**
   * A grace period in milliseconds after each use of an image. The image is never removed during
   * this time, because a container may be about to use it.
   */
  readonly settledMs: number
  /**
   * Thresholds for free disk space, as fractions from 0 to 1. If free space drops below
   * `freeRatioMin`, unused images are removed without waiting for `unusedMsMax`. The removal stops
   * when free space reaches `freeRatioWanted`.
   */
  readonly freeRatioMin: number
  readonly freeRatioWanted: number
}

export type PrunerOptions = {
  readonly retention: Retention
  readonly stateDirectory: string
  readonly log: Log
}

/** After the managers could not be asked, a clean-up of many images does not wait for them again. */
const UNASKED_MS = 10_000
const PREVIEW_LOOK_MS = 3_000

type Use = { usedMs: number; readonly services: Map<string, number> }

export class Pruner {
  readonly #client: ContainerdClient
  readonly #options: PrunerOptions
  readonly #closed = new AbortController()
  readonly #uses = new Map<string, Use>()
  readonly #previews = new PreviewBuilds()
  readonly #loaded: Promise<void>
  /**
   * The image for each task whose container is being created, by task ID. These images must not be
   * pruned, although containerd does not list any container that uses them yet.
   */
  readonly #claims = new Map<string, string>()
  /** Images that are being removed, by name. */
  readonly #removals = new Map<string, Promise<void>>()
  #askManagers: ListNeeded = async () => []
  #onRemoved: () => void = () => undefined
  #unaskedUntilMs = 0
  /** When the node last had, or began to store, a build of a preview. Unknown until the first look. */
  #previewSeenMs: number | undefined
  #pruning: Promise<void> | undefined
  /** Writes `images.json` one at a time. A queued write includes all changes until it starts. */
  readonly #saves = new CoalescedRuns(() =>
    this.#write().catch((error: unknown) =>
      this.#options.log.warn({ error }, 'the record of used images could not be saved'),
    ),
  )

  constructor(client: ContainerdClient, options: PrunerOptions) {
    this.#client = client
    this.#options = options
    // An unreadable `images.json` is not fatal. The node only forgets which images it keeps for
    // service rollbacks, and at worst has to pull them again.
    this.#loaded = this.#load().catch((error: unknown) =>
      options.log.warn({ error }, 'the record of used images could not be read'),
    )
    void this.#repeat(options.retention.lookMs, () => this.prune())
    void this.#repeat(PREVIEW_LOOK_MS, () => this.#prunePreviews())
  }

  close(): void {
    this.#closed.abort()
  }

  /**
   * Records that the image `name` is needed now, by a task of the service `serviceId` or by a user.
   * This protects the image from removal for a while.
   */
  async markUsed(name: string, serviceId: string | undefined): Promise<void> {
    await this.#loaded
    if (endsWithStack(name)) this.#previewSeenMs = performance.now()
    const known = this.#uses.get(name)
    const isNew = known === undefined || (serviceId !== undefined && !known.services.has(serviceId))
    const use = known ?? { usedMs: 0, services: new Map<string, number>() }
    use.usedMs = Date.now()
    if (serviceId !== undefined) use.services.set(serviceId, use.usedMs)
    this.#uses.set(name, use)
    await this.#removals.get(name)
    if (isNew) await this.#save()
  }

  /**
   * Marks an image as no longer needed, so that it can be pruned right away if the disk is too
   * full. The call itself removes nothing.
   */
  async markUnused(name: string): Promise<void> {
    await this.#loaded
    if (this.#uses.has(name)) return
    const usedMs = Date.now() - this.#options.retention.settledMs
    this.#uses.set(name, { usedMs, services: new Map() })
    await this.#save()
  }

  /**
   * Protects the image from removal while the task's container is being created. The protection
   * lasts until `release` is called.
   */
  claim(taskId: string, name: string): void {
    this.#claims.set(taskId, name)
  }

  release(taskId: string): void {
    this.#claims.delete(taskId)
  }

  /**
   * Returns the image name for each task whose container is being created. The key is the task's
   * ID.
   */
  listClaims(): ReadonlyMap<string, string> {
    return new Map(this.#claims)
  }

  /**
   * Removes an image at a user's request. Throws a conflict error (`already-exists`) if a container
   * is being created from the image.
   */
  async remove(name: string): Promise<void> {
    for (const [taskId, claimed] of this.#claims)
      if (claimed === name)
        throw new SwarmError(
          'already-exists',
          `conflict: unable to remove ${name} - container ${taskId} is being created from it`,
        )
    await this.#remove(name, 'image removed')
  }

  /**
   * Returns the names of the images that `docker image prune` must keep:
   * - Images that containers use.
   * - Images that a service might roll back to.
   * - Images imported from offline archives (`airgap.ts`).
   */
  async listKept(): Promise<ReadonlySet<string>> {
    await this.#loaded
    const users = await this.#listUsers()
    const prunable = await this.#listImages(users, isLoadedImage)
    const spare = new Set(listRemovable(prunable, users).map(({ name }) => name))
    const { images } = await this.#client.images.list({ filters: [] }, inNamespace())
    return new Set(images.map(({ name }) => name).filter((name) => !spare.has(name)))
  }

  /** Returns the tags that only a user may remove and that nothing needs, with their time without use. */
  async listIdleTags(nowMs: number): Promise<ReadonlyMap<string, number>> {
    await this.#loaded
    const { images } = await this.#client.images.list({ filters: [] }, inNamespace())
    const idle = new Map<string, number>()
    for (const image of images) {
      const { name, labels } = image
      const idleMs = nowMs - Math.max(changedMsOf(image), this.#uses.get(name)?.usedMs ?? 0)
      if (labels.has(AIRGAP_LABEL) && !name.includes('@') && idleMs > IDLE_MS)
        idle.set(name, idleMs)
    }
    for (const name of await this.listNeeded([...idle.keys()])) idle.delete(name)
    return idle
  }

  /** Sets the function that is called after a clean-up has removed images. */
  afterCleanUp(onRemoved: () => void): void {
    this.#onRemoved = onRemoved
  }

  askBeforeCleanUp(listNeeded: ListNeeded): void {
    this.#askManagers = listNeeded
  }

  /**
   * Returns those of the names that a clean-up must spare: the image may be in no registry, and a
   * service names it or the managers cannot be asked.
   */
  async listNeeded(names: readonly string[]): Promise<ReadonlySet<string>> {
    if (names.length === 0) return new Set()
    const { images } = await this.#client.images.list({ filters: [] }, inNamespace())
    const digests = new Set(images.filter(isUnpublishedImage).map(({ target }) => target?.digest))
    const wanted = new Set(names)
    const asked = images
      .filter(({ name, target }) => wanted.has(name) && digests.has(target?.digest))
      .map(({ name, target }) => ({ name, digest: target?.digest ?? '' }))
    if (asked.length > 0 && performance.now() >= this.#unaskedUntilMs)
      try {
        return new Set(await this.#askManagers(asked))
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        this.#unaskedUntilMs = performance.now() + UNASKED_MS
        this.#options.log.warn(
          { error: error.message },
          'built and loaded images are not cleaned up, because the managers cannot say whether a service needs them',
        )
      }
    return new Set(asked.map(({ name }) => name))
  }

  /** Removes images that have been unused for too long, and more if the disk is too full. */
  prune(): Promise<void> {
    this.#pruning ??= this.#prune().finally(() => {
      this.#pruning = undefined
    })
    return this.#pruning
  }

  async pruneIfDiskLow(): Promise<void> {
    if ((await this.#freeRatio()) < this.#options.retention.freeRatioMin) await this.prune()
  }

  async #repeat(pauseMs: number, work: () => Promise<void>): Promise<void> {
    const { signal } = this.#closed
    while (!signal.aborted) {
      await delay(pauseMs, undefined, { signal }).catch(() => undefined)
      if (signal.aborted) return
      await work().catch((error: unknown) => {
        if (!signal.aborted) this.#options.log.warn({ error }, 'images could not be pruned')
      })
    }
  }

  async #prunePreviews(): Promise<void> {
    const { settledMs } = this.#options.retention
    if (performance.now() > (this.#previewSeenMs ?? Infinity) + settledMs) return
    const list = async (): Promise<readonly Image[]> => {
      const filters = [PREVIEW_TAG, CONFINED_TAG].map((tag) => `name~=":${tag}"`)
      const { images } = await this.#client.images.list({ filters }, inNamespace())
      return images.filter(isPreviewBuild)
    }
    // These looks are frequent, so the clean-up of all images reports what fails.
    const tags = await list().catch(() => undefined)
    if (tags === undefined) return
    this.#previewSeenMs = tags.length > 0 ? performance.now() : (this.#previewSeenMs ?? -Infinity)
    if (tags.length === 0) return
    const asked = tags.map((tag) => ({ name: tag.name, digest: digestOf(tag) }))
    const needed = await this.#askManagers(asked).catch(() => undefined)
    if (needed === undefined) return
    const times = { nowMs: Date.now(), waitMs: settledMs }
    const ended = this.#previews.listEnded(tags, new Set(needed), times)
    if (ended.length === 0) return
    const users = await this.#listUsers()
    const used = new Set([...users.map(({ image }) => image), ...this.#claims.values()])
    const present = new Set((await list()).map(keyOf))
    const due = ended.filter((tag) => present.has(keyOf(tag)) && !used.has(tag.name))
    for (const { name } of due) await this.#remove(name, 'image of a preview removed')
    if (due.length > 0) this.#onRemoved()
  }

  async #prune(): Promise<void> {
    await this.#loaded
    const { unusedMsMax, settledMs, freeRatioMin, freeRatioWanted } = this.#options.retention
    const users = await this.#listUsers()
    const { images: records } = await this.#client.images.list({ filters: [] }, inNamespace())
    const old = listOldBuilds(records)
    const images = await this.#listImages(
      users,
      ({ name, labels }) => labels.has(AIRGAP_LABEL) && !old.has(name),
    )
    let isFull = (await this.#freeRatio()) < freeRatioMin
    const due = listRemovable(images, users).filter(
      ({ usedMs }) => isFull || Date.now() - usedMs >= unusedMsMax,
    )
    const needed = await this.listNeeded(due.map(({ name }) => name))
    const dueByName = new Map(due.map((each) => [each.name, each]))
    const left = new Map(records.map((each) => [each.name, each]))
    const byDigest = Map.groupBy(records, digestOf)
    const listOthers = (name: string) => {
      const record = left.get(name)
      const same = (record && byDigest.get(digestOf(record))) ?? []
      return same.filter((each) => each !== record && left.has(each.name))
    }
    // The space of a build is only free once its tag and then its other names are gone.
    const ordered = due.flatMap((each) => [
      each,
      ...(old.has(each.name) ? listOthers(each.name) : []).flatMap(
        ({ name }) => dueByName.get(name) ?? [],
      ),
    ])
    for (const { name, usedMs } of ordered) {
      const record = left.get(name)
      if (record === undefined || isHeldBy(record, listOthers(name), dueByName)) continue
      const isWanted = this.#uses.get(name)?.usedMs !== usedMs
      const unusedMs = Date.now() - usedMs
      if (isWanted || needed.has(name) || unusedMs < settledMs) continue
      if (unusedMs < unusedMsMax && !isFull) continue
      await this.#remove(name, 'unused image removed')
      left.delete(name)
      isFull = isFull && (await this.#freeRatio()) < freeRatioWanted
    }
    await this.#save()
    if (left.size < records.length) this.#onRemoved()
  }

  async #listUsers(): Promise<readonly ImageUser[]> {
    const containers = await listRecords(this.#client)
    return containers.map(({ image, labels }) => ({
      image,
      serviceId: labels.get(SERVICE_ID_LABEL) ?? '',
    }))
  }

  /**
   * Returns all images with their last-used times. An image with no recorded time is treated as
   * just used. Images for which `isExempt` returns true are left out.
   */
  async #listImages(
    users: readonly ImageUser[],
    isExempt: (image: LabelledImage) => boolean,
  ): Promise<readonly ImageUse[]> {
    const { images } = await this.#client.images.list({ filters: [] }, inNamespace())
    const nowMs = Date.now()
    for (const { image } of users) {
      const use = this.#uses.get(image)
      if (use !== undefined) use.usedMs = nowMs
    }
    this.#forget(new Set(images.map(({ name }) => name)), users)
    return images
      .filter((image) => !isExempt(image))
      .map(({ name }) => {
        const use = this.#uses.getOrInsert(name, { usedMs: nowMs, services: new Map() })
        return { name, usedMs: use.usedMs, services: new Map(use.services) }
      })
  }

  /**
   * Cleans up the image usage records. Deletes the records of images that no longer exist. Also
   * drops a service from a record if the service has no container on this node and has not used
   * that image for `unusedMsMax`.
   */
  #forget(names: ReadonlySet<string>, users: readonly ImageUser[]): void {
    const { settledMs, unusedMsMax } = this.#options.retention
    const served = new Set(users.map(({ serviceId }) => serviceId))
    const nowMs = Date.now()
    for (const [name, { usedMs, services }] of this.#uses) {
      if (!names.has(name) && nowMs - usedMs > settledMs) this.#uses.delete(name)
      for (const [id, atMs] of services)
        if (!served.has(id) && nowMs - atMs > unusedMsMax) services.delete(id)
    }
  }

  /**
   * Removes the image. A task that requests the image in the meantime waits for the removal to
   * finish, and then pulls the image again.
   */
  async #remove(name: string, message: string): Promise<void> {
    const removal = this.#client.images
      .delete({ name, sync: true }, inNamespace({ deadlineMs: Infinity }))
      .then(() => this.#options.log.info({ image: name }, message), ignoreNotFound)
    this.#removals.set(
      name,
      removal.catch(() => undefined),
    )
    try {
      await removal
    } finally {
      this.#removals.delete(name)
    }
  }

  async #freeRatio(): Promise<number> {
    // The logs of removed tasks go before any image.
    await makeRoom(this.#options.stateDirectory)
    const { bavail, blocks } = await statfs(this.#options.stateDirectory)
    return blocks === 0 ? 1 : bavail / blocks
  }

  async #load(): Promise<void> {
    const text = await readFile(this.#file, 'utf8').catch(() => '{}')
    const images = objectAt(parseJsonObject(text, this.#file), 'images')
    for (const name of Object.keys(images)) {
      const image = objectAt(images, name)
      const services = objectAt(image, 'services')
      const times = Object.keys(services).map((id): [string, number] => [
        id,
        integerAt(services, id),
      ])
      this.#uses.set(name, { usedMs: integerAt(image, 'usedMs'), services: new Map(times) })
    }
  }

  /**
   * Writes the image usage records to `images.json`. A failure, such as a full disk, does not block
   * image removal, and the write is retried on the next change.
   */
  #save(): Promise<void> {
    return this.#saves.request()
  }

  async #write(): Promise<void> {
    const images = [...this.#uses].map(([name, { usedMs, services }]) => [
      name,
      { usedMs, services: Object.fromEntries(services) },
    ])
    await writeFile(`${this.#file}.new`, JSON.stringify({ images: Object.fromEntries(images) }))
    await rename(`${this.#file}.new`, this.#file)
  }

  get #file(): string {
    return join(this.#options.stateDirectory, 'images.json')
  }
}
