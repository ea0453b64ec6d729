/**
 * The storage daemon of a block file that is not mounted. It takes the writes of one link, and a new
 * one gets a new key. So its end cuts the home off for good.
 *
 * While the mirror catches up, the home's writes collect in an overlay. The repairs can therefore
 * come in any order: a block that changes meanwhile is in the overlay too. The file itself changes
 * only in the merge, which `stopServer` finishes if it was interrupted.
 */

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { messageOf, refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { MirrorAccess } from '../../../proto/gen/volume-streams.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'
import type { Commands } from '../commands.ts'
import { runCommand, syncFolders } from '../commands.ts'
import { type BlockFile, readNote, writeNote } from './block-file.ts'
import { dropBlockSnapshot, takeBlockSnapshot } from './block-snapshot.ts'
import type { FileNode, Monitor } from './monitor.ts'
import { applyRepairs, dropRepairs } from './repairs.ts'
import { fileNode, nbdExport, StorageDaemon, TOP, withTop } from './storage-daemon.ts'

const KEY_BYTES = 32
/** QEMU also counts connections without a key. `spendKey` leaves only one with a key. */
const CONNECTIONS_MAX = 1_000
/** The overlay has this much room in advance, because a failed write would reach the database. */
const OVERLAY_BYTES = 64 * MIB

/** Two merges of one file would write old blocks over newer ones. */
const lock = new KeyedLock()

/** The address and the ports on which a server may listen. */
export type Place = { readonly host: string; readonly ports: readonly number[] }
type Offered = { readonly server: StorageDaemon; readonly monitor: Monitor; readonly node: string }

/** Returns the place that a peer with this address can reach. */
export function toPlace(peer: string, ports: readonly number[]): Place {
  return { host: /:.*:/.test(peer) ? '::' : '0.0.0.0', ports }
}

export function serverOf({ run }: BlockFile): StorageDaemon {
  return new StorageDaemon(join(run, 'server'))
}

/** Returns the path of a snapshot of the files. It starts a server that takes no writes, if none runs. */
export function beginLook(host: Commands, file: BlockFile): Promise<string> {
  return lock.run(file.folder, async () => {
    const isMerging = (await readNote(file, 'merge')) !== ''
    if (isMerging || !serverOf(file).isRunning) await restart(host, file)
    return takeBlockSnapshot(host, file, serverOf(file))
  })
}

/** Starts a server that takes writes into its overlay. */
export async function listen(host: Commands, file: BlockFile, place: Place): Promise<MirrorAccess> {
  const server = await lock.run(file.folder, () => restart(host, file))
  using monitor = await server.connect()
  const overlay = overlayOf(file)
  const { size } = await stat(file.path)
  await monitor.addOverlay('overlay', { file: overlay, backing: TOP, size })
  const room = ['--keep-size', '--length', String(OVERLAY_BYTES), overlay.filename]
  await runCommand(host, ['fallocate', ...room])
  return await offer(host, { server, monitor, node: 'overlay' }, place)
}

/** Starts a server for a file that lacks nothing. It takes the writes itself. */
export async function listenInSync(
  host: Commands,
  file: BlockFile,
  place: Place,
): Promise<MirrorAccess> {
  const server = await lock.run(file.folder, () => restart(host, file))
  // QEMU skips a flush if it has written nothing itself.
  await syncFolders(file.path)
  using monitor = await server.connect()
  return await offer(host, { server, monitor, node: TOP }, place)
}

/**
 * Lets no further connection in, once the home has its own. With a second one, a late write of the
 * first could overtake a newer one. The server reads its key again for each handshake.
 */
export async function spendKey(file: BlockFile): Promise<void> {
  await serverOf(file).storeKey(randomBytes(KEY_BYTES), 'server')
}

/** Gives the old state up. The repairs must be complete, and on the disk. */
export async function beginMerge(file: BlockFile): Promise<void> {
  await writeNote(file, 'twin', '')
  await syncFolders(overlayOf(file).filename)
  await writeNote(file, 'merge', 'due')
}

/** Moves the repairs and the overlay into the file, which takes all later writes itself. */
export function merge(host: Commands, file: BlockFile, signal: AbortSignal): Promise<void> {
  return lock.run(file.folder, () => applyPending(host, file, signal))
}

/** Afterwards, the file is as it was before a catch-up, or has all of it. */
export function stopServer(host: Commands, file: BlockFile): Promise<void> {
  return lock.run(file.folder, () => stop(host, file))
}

/** Returns whether a merge has begun that can never end. An older release deletes its overlay. */
export async function isBeyondMerge(file: BlockFile): Promise<boolean> {
  return (await readNote(file, 'merge')) !== '' && !existsSync(overlayOf(file).filename)
}

/** Leaves a merge unfinished, so this is for a file that is about to be deleted. */
export async function killServer(host: Commands, file: BlockFile): Promise<void> {
  const server = serverOf(file)
  await server.kill()
  await dropBlockSnapshot(host, file, server)
}

/** Removes the snapshot of a look, and a server that takes no writes. */
export function endLook(host: Commands, file: BlockFile): Promise<void> {
  return lock.run(file.folder, async () => {
    const server = serverOf(file)
    if (server.isRunning)
      await (server.hasKey ? dropBlockSnapshot(host, file, server) : stop(host, file))
  })
}

async function restart(host: Commands, file: BlockFile): Promise<StorageDaemon> {
  const server = serverOf(file)
  await stop(host, file)
  await server.start(host, withTop(fileNode(file.path)))
  return server
}

async function stop(host: Commands, file: BlockFile): Promise<void> {
  const server = serverOf(file)
  await killServer(host, file)
  if ((await readNote(file, 'merge')) === '') return dropPending(file)
  const overlay = { driver: 'qcow2', 'node-name': 'overlay', file: overlayOf(file), backing: TOP }
  await server.start(host, [...withTop(fileNode(file.path)), ['blockdev', overlay]])
  await applyPending(host, file).finally(() => server.kill())
}

async function applyPending(host: Commands, file: BlockFile, signal?: AbortSignal): Promise<void> {
  const server = serverOf(file)
  // A look would not notice the repairs.
  await dropBlockSnapshot(host, file, server)
  await applyRepairs(file)
  using monitor = await server.connect()
  // QEMU holds all writes while the job is pending. A second merge would undo those that follow.
  const onPending = async (): Promise<void> => {
    await syncFolders(file.path)
    await writeNote(file, 'merge', '')
  }
  const job = { device: 'overlay', 'base-node': TOP, 'auto-dismiss': false, 'auto-finalize': false }
  await monitor.runJob('block-commit', job, { signal, onPending })
  await monitor.call('blockdev-del', { 'node-name': 'overlay' })
  await dropPending(file)
}

async function offer(
  host: Commands,
  { server, monitor, node }: Offered,
  place: Place,
): Promise<MirrorAccess> {
  const key = randomBytes(KEY_BYTES)
  await monitor.call('object-add', (await server.storeKey(key, 'server'))[1])
  const port = await bind(monitor, place)
  await server.disableNagle(host)
  await monitor.call('block-export-add', nbdExport(node))
  return { port, key }
}

async function bind(monitor: Monitor, { host, ports }: Place): Promise<number> {
  const { first, last } = MIRROR_PORTS
  for (const port of ports)
    try {
      const addr = { type: 'inet', data: { host, port: String(port) } }
      await monitor.call('nbd-server-start', {
        addr,
        'tls-creds': 'tls',
        'max-connections': CONNECTIONS_MAX,
      })
      return port
    } catch (error) {
      if (!messageOf(error).includes('in use')) throw error
    }
  throw refusal(
    `all ports for mirrors (${first} to ${last}) are in use on this node: add a node, or move the services that publish them`,
    'resource-exhausted',
  )
}

async function dropPending(file: BlockFile): Promise<void> {
  await rm(overlayOf(file).filename, { force: true })
  await dropRepairs(file)
}

/** The overlay honours flushes, because a merge may need it after a power cut. */
function overlayOf({ folder }: BlockFile): FileNode {
  return { driver: 'file', filename: join(folder, 'overlay'), locking: 'off' }
}
