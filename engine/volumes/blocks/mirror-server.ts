/**
 * The storage daemon of a block file that is not mounted. It takes the writes of one link, and a new
 * one gets a new key. So its end cuts the home off for good.
 *
 * While the mirror catches up, the home's writes collect in an overlay. `catch-up.ts` can therefore
 * repair the file below in any order: a block that changes meanwhile is in the overlay too.
 */

import { randomBytes } from 'node:crypto'
import { rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { messageOf, refusal } from '../../../lib/errors.ts'
import type { MirrorAccess } from '../../../proto/gen/volume-streams.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'
import type { Commands } from '../commands.ts'
import { runCommand, syncFolders } from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import { dropBlockSnapshot } from './block-snapshot.ts'
import type { Monitor } from './monitor.ts'
import { fileNode, nbdExport, StorageDaemon, TOP, withTop } from './storage-daemon.ts'

const KEY_BYTES = 32
/** QEMU also counts connections without a key. `spendKey` leaves only one with a key. */
const CONNECTIONS_MAX = 1_000
/** The overlay has this much room in advance, because a failed write would reach the database. */
const OVERLAY_BYTES = 64 * MIB

export function serverOf({ run }: BlockFile): StorageDaemon {
  return new StorageDaemon(join(run, 'server'))
}

/** Starts a server that takes no writes. A look needs no more. */
export async function startServer(host: Commands, file: BlockFile): Promise<StorageDaemon> {
  const server = serverOf(file)
  await stopServer(host, file)
  await server.start(host, withTop(fileNode(file.path)))
  return server
}

/** Starts a server that takes writes into its overlay. */
export async function listen(
  host: Commands,
  file: BlockFile,
  address: string,
  ports: readonly number[],
): Promise<MirrorAccess> {
  const server = await startServer(host, file)
  const key = randomBytes(KEY_BYTES)
  const filename = overlayOf(file)
  using monitor = await server.connect()
  await monitor.call('object-add', (await server.storeKey(key, 'server'))[1])
  await monitor.addOverlay('overlay', {
    filename,
    backing: TOP,
    size: (await stat(file.path)).size,
  })
  await runCommand(host, ['fallocate', '--keep-size', '--length', String(OVERLAY_BYTES), filename])
  const port = await bind(monitor, address, ports)
  await server.disableNagle(host)
  await monitor.call('block-export-add', nbdExport('overlay'))
  return { port, key }
}

/**
 * Lets no further connection in, once the home has its own. With a second one, a late write of the
 * first could overtake a newer one. The server reads its key again for each handshake.
 */
export async function spendKey(file: BlockFile): Promise<void> {
  await serverOf(file).storeKey(randomBytes(KEY_BYTES), 'server')
}

/** Moves the overlay into the file, which takes all later writes itself. */
export async function mergeOverlay(file: BlockFile, signal: AbortSignal): Promise<void> {
  using monitor = await serverOf(file).connect()
  await monitor.runJob(
    'block-commit',
    { device: 'overlay', 'base-node': TOP, 'auto-dismiss': false },
    signal,
  )
  await monitor.call('blockdev-del', { 'node-name': 'overlay' })
  await syncFolders(file.path)
  await rm(overlayOf(file))
}

export async function stopServer(host: Commands, file: BlockFile): Promise<void> {
  const server = serverOf(file)
  await server.kill()
  await dropBlockSnapshot(host, file, server)
  await rm(overlayOf(file), { force: true })
}

/** Removes the snapshot of a look, and a server that takes no writes. */
export async function endLook(host: Commands, file: BlockFile): Promise<void> {
  const server = serverOf(file)
  if (server.isRunning)
    await (server.hasKey ? dropBlockSnapshot(host, file, server) : stopServer(host, file))
}

async function bind(monitor: Monitor, host: string, ports: readonly number[]): Promise<number> {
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

function overlayOf({ folder }: BlockFile): string {
  return join(folder, 'overlay')
}
