/**
 * The home's side of the links to mirrors. It watches each mounted block file, and carries out what
 * `rules/data/mirror.ts` decides. `mirror-copies.ts` is the other side.
 */

import { rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { textAt } from '../../../lib/json/json.ts'
import type { Log } from '../../../lib/log.ts'
import type { VolumePart, VolumeRead } from '../../../proto/gen/volume-streams.ts'
import { emptyVolumePart } from '../../../proto/gen/volume-streams.ts'
import type { VolumeHome } from '../../../proto/gen/volumes.ts'
import type { HomeSide } from '../../../rules/data/mirror.ts'
import { judgeHome, MIRROR_PORTS, STALL_MS } from '../../../rules/data/mirror.ts'
import type { LinkReporter } from '../../runtime/volume-data.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { readLinkId, writeLinkId } from '../blocks/block-file.ts'
import type { BlockFiles } from '../blocks/block-files.ts'
import type { BlockMount } from '../blocks/block-mount.ts'
import { sendChanges } from '../blocks/catch-up.ts'
import { knock } from '../blocks/knock.ts'
import { stopServer } from '../blocks/mirror-server.ts'
import type { Monitor } from '../blocks/monitor.ts'
import type { StorageDaemon } from '../blocks/storage-daemon.ts'
import type { Commands } from '../commands.ts'
import { syncFileSystem } from '../commands.ts'
import type { VolumeStore } from '../volume-store.ts'
import { findMarker } from './marker.ts'
import { exists } from './pools.ts'

export type HomeLinksOptions = {
  readonly host: Commands
  readonly blocks: BlockFiles
  readonly store: VolumeStore
  readonly killContainer: (id: string) => Promise<void>
  readonly report: LinkReporter
  readonly log: Log
}

/** The daemon keeps this state in memory for each link. */
type Watch = {
  readonly linkId: string
  progress: string
  progressMs: number
  /** A state that the mount does not show. */
  state?: HomeSide['state']
  /** Whether a write has failed on one side. The file system must start again then. */
  hasFailed?: boolean
  monitor?: Promise<Monitor | undefined>
}

type Feed = { readonly file: BlockFile; readonly linkId: string }

const CHECK_MS = 500
const POLL_MS = 50
/** How long a mount or a growth waits for the managers to end a link. */
const PERMIT_MS = 15_000
const KNOCK_MS = 5_000

export class HomeLinks {
  readonly #options: HomeLinksOptions
  /** These two go by the volume's name. */
  readonly #watches = new Map<string, Watch>()
  readonly #checks = new Set<string>()
  /** The links whose mirrors have not got all changes yet. */
  readonly #feeds = new Set<Feed>()
  readonly #endings = new Set<Promise<void>>()
  /** Undefined until the managers have spoken. */
  #homes: readonly VolumeHome[] | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: HomeLinksOptions) {
    this.#options = options
  }

  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes
    void this.#checkAll()
  }

  /** Mounts the live copy's file, once no mirror counts on its writes. */
  async attach(file: BlockFile): Promise<void> {
    await this.#whenPermitted(file, async (mount, isAlone) => {
      if (mount.isMounted || !isAlone) return mount.isMounted
      await stopServer(this.#options.host, file)
      await mount.mount()
      void this.#checkAll()
      return true
    })
  }

  /** Lets the mirror catch up. From the first part on, each write waits for it. */
  async *feed(
    file: BlockFile,
    linkId: string,
    input: AsyncIterator<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const next = await input.next()
    const access = next.done === true ? undefined : next.value.access
    const host = this.#homes?.find(({ link }) => link?.id === linkId)?.mirrorHost
    const { first, last } = MIRROR_PORTS
    if (access === undefined || host === undefined || access.port < first || access.port > last)
      throw newEnded()
    if ((await knock(host, access.port, KNOCK_MS)) !== 'open')
      throw refusal(
        `the home cannot reach port ${access.port} of ${host}: open the TCP ports ${first} to ${last} between the nodes`,
        'failed-precondition',
      )
    const feed = { file, linkId }
    try {
      await this.#options.blocks.withMount(file, async (mount) => {
        if (!(await this.#check(file, mount)) || !mount.isMounted || signal.aborted)
          throw newEnded()
        this.#feeds.add(feed)
        await writeLinkId(file, linkId)
        await mount.connect({ ...access, host, linkId })
        await this.#check(file, mount)
      })
      yield emptyVolumePart
      yield* sendChanges(file.path, input, signal)
      if (!this.#feeds.delete(feed)) throw newEnded()
    } finally {
      await this.#abandon(feed)
    }
  }

  /** Gives the mirror the last writes, and unmounts the file for a switch of sides. */
  async release(file: BlockFile, linkId: string): Promise<void> {
    await syncFileSystem(this.#options.host, file.root)
    await this.#options.blocks.withMount(file, async (mount) => {
      if ((await mount.findBack())?.linkId !== linkId) throw newEnded()
      this.#getWatch(file.name, linkId).state = 'released'
      await mount.close()
    })
  }

  /** Grows the mounted file. The link ends for that, and the mirror grows when it catches up. */
  async grow(file: BlockFile, sizeBytes: number): Promise<void> {
    const { blocks } = this.#options
    // The note outlasts a crash between the growth of the file and that of its file system.
    const note = join(file.root, 'growing')
    const { size } = await stat(file.path)
    if (sizeBytes <= size && !(await exists(note))) return
    await blocks.requireRoom(file, sizeBytes)
    await writeFile(note, '', { flush: true })
    this.#getWatch(file.name, await readLinkId(file)).state ??= 'stalled'
    await this.#whenPermitted(file, async (mount, isAlone) => {
      if (!isAlone) return false
      await blocks.allocate(file, Math.max(size, sizeBytes))
      await mount.expand()
      return true
    })
    await rm(note)
  }

  /** Complete links go on without the daemon. The others would make writes wait for the next one. */
  async close(): Promise<void> {
    this.#homes = undefined
    clearTimeout(this.#timer)
    for (const name of this.#watches.keys()) this.#forget(name)
    await Promise.allSettled([
      ...[...this.#feeds].map((feed) => this.#abandon(feed)),
      ...this.#endings,
    ])
  }

  /** A mirror that never gets the last part cannot become complete, so this needs no manager. */
  async #abandon(feed: Feed): Promise<void> {
    if (!this.#feeds.delete(feed)) return
    const { file, linkId } = feed
    const ending = this.#options.blocks.withMount(file, async (mount) => {
      if ((await readLinkId(file)) !== linkId) return
      await writeLinkId(file, '')
      if (mount.isMounted) await mount.connect(undefined)
    })
    this.#endings.add(ending)
    await ending.finally(() => this.#endings.delete(ending))
  }

  /** Repeats `work` until it returns true. */
  async #whenPermitted(
    file: BlockFile,
    work: (mount: BlockMount, isAlone: boolean) => Promise<boolean>,
  ): Promise<void> {
    const attempt = async (mount: BlockMount): Promise<boolean> =>
      work(mount, await this.#check(file, mount))
    for (const untilMs = performance.now() + PERMIT_MS; performance.now() < untilMs; ) {
      if (await this.#options.blocks.withMount(file, attempt)) return
      // The mirror's takeover waits for the task that wants this mount.
      if ((await this.#findHome(file))?.isCutOff) break
      await delay(POLL_MS)
    }
    throw new SwarmError(
      'unavailable',
      `volume ${file.name} waits for the managers, because its mirror may have taken over: see 'tsswarm volume status ${file.name}'`,
      { retriable: true },
    )
  }

  /** One volume that hangs must not delay the others. */
  async #checkAll(): Promise<void> {
    const { blocks, log } = this.#options
    const linked = (this.#homes ?? []).filter(({ link }) => link).map(({ name }) => name)
    const names = new Set([...(await blocks.listNames().catch(() => [])), ...linked])
    clearTimeout(this.#timer)
    if (names.size === 0 || this.#homes === undefined) return
    this.#timer = setTimeout(() => void this.#checkAll(), CHECK_MS).unref()
    for (const name of names) {
      if (this.#checks.has(name)) continue
      this.#checks.add(name)
      void this.#checkName(name)
        .catch((error: unknown) =>
          log.warn({ volume: name, error }, 'could not check the link to a mirror'),
        )
        .then(() => this.#checks.delete(name))
    }
  }

  async #checkName(name: string): Promise<void> {
    const { blocks, store, report } = this.#options
    const { link } = this.#homes?.find((home) => home.name === name) ?? {}
    const file = await blocks.find(store.folderOf(name))
    if (file !== undefined) await blocks.withMount(file, (mount) => this.#check(file, mount))
    if (link?.isComplete && !(file && (await this.#findHome(file)))) report(link.id, 'lost')
  }

  /** Brings the mount in line with the orders. Returns whether it may write alone. */
  async #check(file: BlockFile, mount: BlockMount): Promise<boolean> {
    const { store, report, log, killContainer } = this.#options
    const { name } = file
    const linkId = await readLinkId(file)
    if (this.#homes === undefined) return linkId === ''
    const watch = this.#getWatch(name, linkId)
    const state = await this.#readState(file, mount, watch)
    const home = await this.#findHome(file)
    const listUsers = async () =>
      (await store.usersOf(store.folderOf(name))).filter((user) => user.state !== 'ended')
    const isUsed = home === undefined && linkId !== '' && (await listUsers()).length > 0
    if (this.#homes === undefined) return false
    const { writes, fault } = judgeHome(home, { linkId, state, isUsed })
    if (fault !== undefined && home?.link) report(home.link.id, fault)
    if (mount.isMounted && (writes === 'refused' || watch.hasFailed || !mount.front.isRunning)) {
      log.warn(
        { volume: name, writes, state },
        'ending the file system of a mirrored volume, and its containers',
      )
      await mount.front.kill()
      // A container may have ended by itself.
      await Promise.allSettled((await listUsers()).map(({ taskId }) => killContainer(taskId)))
      await mount.cut()
    }
    if (writes !== 'alone') return false
    if (mount.isMounted && (await mount.findBack())?.linkId !== '') {
      await mount.connect(undefined)
      log.info({ volume: name }, 'a volume goes on without its mirror')
    }
    if (linkId !== '') await writeLinkId(file, '')
    return true
  }

  /** Returns the orders that name the copy with this file, unless the copy is unusable. */
  async #findHome({ name, path }: BlockFile): Promise<VolumeHome | undefined> {
    const marker = await findMarker(this.#options.store.folderOf(name))
    if (marker === undefined || marker.isSetBack || !(await exists(path))) return undefined
    return this.#homes?.find(({ id, epoch }) => id === marker.volumeId && epoch === marker.epoch)
  }

  async #readState(
    { name }: BlockFile,
    mount: BlockMount,
    watch: Watch,
  ): Promise<HomeSide['state']> {
    if (watch.state !== undefined) return watch.state
    if (!mount.isMounted || !mount.front.isRunning) return 'failed'
    const back = await mount.findBack()
    if (back?.linkId !== watch.linkId) return 'stalled'
    watch.monitor ??= this.#listen(name, back.daemon, watch)
    const progress = mount.readProgress()
    if (progress === '' || progress !== watch.progress) watch.progressMs = performance.now()
    watch.progress = progress
    return performance.now() - watch.progressMs < STALL_MS ? 'working' : 'stalled'
  }

  /** If one disk refuses a request, the volume goes on with the other one. */
  async #listen(volume: string, back: StorageDaemon, watch: Watch): Promise<Monitor | undefined> {
    const monitor = await back.connect().catch(() => undefined)
    if (monitor === undefined) return undefined
    monitor.onEvent = (event, data) => {
      const [side, reason] = [textAt(data, 'node-name'), textAt(data, 'error')]
      if (event !== 'QUORUM_REPORT_BAD' || (side !== 'home' && side !== 'mirror')) return
      if (watch.hasFailed || reason.includes('not supported')) return
      this.#options.log.error({ volume, side, reason }, 'a disk of a mirrored volume has failed')
      watch.hasFailed = true
      watch.state = side === 'home' ? 'failed' : 'stalled'
    }
    return monitor
  }

  #getWatch(name: string, linkId: string): Watch {
    if (this.#watches.get(name)?.linkId !== linkId) this.#forget(name)
    const watch = this.#watches.get(name) ?? { linkId, progress: '', progressMs: 0 }
    this.#watches.set(name, watch)
    return watch
  }

  #forget(name: string): void {
    void this.#watches.get(name)?.monitor?.then((monitor) => monitor?.[Symbol.dispose]())
    this.#watches.delete(name)
  }
}

function newEnded(): SwarmError {
  return new SwarmError('aborted', 'the link to the mirror has ended')
}
