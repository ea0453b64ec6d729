/**
 * Shows the files of a block file as they were at one moment, for a backup or a look. The storage
 * daemon saves each block before it is overwritten. If that fails, only the snapshot ends.
 */
import { mkdir, stat, truncate, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Commands } from '../commands.ts'
import { eraseFolder, listEntries } from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import { DATA } from './block-file.ts'
import type { LoopMount } from './loop-mount.ts'
import { findPace, mountLoop, prepareExport, unmountLoop } from './loop-mount.ts'
import { scratchNode } from './monitor.ts'
import { MIDDLE, provideMiddle, putUnder, type StorageDaemon, TOP } from './storage-daemon.ts'

/** Returns the path of the files. A block file has one snapshot at a time. */
export async function takeBlockSnapshot(
  host: Commands,
  file: BlockFile,
  daemon: StorageDaemon,
): Promise<string> {
  await fixBlockSnapshot(host, file, daemon)
  return showBlockSnapshot(host, file, daemon)
}

/** The first half of `takeBlockSnapshot`. It is quick, and works while the writes are held. */
export async function fixBlockSnapshot(
  host: Commands,
  file: BlockFile,
  daemon: StorageDaemon,
): Promise<void> {
  await dropBlockSnapshot(host, file, daemon)
  const { folder } = locate(file)
  const { size } = await stat(file.path)
  const saved = join(folder, 'saved')
  await mkdir(folder, { mode: 0o700 })
  await writeFile(saved, '')
  await truncate(saved, size)
  using monitor = await daemon.connect()
  await provideMiddle(monitor)
  await monitor.call('blockdev-add', {
    driver: 'copy-before-write',
    'node-name': 'saver',
    file: MIDDLE,
    target: scratchNode(saved),
    'on-cbw-error': 'break-snapshot',
  })
  await putUnder(monitor, TOP, 'saver')
}

/** The second half of `takeBlockSnapshot`. */
export async function showBlockSnapshot(
  host: Commands,
  file: BlockFile,
  daemon: StorageDaemon,
): Promise<string> {
  const { loop, folder } = locate(file)
  const { size } = await stat(join(folder, 'saved'))
  using monitor = await daemon.connect()
  await monitor.addSnapshotView('moment', 'saver')
  // The view takes the writes that replay the journal.
  await monitor.addOverlay('view', {
    file: scratchNode(join(folder, 'view')),
    backing: 'moment',
    size,
  })
  await monitor.call('block-export-add', await prepareExport(loop, 'view'))
  await mountLoop(host, loop, await findPace(monitor))
  return join(loop.root, DATA)
}

/** Removes as much of a snapshot as there is. */
export async function dropBlockSnapshot(
  host: Commands,
  file: BlockFile,
  daemon: StorageDaemon,
): Promise<void> {
  const { loop, folder } = locate(file)
  if (!(await listEntries(file.folder)).includes(basename(folder))) return
  await unmountLoop(host, loop)
  if (daemon.isRunning) {
    using monitor = await daemon.connect()
    await monitor.dropExport('fuse-view')
    for (const node of ['view', 'moment']) await monitor.dropNode(node)
    // A server that has outlived several upgrades may have a snapshot without a middle.
    await putUnder(monitor, TOP, (await monitor.hasNode(MIDDLE)) ? MIDDLE : 'base')
    await monitor.dropNode('saver')
  }
  await eraseFolder(host, folder)
}

function locate(file: BlockFile): { readonly loop: LoopMount; readonly folder: string } {
  const folder = join(file.folder, 'snapshot')
  return { folder, loop: { fuse: join(file.run, 'view'), root: join(folder, 'root') } }
}
