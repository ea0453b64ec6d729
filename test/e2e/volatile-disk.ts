/**
 * A disk that loses its unflushed writes in a power cut. It is a loop file whose write cache is the
 * page cache of a second file system, and that one is shut down without a flush.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { waitFor } from './waits.ts'

/** EXT4_IOC_SHUTDOWN, with the flag that flushes nothing. */
const SHUT_DOWN = `perl -e 'open F, "outer" and ioctl F, 0x8004587d, $flag = pack "L", 2 or die $!'`

export class VolatileDisk {
  readonly #folder: string
  readonly #point: string

  /** The disk's files are in the new `folder`, and it is mounted at `point`. */
  constructor(folder: string, point: string, gigabytes: number) {
    this.#folder = folder
    this.#point = point
    for (const path of [join(folder, 'outer'), point]) mkdirSync(path, { recursive: true })
    this.#sh(`truncate -s ${gigabytes + 1}g image; mkfs.ext4 -q image; mount -o loop,nobarrier image outer
      fallocate -l ${gigabytes}g outer/disk; mkfs.ext4 -q -m 0 -E nodiscard outer/disk; mount -o loop outer/disk "$0"`)
  }

  cutPower(): void {
    this.#sh(SHUT_DOWN)
  }

  /** The last users of the old mount may still be ending. */
  async restorePower(): Promise<void> {
    // Other mount namespaces may have copies of both mounts, which end with the mount points.
    this.#sh('mountpoint -q "$0" || rm -r "$0"; mkdir "$0"')
    await waitFor(
      'a disk without users',
      60_000,
      async () => spawnSync('umount', [join(this.#folder, 'outer')]).status === 0 || undefined,
    )
    this.#sh(
      'rmdir outer; mkdir outer; mount -o loop,nobarrier image outer; mount -o loop outer/disk "$0"',
    )
  }

  #sh(script: string): void {
    execFileSync('sh', ['-ec', script, this.#point], { cwd: this.#folder })
  }
}
