/**
 * Mutants (deliberately planted bugs) in the write-ahead log. They break durability, confuse torn
 * writes with corruption, or reuse encryption nonces.
 */
import type { Mutant } from './mutant.ts'

export const logMutants: readonly Mutant[] = [
  {
    name: 'acknowledge-before-fsync',
    file: 'manager/consensus/persist.ts',
    search: '      if (batch.mustSync) wal.sync()\n',
    replacement: '',
    caughtBy: 'S7, S5',
    why: 'acknowledged entries are only in the page caches',
  },
  {
    name: 'failed-sync-ignored',
    file: 'manager/wal/wal.ts',
    search: '      this.#disk.sync(this.#writer.path)\n      this.#mark',
    replacement:
      "      try {\n        this.#disk.sync(this.#writer.path)\n      } catch (error) {\n        if (!isDiskError(error, 'eio')) throw error\n      }\n      this.#mark",
    caughtBy: 'S7, S5',
    why: 'a failed fsync loses the page cache, and lost entries are acknowledged',
  },
  {
    name: 'segment-name-not-synced',
    file: 'manager/wal/wal.ts',
    search: '    this.#disk.rename(spare, path)\n    this.#disk.syncDirectory(this.#directory)\n',
    replacement: '    this.#disk.rename(spare, path)\n',
    caughtBy: 'S7, S5',
    why: 'a power cut removes the name of a segment, and with it acknowledged entries',
  },
  {
    name: 'torn-rule-cuts-whole-record',
    file: 'manager/wal/segment.ts',
    search: 'return hasZeroSector(bytes, start, end) && isZero(bytes, end, bytes.length)',
    replacement: 'return isZero(bytes, end, bytes.length)',
    caughtBy: 'S7, S5',
    why: 'a flipped bit in the last record looks like a torn write, and acknowledged entries are removed',
  },
  {
    name: 'nonce-reused-after-cut-tail',
    file: 'manager/wal/seal.ts',
    search: '  header.set(random.bytes(SALT_BYTES), SALT_AT)\n',
    replacement:
      "  header.set(type === 'segment' ? new Uint8Array(SALT_BYTES) : random.bytes(SALT_BYTES), SALT_AT)\n",
    caughtBy: 'D (key and nonce)',
    why: 'a record that replaces a removed one uses the same key and nonce, which reveals both',
  },
  {
    name: 'effects-joined-wrongly',
    file: 'manager/consensus/persist.ts',
    search: 'return [...earlier.filter((entry) => entry.index < first.index), ...later]',
    replacement: 'return [...earlier, ...later]',
    caughtBy: 'assertion "entries have no gap"',
    why: 'entries that a new leader replaced are written together with the new ones',
  },
]
