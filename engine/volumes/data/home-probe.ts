/** Finds out whether the home itself is why the requests of a mirrored volume wait. */
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { BlockMount } from '../blocks/block-mount.ts'
import { readProgress, toDeviceFolder } from '../blocks/device-stat.ts'
import type { Monitor } from '../blocks/monitor.ts'
import type { Commands } from '../commands.ts'

export class HomeProbe {
  readonly #host: Commands
  readonly #path: string
  /** All volumes share a write, because one that hangs occupies the keeper. */
  #writing: Promise<boolean> | undefined

  /** `directory` lies on the disk of the block files. */
  constructor(host: Commands, directory: string) {
    this.#host = host
    this.#path = join(directory, 'probe')
  }

  /**
   * Returns whether the disk and both storage daemons answer in time. The front cannot be asked,
   * because it serves nothing else while a request waits.
   */
  async isWell(
    mount: BlockMount,
    back: Promise<Monitor | undefined>,
    ms: number,
  ): Promise<boolean> {
    const asking = back.then((monitor) => monitor?.call('query-version')).catch(() => undefined)
    const disk = toDeviceFolder(statSync(dirname(this.#path)).dev)
    const before = readProgress(disk)
    const [isWritten, hasAnswered] = await Promise.all([
      raceTimeout(this.#write(), ms),
      raceTimeout(
        asking.then(() => true),
        ms,
      ),
    ])
    // A disk that ends other requests is only busy, and that must not restart a database.
    const isMoving = before !== undefined && (before === '' || readProgress(disk) !== before)
    return (isWritten ?? isMoving) && hasAnswered === true && !mount.front.isStopped
  }

  /** A full disk is no fault, because a block file has its room already. */
  #write(): Promise<boolean> {
    const argv = ['dd', 'if=/dev/zero', `of=${this.#path}`, 'count=1', 'conv=notrunc,fsync']
    this.#writing ??= this.#host
      .run(argv)
      .then(
        ({ stderr }) => !stderr.includes('Input/output error'),
        () => true,
      )
      .finally(() => {
        this.#writing = undefined
      })
    return this.#writing
  }
}
