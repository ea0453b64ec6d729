/**
 * The mount of a block file. It has two storage daemons:
 *
 *     ext4 ─ loop ─ FUSE ─ front ─ NBD ─ back ─┬─ the block file
 *                                              └─ NBD over TLS ─ the mirror
 *
 * The front repeats each request until some back answers it. So a new back can begin or end a link
 * under a running database. `../data/home-links.ts` decides when.
 */
import { randomBytes } from 'node:crypto'
import { readlink, realpath, rename, rm, stat, symlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../../lib/amount.ts'
import { defined } from '../../../lib/assert.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { MirrorAccess } from '../../../proto/gen/volume-streams.ts'
import type { Commands } from '../commands.ts'
import { listEntries, runCommand, syncFolders } from '../commands.ts'
import { type BlockFile, readNote, writeNote } from './block-file.ts'
import { Changes } from './changes.ts'
import { readProgress } from './device-stat.ts'
import { readErrorWallMs, readFileSystemBytes } from './file-system-check.ts'
import type { LoopMount } from './loop-mount.ts'
import {
  findLoopDevice,
  findPace,
  mountLoop,
  prepareExport,
  unmount,
  unmountIfMounted,
  unmountLoop,
} from './loop-mount.ts'
import { fileNode, nbdExport, StorageDaemon, TOP, withTop } from './storage-daemon.ts'
import { keepSynced, withoutSyncs } from './syncer.ts'

export type MirrorPeer = MirrorAccess & { readonly linkId: string; readonly host: string }

/** An NBD client waits this many seconds for its server, which is for good. */
const PATIENT = { driver: 'nbd', export: TOP, 'reconnect-delay': 2 ** 31 - 1 }
const BACK = /^(back\.(.*)\.\w+)\.pid$/
const WAIT_MS = 10_000
const RELEASE_MS = 500
/** This is shorter than a stall. */
const BUSY_MS = 2_000
/** ext4 leaves the end of a file unused if that is too short for the tables of a group. */
const UNUSED_BYTES_MAX = 16 * MIB

const BUSY_POLL_MS = 50

/** The requests of the files that are being rewritten, by their folders. */
const rewrites = new Map<string, { ended: number; waiting: number }>()

/** Counts a request to the front, so that a stall is noticed. */
export type WatchRequest = <T>(request: Promise<T>) => Promise<T>

export class BlockMount {
  readonly front: StorageDaemon
  readonly changes: Changes
  readonly #host: Commands
  readonly #file: BlockFile
  readonly #loop: LoopMount
  /** A symbolic link to the socket of the back that is in use. */
  readonly #socket: string

  constructor(host: Commands, file: BlockFile) {
    this.#host = host
    this.#file = file
    this.#loop = { fuse: join(file.run, 'fuse'), root: file.root }
    this.#socket = join(file.run, 'nbd')
    this.front = new StorageDaemon(join(file.run, 'front'))
    this.changes = new Changes(host, file, this.front)
  }

  get isMounted(): boolean {
    return findLoopDevice(this.#loop) !== undefined
  }

  /** Whether the file is mounted, or is being rewritten through its front. */
  get isInUse(): boolean {
    return rewrites.has(this.#file.folder) || this.isMounted
  }

  /** Returns the back in use and its link. Undefined if it has ended, or was being replaced. */
  async findBack(): Promise<
    { readonly daemon: StorageDaemon; readonly linkId: string } | undefined
  > {
    const [back, other] = await this.#listBacks()
    const socket = await readlink(this.#socket).catch(ignoreMissing)
    return !other && back?.daemon.isRunning && socket === `${back.daemon.path}.nbd`
      ? back
      : undefined
  }

  /** Returns a text that changes with each request that ends. It is empty if no request waits. */
  readProgress(): string {
    const rewrite = rewrites.get(this.#file.folder)
    const own = rewrite?.waiting ? `rewrite ${rewrite.ended} ` : ''
    return own + (readProgress(findLoopDevice(this.#loop)) ?? '')
  }

  /** Returns whether the file system has met an error since it was mounted. It is read-only then. */
  async hasNewError(): Promise<boolean> {
    const [device, startedWallMs] = [findLoopDevice(this.#loop), this.front.startedWallMs]
    if (device === undefined || startedWallMs === undefined) return false
    // The kernel records whole seconds.
    return (await readErrorWallMs(device)) + SECOND_MS > startedWallMs
  }

  /** Returns whether a switch of sides has made this link, and the first mount is still to come. */
  async awaitsMount(linkId: string): Promise<boolean> {
    const isFresh = linkId !== '' && !this.isMounted && this.front.startedWallMs === undefined
    return isFresh && (await this.findBack())?.linkId === linkId
  }

  /** Like `keepSynced` of `syncer.ts`. No write waits in a file that is not mounted. */
  async keepSynced(): Promise<number | undefined> {
    return this.isMounted ? keepSynced(this.#host, this.#file) : 0
  }

  /** Lets later catch-ups start from here. */
  async advancePoint(): Promise<void> {
    const { path } = (await this.findBack())?.daemon ?? {}
    const isSameLink = async (): Promise<boolean> => (await this.findBack())?.daemon.path === path
    await this.changes.advance(this.#loop.fuse, isSameLink)
  }

  watchWrites(): ReturnType<Changes['watch']> {
    return this.changes.watch(this.#loop.fuse)
  }

  listWritesSince(checkpointId: string): ReturnType<Changes['listSince']> {
    return this.changes.listSinceCheckpoint(this.#loop.fuse, checkpointId)
  }

  /**
   * Unmounts the file system, lets `work` change its blocks through the front, and mounts it again. The
   * link goes on meanwhile. If `work` fails, the file stays unmounted.
   */
  async rewrite(work: (path: string, watch: WatchRequest) => Promise<void>): Promise<void> {
    const { folder, root } = this.#file
    const device = defined(findLoopDevice(this.#loop), 'it is mounted')
    const counts = { ended: 0, waiting: 0 }
    const watch: WatchRequest = (request) => {
      counts.waiting++
      return request.finally(() => {
        counts.waiting--
        counts.ended++
      })
    }
    rewrites.set(folder, counts)
    try {
      await watch(withoutSyncs(this.#file, WAIT_MS, () => this.#unmountWhenIdle(root)))
      try {
        // Another mount namespace could keep the file system alive, and its writes with it.
        if (!(await this.#awaitRelease(device, WAIT_MS)))
          throw refusal('a process still has the volume mounted', 'unavailable')
        await work(this.#loop.fuse, watch)
        await watch(this.#mountLoop())
      } catch (error) {
        await this.front.kill()
        throw error
      }
      // The earlier file system may be smaller. Where it cannot grow while mounted, a copy grows it.
      if ((await this.readCapacity()) < (await stat(this.#file.path)).size)
        await this.expand().catch(() => undefined)
    } finally {
      rewrites.delete(folder)
    }
  }

  /** Mounts the file without a link. */
  async mount(): Promise<void> {
    await this.cut()
    await this.connect(undefined)
    await this.mountOnBack()
  }

  /** Mounts the file through the back that runs already. This waits for as long as its link does. */
  async mountOnBack(): Promise<void> {
    const twin = await readNote(this.#file, 'twin')
    if (twin !== '') await writeNote(this.#file, 'twin', '')
    await this.front.start(this.#host, [
      ...withTop({ ...PATIENT, server: { type: 'unix', path: this.#socket } }),
      ['export', await prepareExport(this.#loop, TOP)],
    ])
    if (twin !== '') await this.changes.begin(twin)
    await this.#mountLoop()
  }

  /** From now on, each write waits for this mirror, or for none. */
  async connect(peer: MirrorPeer | undefined): Promise<void> {
    const { run, path } = this.#file
    const former = await this.#listBacks()
    const back = new StorageDaemon(
      join(run, `back.${peer?.linkId ?? ''}.${randomBytes(3).toString('hex')}`),
    )
    await back
      .start(this.#host, [
        ...(peer ? [await back.storeKey(peer.key, 'client')] : []),
        [
          'blockdev',
          { ...(peer ? withoutHoles(bothNode(path, peer)) : fileNode(path)), 'node-name': TOP },
        ],
        ['nbd-server', { addr: { type: 'unix', path: `${back.path}.nbd` } }],
        ['export', nbdExport(TOP)],
      ])
      .catch(async (error: unknown) => {
        await back.kill()
        throw error
      })
    // QEMU skips a flush if it has written nothing itself, so the former writes are synced here.
    for (const { daemon } of former) await daemon.pause()
    await syncFolders(path)
    await rm(`${this.#socket}.new`, { force: true })
    await symlink(`${back.path}.nbd`, `${this.#socket}.new`)
    await rename(`${this.#socket}.new`, this.#socket)
    for (const { daemon } of former) await daemon.kill()
  }

  /**
   * Returns the size of the file, or of its file system if that is smaller. A mirror's file grows
   * before its catch-up, and can be promoted with the former file system.
   */
  async readCapacity(): Promise<number> {
    const { size } = await stat(this.#file.path)
    const device = findLoopDevice(this.#loop)
    const ownBytes = device === undefined ? size : await readFileSystemBytes(device)
    return size - ownBytes > UNUSED_BYTES_MAX ? ownBytes : size
  }

  /** Lets the mounted file system take the whole file. The back must have been started since it grew. */
  async expand(): Promise<void> {
    const { size } = await stat(this.#file.path)
    const device = `/dev/${basename(await realpath(defined(findLoopDevice(this.#loop), 'it is mounted')))}`
    // The front learns the size when a request makes it connect again. Opening drops FUSE's cache.
    await runCommand(this.#host, ['head', '-c', '1', this.#loop.fuse])
    using monitor = await this.front.connect()
    await monitor.call('block_resize', { 'node-name': TOP, size })
    // The kernel caches the size of a FUSE file for a second.
    const signal = AbortSignal.timeout(WAIT_MS)
    while ((await stat(this.#loop.fuse)).size < size) await delay(100, undefined, { signal })
    await runCommand(this.#host, ['losetup', '--set-capacity', device])
    await runCommand(this.#host, ['resize2fs', device])
  }

  /** Unmounts in order, unless a mirror that has gone makes that wait. */
  async close(): Promise<void> {
    if (this.isMounted) await this.#unmountInOrder()
    await this.cut()
  }

  /** Like `close`. Returns whether the last request has ended, so that both sides are equal. */
  async release(): Promise<boolean> {
    const device = findLoopDevice(this.#loop)
    if (device !== undefined) await this.#unmountInOrder()
    const isClean =
      device !== undefined &&
      (await this.#awaitRelease(device, RELEASE_MS)) &&
      this.front.isRunning &&
      (await this.findBack()) !== undefined &&
      !rewrites.has(this.#file.folder)
    await this.cut()
    return isClean
  }

  /** Ends the file system as a power cut would. Afterwards, none of its users can reach the file. */
  async cut(): Promise<void> {
    await this.front.kill()
    for (const { daemon } of await this.#listBacks()) await daemon.kill()
    await withoutSyncs(this.#file, RELEASE_MS, () => unmountLoop(this.#host, this.#loop))
    await unmountIfMounted(this.#host, join(this.#file.run, 'instant'))
  }

  async #mountLoop(): Promise<void> {
    await mountLoop(this.#host, this.#loop, await this.#findPace())
    await this.keepSynced()
  }

  async #findPace(): ReturnType<typeof findPace> {
    using monitor = await this.front.connect()
    return await findPace(monitor)
  }

  async #unmountInOrder(): Promise<void> {
    const work = (): Promise<void> => unmount(this.#host, this.#file.root)
    await raceTimeout(withoutSyncs(this.#file, WAIT_MS / 2, work), WAIT_MS)
  }

  /** The device lets go of its file after its last user. Another mount may take the device at once. */
  async #awaitRelease(device: string, limitMs: number): Promise<boolean> {
    const isHeld = (): boolean =>
      readText(`${device}/loop/backing_file`).includes(basename(this.#file.run))
    const untilMs = performance.now() + limitMs
    while (isHeld() && performance.now() < untilMs) await delay(5)
    return !isHeld()
  }

  async #unmountWhenIdle(root: string): Promise<void> {
    for (const untilMs = performance.now() + BUSY_MS; ; await delay(BUSY_POLL_MS))
      try {
        await runCommand(this.#host, ['umount', root])
        return
      } catch (error) {
        if (performance.now() > untilMs) throw error
      }
  }

  async #listBacks(): Promise<
    readonly { readonly daemon: StorageDaemon; readonly linkId: string }[]
  > {
    const { run } = this.#file
    return (await listEntries(run)).flatMap((entry) => {
      const [, name, linkId = ''] = BACK.exec(entry) ?? []
      return name === undefined ? [] : [{ daemon: new StorageDaemon(join(run, name)), linkId }]
    })
  }
}

/** A write needs both sides. A read must never reach the mirror, which may be catching up. */
function bothNode(path: string, { host, port }: MirrorPeer): object {
  const image = {
    ...PATIENT,
    'tls-creds': 'tls',
    server: { type: 'inet', host, port: String(port), 'keep-alive': true },
  }
  return {
    driver: 'quorum',
    'vote-threshold': 2,
    'read-pattern': 'fifo',
    children: [
      { ...fileNode(path), 'node-name': 'home' },
      {
        ...refusing('read', image),
        'node-name': 'mirror',
      },
    ],
  }
}

/**
 * The NBD server looks for holes before each read, which would cost a round trip to the mirror. A
 * `quorum` node answers that there are none if its child refuses the question.
 */
function withoutHoles(image: object): object {
  const children = [refusing('block-status', image)]
  return { driver: 'quorum', 'vote-threshold': 1, 'read-pattern': 'fifo', children }
}

/**
 * QEMU flushes the children of every node, and `blkdebug` would flush its child a second time. The
 * child must not inherit the setting that prevents this.
 */
function refusing(iotype: 'read' | 'block-status', image: object): object {
  return {
    driver: 'blkdebug',
    cache: { 'no-flush': true },
    image: { ...image, cache: { 'no-flush': false } },
    'inject-error': [{ event: 'none', iotype }],
  }
}
