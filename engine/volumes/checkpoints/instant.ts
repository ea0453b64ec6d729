/**
 * Keeps the blocks of a mounted file readable as they were at one instant. The front saves each block
 * before it is overwritten. If that fails, only the instant is lost. The filter has its own place in
 * the front, so it works beside the snapshot of a backup (`../blocks/block-snapshot.ts`).
 */
import { mkdir, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { BlockFile } from '../blocks/block-file.ts'
import { unmountIfMounted } from '../blocks/loop-mount.ts'
import { type Monitor, scratchNode } from '../blocks/monitor.ts'
import { MIDDLE, provideMiddle, putUnder, type StorageDaemon } from '../blocks/storage-daemon.ts'
import { type Commands, listEntries } from '../commands.ts'

const [KEEPER, INSTANT] = ['keeper', 'instant']
const FOLDER = 'instant'

/** Does all that is possible before the writes are held. Returns the size of the file. */
export async function prepareInstant(
  host: Commands,
  file: BlockFile,
  front: StorageDaemon,
): Promise<number> {
  await dropInstant(host, file, front)
  const { folder, saved } = locate(file)
  const { size } = await stat(file.path)
  await mkdir(folder, { mode: 0o700 })
  await writeFile(saved, '')
  await truncate(saved, size)
  using monitor = await front.connect()
  await provideMiddle(monitor)
  return size
}

export async function fixInstant(monitor: Monitor, file: BlockFile): Promise<void> {
  await monitor.call('blockdev-add', {
    driver: 'copy-before-write',
    'node-name': KEEPER,
    file: 'base',
    target: scratchNode(locate(file).saved),
    'on-cbw-error': 'break-snapshot',
  })
  await putUnder(monitor, MIDDLE, KEEPER)
}

/** Returns the path of a file that shows the instant. */
export async function showInstant(file: BlockFile, front: StorageDaemon): Promise<string> {
  const { view } = locate(file)
  await writeFile(view, '', { mode: 0o600 })
  using monitor = await front.connect()
  const node = { 'node-name': INSTANT }
  await monitor.addSnapshotView(INSTANT, KEEPER)
  const place = { mountpoint: view, 'allow-other': 'off' }
  await monitor.call('block-export-add', { type: 'fuse', id: INSTANT, ...node, ...place })
  return view
}

export async function hasInstant(file: BlockFile): Promise<boolean> {
  return (await listEntries(file.folder)).includes(FOLDER)
}

/** Removes as much of an instant as there is. */
export async function dropInstant(
  host: Commands,
  file: BlockFile,
  front: StorageDaemon,
): Promise<void> {
  if (!(await hasInstant(file))) return
  const { folder, view } = locate(file)
  await unmountIfMounted(host, view)
  if (front.isRunning) {
    using monitor = await front.connect()
    await monitor.dropExport(INSTANT)
    await monitor.dropNode(INSTANT)
    if (await monitor.hasNode(MIDDLE)) await putUnder(monitor, MIDDLE, 'base')
    await monitor.dropNode(KEEPER)
  }
  await rm(folder, { recursive: true, force: true })
}

function locate(file: BlockFile): Record<'folder' | 'saved' | 'view', string> {
  const folder = join(file.folder, FOLDER)
  return { folder, saved: join(folder, 'saved'), view: join(file.run, FOLDER) }
}
