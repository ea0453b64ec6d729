/**
 * Shows the files of a block file as they were at one moment, for a backup or a look. The storage
 * daemon saves each block before it is overwritten. If that fails, only the snapshot ends.
 */
import { mkdir, stat, truncate, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { listAt, textAt } from '../../../lib/json/json.ts'
import type { Commands } from '../commands.ts'
import { eraseFolder, listEntries } from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import { DATA } from './block-file.ts'
import type { LoopMount } from './loop-mount.ts'
import { mountLoop, prepareExport, unmountLoop } from './loop-mount.ts'
import { type Monitor, scratchNode } from './monitor.ts'
import { type StorageDaemon, TOP } from './storage-daemon.ts'

/** The snapshot's nodes, the upper ones first. The view takes the writes that replay the journal. */
const NODES = ['view', 'moment', 'saver']
const RELEASE_MS = 5_000

/** Returns the path of the files. A block file has one snapshot at a time. */
export async function takeBlockSnapshot(
  host: Commands,
  file: BlockFile,
  daemon: StorageDaemon,
): Promise<string> {
  await dropBlockSnapshot(host, file, daemon)
  const { loop, folder } = locate(file)
  const { size } = await stat(file.path)
  const saved = join(folder, 'saved')
  await mkdir(folder, { mode: 0o700 })
  await writeFile(saved, '')
  await truncate(saved, size)
  using monitor = await daemon.connect()
  await monitor.call('blockdev-add', {
    driver: 'copy-before-write',
    'node-name': 'saver',
    file: 'base',
    target: scratchNode(saved),
    'on-cbw-error': 'break-snapshot',
  })
  await putUnderTop(monitor, 'saver')
  await monitor.call('blockdev-add', {
    driver: 'snapshot-access',
    'node-name': 'moment',
    file: 'saver',
    'read-only': true,
  })
  await monitor.addOverlay('view', {
    file: scratchNode(join(folder, 'view')),
    backing: 'moment',
    size,
  })
  await monitor.call('block-export-add', await prepareExport(loop, 'view'))
  await mountLoop(host, loop)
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
    const has = async (query: string, key: string, name: string): Promise<boolean> =>
      listAt(await monitor.call(query)).some((each) => textAt(each, key) === name)
    // The export may be gone already, and it ends only after its last request.
    await monitor.call('block-export-del', { id: 'fuse-view', mode: 'hard' }).catch(() => undefined)
    const signal = AbortSignal.timeout(RELEASE_MS)
    while (await has('query-block-exports', 'id', 'fuse-view'))
      await delay(10, undefined, { signal })
    for (const node of NODES) {
      if (node === 'saver') await putUnderTop(monitor, 'base')
      if (await has('query-named-block-nodes', 'node-name', node))
        await monitor.call('blockdev-del', { 'node-name': node })
    }
  }
  await eraseFolder(host, folder)
}

function putUnderTop(monitor: Monitor, file: string): Promise<unknown> {
  return monitor.call('blockdev-reopen', { options: [{ driver: 'raw', 'node-name': TOP, file }] })
}

function locate(file: BlockFile): { readonly loop: LoopMount; readonly folder: string } {
  const folder = join(file.folder, 'snapshot')
  return { folder, loop: { fuse: join(file.run, 'view'), root: join(folder, 'root') } }
}
