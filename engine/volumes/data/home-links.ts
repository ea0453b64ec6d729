/**
 * The home's side of the links to mirrors. It watches each mounted block file, and carries out what
 * `rules/data/mirror.ts` decides. `mirror-copies.ts` is the other side.
 */

import { stat } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../../lib/errors.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { textAt } from '../../../lib/json/json.ts'
import type { Log } from '../../../lib/log.ts'
import type { VolumePart, VolumeRead, VolumeWish } from '../../../proto/gen/volume-streams.ts'
import { emptyVolumePart, emptyVolumeRead } from '../../../proto/gen/volume-streams.ts'
import type { VolumeHome } from '../../../proto/gen/volumes.ts'
import type { HomeSide } from '../../../rules/data/mirror.ts'
import { judgeHome, STALL_MS } from '../../../rules/data/mirror.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { LinkReporter } from '../../runtime/volume-data.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { readLinkId, writeLinkId, writeNote } from '../blocks/block-file.ts'
import type { BlockFiles } from '../blocks/block-files.ts'
import { BlockMount, type MirrorPeer } from '../blocks/block-mount.ts'
import { type Block, DAMAGED_BLOCKS_MAX, sendChanges, sendDifferences } from '../blocks/catch-up.ts'
import { hasErrors, repair } from '../blocks/file-system-check.ts'
import { hasGrowthNote, removeGrowthNote, writeGrowthNote } from '../blocks/growth-note.ts'
import { requireOpen } from '../blocks/knock.ts'
import { LinkConnection } from '../blocks/link-connection.ts'
import { stopServer } from '../blocks/mirror-server.ts'
import type { Monitor } from '../blocks/monitor.ts'
import type { StorageDaemon } from '../blocks/storage-daemon.ts'
import { Doubts } from '../checkpoints/doubts.ts'
import { Mender, type MenderOptions } from '../checkpoints/mend.ts'
import type { NodeCheckpoints } from '../checkpoints/node-checkpoints.ts'
import type { Commands } from '../commands.ts'
import { syncFileSystem, syncFolders } from '../commands.ts'
import type { VolumeStore } from '../volume-store.ts'
import { HomeProbe } from './home-probe.ts'
import { findMarker } from './marker.ts'
import { exists } from './pools.ts'

export type HomeLinksOptions = {
  readonly host: Commands
  readonly programs: Programs
  readonly directory: string
  readonly blocks: BlockFiles
  readonly store: VolumeStore
  /** Returns where the home's copy lies until it is put in place. */
  readonly folderOfCopy: (home: VolumeHome) => string
  readonly killContainer: (id: string) => Promise<void>
  readonly checkpoints: Pick<NodeCheckpoints, 'finishRewind' | 'prepareRepairs'>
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
  connection?: LinkConnection
  /** Whether the home has been well during the present wait. */
  probe?: Promise<boolean> | undefined
  /** Whether a repair holds the file system's writes. The mount does not show that it waits. */
  isMending?: boolean
  /** When the next resync point is due. */
  pointMs?: number
  /** The size at which both sides have connected again. */
  renewedBytes?: number
}

type Feed = { readonly file: BlockFile; readonly linkId: string }

const CHECK_MS = 500
const POLL_MS = 50
/** How long a mount or a growth waits for the managers to end a link. */
const PERMIT_MS = 15_000
const KNOCK_MS = 5_000
/** The home is probed in this last part of a stall. */
const PROBE_MS = 3_000
const POINT_MS = 15_000

export class HomeLinks {
  readonly #options: HomeLinksOptions
  readonly #probe: HomeProbe
  /** These three go by the volume's name. */
  readonly #watches = new Map<string, Watch>()
  readonly #checks = new Set<string>()
  readonly #growing = new Set<string>()
  /** The links whose mirrors have not got all changes yet. */
  readonly #feeds = new Set<Feed>()
  readonly #endings = new Set<Promise<void>>()
  /** Undefined until the managers have spoken. */
  #homes: readonly VolumeHome[] | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: HomeLinksOptions) {
    this.#options = options
    this.#probe = new HomeProbe(options.host, options.directory)
  }

  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes
    void this.#checkAll()
  }

  /**
   * Mounts the live copy's file, once no mirror counts on its writes, or through the link of a switch
   * of sides. `prepare` runs before the file changes.
   */
  async attach(file: BlockFile, prepare: () => Promise<void>): Promise<void> {
    await this.#whenPermitted(file, async (mount, isAlone) => {
      if (mount.isMounted) return true
      if (!isAlone && !(await this.#isArriving(file, mount))) return false
      await prepare()
      await (isAlone ? this.#mountAlone(file, mount) : this.#mountLinked(file, mount))
      void this.#checkAll()
      return mount.isMounted
    })
  }

  /** Lets the mirror catch up. From the first part on, each write waits for it. */
  async *feed(
    file: BlockFile,
    { volumeId, linkId, keepsDoubtful }: VolumeWish,
    input: AsyncIterator<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const { host, blocks, log } = this.#options
    const { peer, points } = await this.#meet(linkId, input)
    const feed = { file, linkId }
    try {
      await blocks.withMount(file, async (mount) => {
        if (!(await this.#check(file, mount)) || !mount.isMounted || signal.aborted)
          throw newEnded()
        this.#feeds.add(feed)
        await writeLinkId(file, linkId)
        await mount.connect(peer)
        await this.#check(file, mount)
      })
      // All later writes reach the mirror through the link.
      const changes = await new BlockMount(host, file).changes
        .listSince(points)
        .catch(
          (error: unknown) =>
            void log.warn({ volume: file.name, error }, 'could not list the changed blocks'),
        )
      yield { ...emptyVolumePart, hasOnlyChanges: changes !== undefined }
      const repairs = await this.#prepareRepairs(volumeId, file, linkId)
      await using mender = new Mender(repairs)
      await using doubts = new Doubts(repairs)
      const review = async (found: readonly Block[]): Promise<readonly Block[]> => {
        const corrected = await mender.correct(found)
        return keepsDoubtful ? doubts.spare(corrected, signal) : corrected
      }
      yield* changes
        ? sendChanges(file.path, changes, signal)
        : sendDifferences(file.path, input, signal, review)
      if (!this.#feeds.delete(feed)) throw newEnded()
    } finally {
      await this.#abandon(feed)
    }
  }

  /** Sends the mirror the blocks that differ although nobody has written them, and then repairs them. */
  async *scrub(
    file: BlockFile,
    { volumeId, linkId, awaitsRepair }: VolumeWish,
    input: AsyncIterator<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const { host, log } = this.#options
    const mount = new BlockMount(host, file)
    const listWritten = await mount.watchWrites()
    if ((await mount.findBack())?.linkId !== linkId) throw newEnded()
    yield emptyVolumePart
    const found: Block[] = []
    const review = async (blocks: readonly Block[]): Promise<readonly Block[]> => {
      const written = await listWritten()
      const unwritten = blocks.filter(({ offset, data }) =>
        written.every(({ start, end }) => start >= offset + data.length || end <= offset),
      )
      if (found.length <= DAMAGED_BLOCKS_MAX) found.push(...unwritten)
      return unwritten
    }
    try {
      yield* sendDifferences(file.path, input, signal, review)
    } catch (error) {
      const watch = this.#watches.get(file.name)
      if (!(error instanceof SwarmError && error.facts['isUnreadable']) || watch?.linkId !== linkId)
        throw error
      // The mirror has the block, and gives it back when this side catches up.
      log.error({ volume: file.name, error }, 'a disk of a mirrored volume has failed')
      watch.state ??= 'failed'
      throw error
    }
    if (!awaitsRepair || found.length === 0 || found.length > DAMAGED_BLOCKS_MAX) return
    // The mirror answers when it has saved both versions.
    if ((await input.next()).done === true) throw newEnded()
    await using mender = new Mender(await this.#prepareRepairs(volumeId, file, linkId))
    const isSettled = await mender.settle(found)
    yield {
      ...emptyVolumePart,
      isRepaired: isSettled && (await mount.findBack())?.linkId === linkId,
    }
  }

  /** Moves a working link to the mirror's new server, whose file has `sizeBytes`. Writes wait meanwhile. */
  async renew(
    file: BlockFile,
    { linkId, sizeBytes }: { readonly linkId: string; readonly sizeBytes: number },
    input: AsyncIterator<VolumeRead>,
  ): Promise<void> {
    const { peer } = await this.#meet(linkId, input)
    await this.#options.blocks.withMount(file, async (mount) => {
      if ((await mount.findBack())?.linkId !== linkId) throw newEnded()
      if (this.#getWatch(file.name, linkId).state !== undefined) throw newEnded()
      await mount.connect(peer)
      this.#forget(file.name)
      this.#getWatch(file.name, linkId).renewedBytes = sizeBytes
    })
  }

  /**
   * Gives the mirror the last writes, and unmounts the file for a switch of sides. Returns whether
   * both files are equal in every block.
   */
  async release(file: BlockFile, linkId: string): Promise<boolean> {
    await syncFileSystem(this.#options.host, file.root)
    return this.#options.blocks.withMount(file, async (mount) => {
      if ((await mount.findBack())?.linkId !== linkId) throw newEnded()
      const watch = this.#getWatch(file.name, linkId)
      watch.state = 'released'
      const isClean = await mount.release()
      await syncFolders(file.path)
      return isClean && !watch.hasFailed
    })
  }

  /** Grows the mounted file. The link ends for that only if the mirror does not grow with it. */
  async grow(file: BlockFile, sizeBytes: number): Promise<void> {
    const { host, blocks } = this.#options
    const { size } = await stat(file.path)
    const isGrown = (await new BlockMount(host, file).readCapacity()) >= Math.max(size, sizeBytes)
    if (isGrown && !(await hasGrowthNote(file))) return
    await blocks.requireRoom(file, sizeBytes)
    await writeGrowthNote(file)
    this.#growing.add(file.name)
    const isLinked = await this.#growLinked(file, Math.max(size, sizeBytes)).finally(() =>
      this.#growing.delete(file.name),
    )
    if (!isLinked) {
      this.#getWatch(file.name, await readLinkId(file)).state ??= 'stalled'
      await this.#whenPermitted(file, async (mount, isAlone) => {
        if (!isAlone) return false
        await blocks.allocate(file, Math.max(size, sizeBytes))
        await mount.connect(undefined)
        return true
      })
    }
    // This may wait for the end of a link, which needs the lock.
    await new BlockMount(host, file).expand()
    await removeGrowthNote(file)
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

  #prepareRepairs(volumeId: string, file: BlockFile, linkId: string): Promise<MenderOptions> {
    return this.#options.checkpoints.prepareRepairs(volumeId, file, (request) => {
      const watch = this.#watches.get(file.name)
      if (watch?.linkId !== linkId) return request
      watch.isMending = true
      return request.finally(() => {
        watch.isMending = false
      })
    })
  }

  /** Takes the mirror's message that says where its server is. */
  async #meet(
    linkId: string,
    input: AsyncIterator<VolumeRead>,
  ): Promise<{ readonly peer: MirrorPeer; readonly points: readonly string[] }> {
    const next = await input.next()
    const { access, points } = next.done === true ? emptyVolumeRead : next.value
    const host = this.#homes?.find(({ link }) => link?.id === linkId)?.mirrorHost
    if (access === undefined || host === undefined) throw newEnded()
    await requireOpen(host, access.port, KNOCK_MS)
    return { peer: { ...access, host, linkId }, points }
  }

  async #isArriving(file: BlockFile, mount: BlockMount): Promise<boolean> {
    const { link, isCutOff } = (await this.#findHome(file)) ?? {}
    if (!link?.isComplete || isCutOff || link.id !== (await readLinkId(file))) return false
    return mount.awaitsMount(link.id)
  }

  async #mountAlone(file: BlockFile, mount: BlockMount): Promise<void> {
    const { host, log, store } = this.#options
    await stopServer(host, file)
    await mount.cut()
    await this.#options.checkpoints.finishRewind(file)
    if (await hasErrors(host, file)) {
      await writeNote(file, 'twin', '')
      const exitCode = await repair(host, file)
      log.warn({ volume: file.name, exitCode }, 'e2fsck has checked a file system with errors')
      void store.reportChange()
    }
    await mount.mount()
  }

  /** The checks cannot run meanwhile, so this must notice a stall itself. */
  async #mountLinked(file: BlockFile, mount: BlockMount): Promise<void> {
    const mounting = mount.mountOnBack().then(
      () => true,
      () => false,
    )
    if (await raceTimeout(mounting, STALL_MS)) return
    this.#getWatch(file.name, await readLinkId(file)).state = 'stalled'
    await mount.cut()
    await mounting
    await mount.cut()
  }

  /** Returns whether both files have grown. The home's comes first, so the mirror's is never larger. */
  async #growLinked(file: BlockFile, sizeBytes: number): Promise<boolean> {
    const { link, readers = [] } = (await this.#findHome(file)) ?? {}
    if (!link?.isComplete || !readers.some(({ jobId }) => jobId === link.id)) return false
    await this.#options.blocks.allocate(file, sizeBytes)
    const { size } = await stat(file.path)
    for (const untilMs = performance.now() + PERMIT_MS; performance.now() < untilMs;) {
      if (this.#watches.get(file.name)?.renewedBytes === size) return true
      if ((await readLinkId(file)) !== link.id) break
      await delay(POLL_MS)
    }
    return false
  }

  /** A mirror that never gets the last part cannot become complete, so this needs no manager. */
  async #abandon(feed: Feed): Promise<void> {
    if (!this.#feeds.delete(feed)) return
    const { file, linkId } = feed
    const ending = this.#options.blocks.withMount(file, async (mount) => {
      if ((await readLinkId(file)) !== linkId) return
      await writeLinkId(file, '')
      if (mount.isInUse) await mount.connect(undefined)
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
    for (const untilMs = performance.now() + PERMIT_MS; performance.now() < untilMs;) {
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
    const home = this.#homes?.find((each) => each.name === name)
    const link = home?.link
    // After a switch of sides, the orders come before the copy is in place.
    const next = link && (await blocks.find(this.#options.folderOfCopy(home)))
    if (next && (await new BlockMount(this.#options.host, next).awaitsMount(link.id))) return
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
    if (writes === 'linked' && !fault && home?.isOpen && home.link?.isComplete && mount.isMounted)
      this.#advancePoint(name, mount, watch)
    if (mount.isInUse && (writes === 'refused' || watch.hasFailed || !mount.front.isRunning)) {
      log.warn(
        { volume: name, writes, state },
        'ending the file system of a mirrored volume, and its containers',
      )
      await mount.front.kill()
      // A container may have ended by itself.
      await Promise.allSettled((await listUsers()).map(({ taskId }) => killContainer(taskId)))
      await mount.cut()
      if (linkId === '') this.#forget(name)
    }
    if (writes !== 'alone') return false
    if (mount.isInUse && (await mount.findBack())?.linkId !== '') {
      await mount.connect(undefined)
      log.info({ volume: name }, 'a volume goes on without its mirror')
    }
    if (linkId !== '') await writeLinkId(file, '')
    return true
  }

  #advancePoint(volume: string, mount: BlockMount, watch: Watch): void {
    if (performance.now() < (watch.pointMs ?? 0)) return
    watch.pointMs = Number.POSITIVE_INFINITY
    void mount
      .advancePoint()
      .catch((error: unknown) =>
        this.#options.log.debug({ volume, error }, 'could not set a resync point'),
      )
      .then(() => {
        watch.pointMs = performance.now() + POINT_MS
      })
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
    if (!watch.hasFailed && (await mount.hasNewError())) {
      this.#options.log.error({ volume: name }, 'the file system of a mirrored volume has an error')
      watch.hasFailed = true
      watch.state = 'failed'
    }
    if (watch.state !== undefined) return watch.state
    if (await mount.awaitsMount(watch.linkId)) return 'working'
    if (!mount.isInUse || !mount.front.isRunning) return 'failed'
    const back = await mount.findBack()
    if (back?.linkId !== watch.linkId) return 'stalled'
    watch.monitor ??= this.#listen(name, back.daemon, watch)
    if (this.#isDisconnected(name, back.daemon, watch)) return 'stalled'
    const readProgress = (): string => (watch.isMending ? 'mend ' : '') + mount.readProgress()
    const progress = readProgress()
    if (progress === '' || progress !== watch.progress) watch.progressMs = performance.now()
    watch.progress = progress
    const waitedMs = performance.now() - watch.progressMs
    if (waitedMs < STALL_MS - PROBE_MS || watch.linkId === '') watch.probe = undefined
    else watch.probe ??= this.#probe.isWell(mount, watch.monitor, PROBE_MS)
    if (waitedMs < STALL_MS) return 'working'
    // The mirror is given up only if the home is well. Otherwise it takes over.
    if ((await watch.probe) !== false) return 'stalled'
    if (readProgress() !== progress) return 'working'
    this.#options.log.error({ volume: name }, 'the disk or a storage daemon of a volume hangs')
    watch.state = 'failed'
    return 'failed'
  }

  /** A catch-up reports its own failure, and a growth moves the link to another connection. */
  #isDisconnected(volume: string, back: StorageDaemon, watch: Watch): boolean {
    const { programs, log } = this.#options
    if (!this.#homes?.some(({ link }) => link?.isComplete && link.id === watch.linkId)) return false
    // After an await, the watch may have been forgotten, and nothing would end its program.
    if (this.#watches.get(volume) !== watch) return false
    watch.connection ??= new LinkConnection(programs, back, (reason) =>
      log.warn({ volume, reason }, 'could not watch the connection to a mirror'),
    )
    return watch.connection.hasEnded && !this.#growing.has(volume)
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
    return this.#watches.getOrInsert(name, { linkId, progress: '', progressMs: 0 })
  }

  #forget(name: string): void {
    void this.#watches.get(name)?.monitor?.then((monitor) => monitor?.[Symbol.dispose]())
    this.#watches.get(name)?.connection?.[Symbol.dispose]()
    this.#watches.delete(name)
  }
}

function newEnded(): SwarmError {
  return new SwarmError('aborted', 'the link to the mirror has ended')
}
