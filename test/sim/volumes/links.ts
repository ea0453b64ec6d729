/**
 * The links of a simulated host to mirrors, and from homes. It stands in for `home-links.ts` and
 * `mirror-copies.ts` in engine/volumes/data. A mirror is a snapshot that follows each write.
 */

import type { JobReport, VolumeEffect } from '../../../agent/volumes.ts'
import type { HomeSide } from '../../../rules/data/mirror.ts'
import { judgeHome, SILENCE_MS, STALL_MS } from '../../../rules/data/mirror.ts'
import type { Copy, Snapshot, VolumeDisk } from './disk.ts'
import type { Surroundings } from './surroundings.ts'
import type { History } from './writes.ts'

/** Both hosts share this. A link whose server or back has ended passes no write again. */
export type SimLink = {
  readonly id: string
  readonly mirrorId: string
  readonly mirrorDisk: VolumeDisk
  isDead: boolean
  /** Present once the mirror has caught up. */
  snapshot?: Snapshot
}

type Mount = { link?: SimLink; waitingSinceMs?: number | undefined; hasHung?: boolean }

type Owner = {
  readonly nodeId: string
  readonly disk: VolumeDisk
  readonly checkpoints: { finishRewind(copy: Copy): boolean }
  isUsed(copy: Copy): boolean
  killUsers(copy: Copy): void
}

type Orders = Extract<VolumeEffect, { kind: 'volume-homes' }> & {
  readonly report: (linkId: string, report: JobReport) => void
}

export class SimLinks {
  readonly #world: Omit<Surroundings<never>, 'reach' | 'watcher'>
  readonly #host: Owner
  readonly #mounts = new Map<Copy, Mount>()
  readonly #arriving = new Map<Copy, SimLink>()
  readonly #released = new Set<string | undefined>()
  /** The links whose writes this host takes, by the volume's id. */
  readonly #served = new Map<string, SimLink>()
  readonly #heardMs = new Map<string, number>()
  #orders: Orders | undefined

  constructor(world: Omit<Surroundings<never>, 'reach' | 'watcher'>, host: Owner) {
    this.#world = world
    this.#host = host
  }

  /** Without orders, the daemon has died. The storage daemons go on. */
  setOrders(orders: Orders | undefined): void {
    this.#orders = orders
    if (orders === undefined) this.#released.clear()
    for (const id of this.#served.keys())
      if (orders?.mirrors.every(({ volumeId }) => volumeId !== id)) this.stopServer(id)
    this.tick()
  }

  tick(): void {
    const { disk, nodeId } = this.#host
    const { nowMs } = this.#world.schedule
    for (const copy of disk.list())
      if (copy.hasBlockFile && !this.#arriving.has(copy)) this.#check(copy)
    for (const { link, homeAddr } of this.#orders?.mirrors ?? []) {
      if (!link?.isComplete) continue
      if (this.#world.answers?.(nodeId, homeAddr)) this.#heardMs.set(link.id, nowMs)
      const isSilent = nowMs - (this.#heardMs.get(link.id) ?? nowMs) >= SILENCE_MS
      this.#orders?.report(link.id, { linkFault: isSilent ? 'silent' : 'none' })
    }
  }

  /** Returns whether the copy is mounted now. */
  attach(copy: Copy): boolean {
    if (!copy.hasBlockFile) return true
    const link = this.#arriving.get(copy)
    if (this.#arriving.delete(copy) && link) this.#mounts.set(copy, { link })
    const isNamed = this.#orders?.homes.some(
      ({ id, epoch }) => id === copy.volumeId && epoch === copy.epoch,
    )
    const hasMoved = (copy.origin?.epoch ?? 0) > copy.epoch && !isNamed
    const isDue = this.#check(copy) && !hasMoved && !this.#mounts.has(copy)
    if (isDue && this.#host.checkpoints.finishRewind(copy)) this.#mounts.set(copy, {})
    if (copy.origin && this.#mounts.has(copy)) this.#host.disk.deleteSnapshot(copy.origin)
    return this.#mounts.has(copy)
  }

  /** Connects the next home's copy to the former home, before the managers have decided. */
  linkBack(copy: Copy, link: SimLink): void {
    copy.linkId = link.id
    this.#arriving.set(copy, link)
  }

  serve(volumeId: string, id: string): SimLink {
    const link = { id, mirrorId: this.#host.nodeId, mirrorDisk: this.#host.disk, isDead: false }
    this.stopServer(volumeId)
    this.#served.set(volumeId, link)
    return link
  }

  stopServer(volumeId: string): void {
    const link = this.#served.get(volumeId)
    if (link !== undefined) link.isDead = true
    this.#served.delete(volumeId)
  }

  /** Returns whether the home has begun the link. */
  connect(copy: Copy, link: SimLink): boolean {
    if (!this.attach(copy) || !this.#check(copy)) return false
    copy.linkId = link.id
    this.#mounts.set(copy, { link })
    return true
  }

  /** Returns whether the home has unmounted the copy while this link worked. */
  release(copy: Copy, linkId: string): boolean {
    const link = this.#mounts.get(copy)?.link
    if (link?.id !== linkId || link.isDead) return false
    this.#released.add(linkId)
    return this.#mounts.delete(copy)
  }

  /** Returns whether the write that leads to this history is acknowledged. */
  pass(copy: Copy, history: History): boolean {
    const mount = this.#mounts.get(copy)
    if (mount?.link === undefined)
      return !this.#hangs(this.#host.disk) && (mount !== undefined || !copy.hasBlockFile)
    const { isDead, mirrorId, mirrorDisk, snapshot } = mount.link
    const isReached = !isDead && this.#world.answers?.(this.#host.nodeId, mirrorId) === true
    const isPassed = isReached && !this.#hangs(this.#host.disk) && !this.#hangs(mirrorDisk)
    mount.waitingSinceMs = isPassed
      ? undefined
      : (mount.waitingSinceMs ?? this.#world.schedule.nowMs)
    if (isPassed && snapshot !== undefined) snapshot.history = history
    return isPassed
  }

  /** The tasks read all their blocks. An error ends a mount that has a link. */
  readAll(): void {
    for (const [copy, { link }] of this.#mounts) if (link && copy.unreadable) this.cut(copy)
  }

  /** Kills the storage daemons of one kind. */
  kill(role: 'front' | 'back' | 'server'): void {
    if (role === 'server') for (const id of this.#served.keys()) this.stopServer(id)
    if (role !== 'server') this.#arriving.clear()
    for (const [copy, { link }] of this.#mounts) {
      if (role === 'back' && link !== undefined) link.isDead = true
      if (role === 'front') this.cut(copy)
    }
  }

  cut(copy: Copy): void {
    if (this.#mounts.delete(copy)) this.#host.killUsers(copy)
  }

  isMounted(copy: Copy): boolean {
    return this.#mounts.has(copy)
  }

  #check(copy: Copy): boolean {
    const { linkId = '' } = copy
    if (this.#orders === undefined) return linkId === ''
    const { homes, report } = this.#orders
    const home = homes.find(({ id, epoch }) => id === copy.volumeId && epoch === copy.epoch)
    const { writes, fault } = judgeHome(home, {
      linkId,
      state: this.#getState(copy, home?.link?.isComplete === true),
      isUsed: this.#host.isUsed(copy),
    })
    if (fault !== undefined && home?.link) report(home.link.id, { linkFault: fault })
    if (writes === 'refused') this.cut(copy)
    if (writes !== 'alone') return false
    if (this.#mounts.has(copy)) this.#mounts.set(copy, {})
    copy.linkId = ''
    return true
  }

  #getState(copy: Copy, isComplete: boolean): HomeSide['state'] {
    const { nowMs } = this.#world.schedule
    const mount = this.#mounts.get(copy)
    if (mount === undefined) return this.#released.has(copy.linkId) ? 'released' : 'failed'
    const isStalled = nowMs - (mount.waitingSinceMs ?? nowMs) >= STALL_MS
    mount.hasHung ||= isStalled && this.#hangs(this.#host.disk)
    if (mount.hasHung) return 'failed'
    const isDisconnected = isComplete && mount.link?.isDead === true
    return isStalled || isDisconnected ? 'stalled' : 'working'
  }

  #hangs(disk: VolumeDisk): boolean {
    return this.#world.schedule.nowMs < disk.hangsUntilMs
  }
}
