/**
 * Bounds the time and the disk of confined builds, and removes the cache of stacks that are gone
 * (docs/builds.md#builds-with-a-token). The bounds hold for a caller, because a pattern gives it
 * any number of stacks. `build.ts` keeps the steps of a build inside its stack.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../lib/amount.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { CONFINED_LABEL, isConfinedTag } from '../../rules/builds/confined-images.ts'
import { type NodeImage, UNNAMED } from '../runtime/node-image.ts'
import type { LocalImages, LocalVolumes } from '../runtime/node-stores.ts'
import type { Confinement } from './local-builds.ts'

export type ConfinedLimits = {
  readonly buildMs: number
  readonly diskBytes: number
  readonly tags: number
  /** How often a running build's use of the disk is measured. */
  readonly measureMs: number
}

export const CONFINED_LIMITS: ConfinedLimits = {
  buildMs: 60 * MINUTE_MS,
  diskBytes: 20_480 * MIB,
  tags: 100,
  measureMs: 5_000,
}
/** Each image slows down the node's lists, so even an empty step counts. */
const STEP_BYTES_MIN = 10 * MIB
/** A stack whose first build has failed has no tag, and its next attempt wants the cache. */
const ABANDONED_MS = 60 * MINUTE_MS

type Stores = { readonly images: LocalImages; readonly volumes: LocalVolumes }
type Holdings = {
  readonly images: readonly NodeImage[]
  readonly caches: Awaited<ReturnType<LocalVolumes['list']>>
}
type Labelled = { readonly labels: ReadonlyMap<string, string> }

/** Each of these functions measures files that a running build has and that are in no image yet. */
export type Meters = Set<() => Promise<number>>

export class ConfinedBuilds {
  readonly #stores: Stores
  readonly #limits: ConfinedLimits
  readonly #turns = new KeyedLock()
  readonly #running = new Set<Confinement>()

  constructor(stores: Stores, limits: ConfinedLimits = CONFINED_LIMITS) {
    this.#stores = stores
    this.#limits = limits
  }

  /** Runs a build after the caller's earlier ones. `names` are the tags that it will set. */
  run<T>(
    confinement: Confinement,
    { names, signal }: { readonly names: readonly string[]; readonly signal: AbortSignal },
    build: (signal: AbortSignal, meters: Meters) => Promise<T>,
  ): Promise<T> {
    return this.#turns.run(confinement.caller, async () => {
      signal.throwIfAborted()
      await this.#makeRoom(confinement, names)
      const [ended, meters] = [new AbortController(), new Set<() => Promise<number>>()]
      const watching = this.#watch(confinement, meters, ended)
      this.#running.add(confinement)
      try {
        return await build(AbortSignal.any([signal, ended.signal]), meters)
      } catch (error) {
        throw ended.signal.aborted ? ended.signal.reason : error
      } finally {
        this.#running.delete(confinement)
        ended.abort()
        await watching
      }
    })
  }

  /** Removes the steps and cache mounts of the stacks that have no tag on this node any more. */
  async removeAbandoned(nowMs: number): Promise<void> {
    const { images, caches } = await this.#list(() => true)
    const active = new Set([
      ...[...images, ...caches]
        .filter((each) => nowMs - each.createdMs < ABANDONED_MS)
        .map(stackOf),
      ...images.filter((image) => listTags(image).length > 0).map(stackOf),
    ])
    const isAbandoned = (each: Labelled): boolean => !active.has(stackOf(each))
    await this.#removeCache({
      images: images.filter(isAbandoned),
      caches: caches.filter(isAbandoned),
    })
  }

  async #makeRoom({ hasStack }: Confinement, names: readonly string[]): Promise<void> {
    const { tags, diskBytes } = this.#limits
    const held = await this.#list(hasStack)
    if (new Set([...held.images.flatMap(listTags), ...names]).size > tags)
      throw new SwarmError(
        'resource-exhausted',
        `the stacks of this token would have more than ${tags} built images on this node: remove stacks that you do not need`,
      )
    if ((await this.#measure(held)) <= diskBytes / 2) return
    await this.#removeCache(held)
    if ((await this.#measure(await this.#list(hasStack))) > diskBytes) throw this.#newFull()
  }

  async #watch({ hasStack }: Confinement, meters: Meters, ended: AbortController): Promise<void> {
    const { buildMs, diskBytes, measureMs } = this.#limits
    const { signal } = ended
    const message = `the build has taken more than ${buildMs / MINUTE_MS} minutes, which is the limit for this token: build the image elsewhere, and push it to a registry`
    const late = setTimeout(
      () => ended.abort(new SwarmError('resource-exhausted', message)),
      buildMs,
    )
    const measure = async (): Promise<number> => {
      const held = await this.#measure(await this.#list(hasStack))
      return held + sum(await Promise.all([...meters].map((meter) => meter())))
    }
    // A measurement fails if a step ends meanwhile. The next one makes up for it.
    while (await delay(measureMs, true, { signal }).catch(() => false))
      if ((await measure().catch(() => 0)) > diskBytes) ended.abort(this.#newFull())
    clearTimeout(late)
  }

  #newFull(): SwarmError {
    return new SwarmError(
      'resource-exhausted',
      `the builds of this token take more than ${this.#limits.diskBytes / MIB} MiB on this node: make the images smaller, or remove stacks that you do not need`,
    )
  }

  /** A pulled image could have the label too, but it has no name of a step. */
  async #list(hasStack: Confinement['hasStack']): Promise<Holdings> {
    const { images, volumes } = this.#stores
    const isHeld = (each: Labelled): boolean => stackOf(each) !== '' && hasStack(stackOf(each))
    const isBuilt = ({ names }: NodeImage): boolean =>
      names.some(({ name }) => isStepName(name) || isConfinedTag(name))
    return {
      images: (await images.list()).filter((image) => isHeld(image) && isBuilt(image)),
      caches: (await volumes.list()).filter(
        (each) => isHeld(each) && each.name.startsWith(formatCachePrefix(stackOf(each))),
      ),
    }
  }

  async #measure({ images, caches }: Holdings): Promise<number> {
    const seen = new Set<string | undefined>()
    const steps = images.map(({ layers }) => {
      const { chainId, sizeBytes = 0 } = layers.at(-1) ?? {}
      const isNew = !seen.has(chainId)
      seen.add(chainId)
      return Math.max(STEP_BYTES_MIN, isNew ? sizeBytes : 0)
    })
    const mounts = await Promise.all(caches.map(({ name }) => this.#stores.volumes.measure(name)))
    return sum([...steps, ...mounts])
  }

  /** What a service, a container or a running build needs stays. */
  async #removeCache({ images, caches }: Holdings): Promise<void> {
    const isIdle = (each: Labelled): boolean =>
      [...this.#running].every(({ stack }) => stack !== stackOf(each))
    const skip = (error: unknown): void => {
      if (!(error instanceof SwarmError)) throw error
    }
    for (const cache of caches)
      if (isIdle(cache)) await this.#stores.volumes.remove(cache.name).catch(skip)
    for (const image of images.toSorted((a, b) => b.createdMs - a.createdMs))
      if (isIdle(image) && listTags(image).length === 0 && image.users.length === 0)
        await this.#stores.images.remove(image.id, { force: true, isCleanUp: true }).catch(skip)
  }
}

/** Returns how the volumes of a stack's cache mounts begin. With the dot, no stack may mount them. */
export function formatCachePrefix(stack: string): string {
  return `build-cache-of.${stack}.`
}

function stackOf({ labels }: Labelled): string {
  return labels.get(CONFINED_LABEL) ?? ''
}

function listTags({ names }: NodeImage): readonly string[] {
  return names.map(({ name }) => name).filter((name) => !name.includes('@'))
}

function isStepName(name: string): boolean {
  return name.startsWith(`${UNNAMED}@`)
}

function sum(amounts: readonly number[]): number {
  return amounts.reduce((total, amount) => total + amount, 0)
}
