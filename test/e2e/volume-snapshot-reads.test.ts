/** Reads a snapshot from a real storage daemon, as checkpoints and backups do. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { killAll, unmountBelow } from '../../deploy/quickstart/processes.ts'
import { prepareExport } from '../../engine/volumes/blocks/loop-mount.ts'
import { scratchNode } from '../../engine/volumes/blocks/monitor.ts'
import { StorageDaemon } from '../../engine/volumes/blocks/storage-daemon.ts'
import { runProgram, sh } from './volume-nodes.ts'

test('a snapshot shows the former data, also in a read that ends behind the overwritten blocks', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-snapshot-'))
  onTestFinished(() => {
    killAll([folder])
    unmountBelow([folder])
    rmSync(folder, { recursive: true, force: true })
  })
  sh(folder, 'head -c 1M /dev/urandom >former; cp former image; truncate -s 1M saved')
  const daemon = new StorageDaemon(join(folder, 'daemon'))
  const [file, target] = ['image', 'saved'].map((name) => scratchNode(join(folder, name)))
  await daemon.start({ run: runProgram }, [
    ['blockdev', { driver: 'copy-before-write', 'node-name': 'live', file, target }],
    ['export', await prepareExport({ fuse: join(folder, 'live'), root: '' }, 'live')],
  ])
  using monitor = await daemon.connect()
  await monitor.addSnapshotView('view', 'live')
  const view = await prepareExport({ fuse: join(folder, 'view'), root: '' }, 'view')
  await monitor.call('block-export-add', { ...view, writable: false })

  sh(folder, 'dd if=/dev/zero of=live bs=64K count=3 conv=notrunc,fsync')

  for (const size of ['1M', '20K'])
    expect(sh(folder, `dd if=view bs=${size} iflag=direct status=none | cmp - former || :`)).toBe(
      '',
    )
})
