/** Recognises the hard links among the files of an archive, so that their data is written once. */
import type { BigIntStats } from 'node:fs'

/** Limits the memory for one archive. Further files are written as full copies. */
const CHARACTERS_MAX: number = 32 * 1024 ** 2

export class HardLinks {
  readonly #names = new Map<string, string>()
  #characters = 0

  /** Notes a file of the archive. Returns its earlier name, or undefined if the file is new. */
  add(name: string, stat: BigIntStats): string | undefined {
    if (!stat.isFile() || stat.nlink < 2n) return undefined
    // A new file can get the inode of a deleted one meanwhile. The time tells them apart.
    const key = `${stat.dev} ${stat.ino} ${stat.ctimeNs}`
    const earlier = this.#names.get(key)
    if (earlier === undefined && this.#characters < CHARACTERS_MAX) {
      this.#names.set(key, name)
      this.#characters += key.length + name.length
    }
    return earlier
  }
}
