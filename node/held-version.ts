/** Decides which cluster version this node reports, which an upgrade may hold down for a while. */
import { watch } from 'node:fs'
import { readText } from '../lib/io/read-text.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { HELD_VERSION_FILE } from '../rules/held-version.ts'

export function readReportedVersion(): number {
  const held = Number(readText(HELD_VERSION_FILE))
  return Number.isInteger(held) && held > 0 ? Math.min(held, CLUSTER_VERSION) : CLUSTER_VERSION
}

/** Calls `onChange` when the upgrade that has started this daemon releases the version. */
export function watchHeldVersion(onChange: () => void): void {
  try {
    watch(HELD_VERSION_FILE, onChange).on('error', () => undefined)
  } catch {
    // Usually no upgrade is under way. Otherwise the next regular description has the version.
  }
}
