/** Tests on real file systems that freeing unwritten room changes no byte of a file. */
import { execFile, execFileSync } from 'node:child_process'
import { closeSync, mkdtempSync, openSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { releaseUnwritten } from '../../engine/containers/disk-shares/unwritten.ts'
import type { Commands } from '../../engine/volumes/commands.ts'

const host: Commands = {
  run: async ([program = '', ...args]) => ({
    exitCode: 0,
    ...(await promisify(execFile)(program, args)),
  }),
}
/** The writes are not synced, so they are only in the page cache. */
const WRITE = `for name in holes open; do
    fallocate -l 20M $name
    for at in 0 1000 2559 5119; do yes $at | head -c 4096 | dd of=$name bs=4096 seek=$at conv=notrunc; done
  done
  echo short >beyond; fallocate --keep-size -l 20M beyond
  fallocate -l 20M empty
  yes | head -c 1M >full`

test.each(['ext4', 'btrfs'])(
  'on %s, only unwritten room of closed files is freed',
  async (type) => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-unwritten-'))
    const sh = (script: string): string =>
      execFileSync('sh', ['-ec', script], { cwd: folder, encoding: 'utf8', stdio: 'pipe' })
    sh(`truncate -s 400M image; mkfs.${type} -q image; mkdir disk; mount -o loop image disk`)
    onTestFinished(() => {
      sh('umount -l disk')
      rmSync(folder, { recursive: true })
    })
    const read = (name: string) => statSync(join(folder, 'disk', name))
    const listLarge = (): string[] =>
      ['beyond', 'empty', 'full', 'holes', 'open'].filter((name) => read(name).blocks > 10_000)
    sh(`${WRITE}; cd disk; ${WRITE}`)
    const { mtimeMs } = read('full')
    const open = openSync(join(folder, 'disk/open'), 'r')

    expect(listLarge()).toEqual(['beyond', 'empty', 'holes', 'open'])

    await releaseUnwritten(host, join(folder, 'disk'))

    closeSync(open)
    sh(
      'umount disk; mount -o loop image disk; cd disk; for name in [behof]*; do cmp $name ../$name; done',
    )
    expect(listLarge()).toEqual(['open'])
    expect(read('full').mtimeMs).toBe(mtimeMs)
  },
)
