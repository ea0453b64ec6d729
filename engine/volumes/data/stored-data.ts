/** Measures the room that volumes with a home take on the node's disk, for `system df`. */
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { StoredData } from '../../runtime/volume-sharing.ts'
import { listEntries, measureDiskUse, toTakenBytes } from '../commands.ts'
import type { CopiesOptions } from './copies.ts'
import type { FoundCopy, Inventory } from './inventory.ts'

type Options = CopiesOptions & { readonly inventory: Inventory }

/** A file that several copies share counts for the first of them. */
const ORDER = ['live', 'standby', 'kept'] as const

/** Leaves out the live copies in plain folders, which are measured like any other volume. */
export async function listStoredData(options: Options): Promise<readonly StoredData[]> {
  const { host, directory, blocks, pools, inventory } = options
  const found = await inventory.list()
  const seen = new Set<number>()
  const measureOnce = async (folder: string): Promise<number> => {
    let bytes = 0
    for (const entry of await listEntries(folder)) {
      // A look at the mount point could hang.
      const status =
        entry === 'root' ? undefined : await stat(join(folder, entry)).catch(ignoreMissing)
      if (!status?.isFile() || seen.has(status.ino)) continue
      seen.add(status.ino)
      bytes += toTakenBytes(status)
    }
    return bytes
  }
  const measure = async (each: FoundCopy): Promise<number | undefined> => {
    const subvolume = each.kind === 'snapshot' ? each.snapshot : each.subvolume
    const file = each.kind === 'folder' ? await blocks.find(each.folder) : undefined
    const own = file ?? (subvolume?.pool.image === undefined ? undefined : subvolume.pool)
    if (own !== undefined) return measureOnce(own.folder)
    if (each.copy.kind === 'live') return undefined
    return measureDiskUse(
      host,
      each.kind === 'folder' ? `${each.folder}/_data` : each.snapshot.path,
    )
  }

  const stored: StoredData[] = []
  for (const each of ORDER.flatMap((kind) => found.filter(({ copy }) => copy.kind === kind))) {
    const { name, key, kind } = each.copy
    const bytes = await measure(each)
    if (bytes !== undefined)
      stored.push({ name: name || key, part: describe(each), bytes, isOld: kind === 'kept' })
  }
  // These files belong to no finished copy.
  for (const forms of [blocks, pools])
    for (const name of await forms.listNames())
      for (const { folder } of await forms.list(name)) {
        const bytes = await measureOnce(folder)
        if (bytes > 0) stored.push({ name, part: 'unfinished copy', bytes, isOld: false })
      }
  for (const id of await listEntries(join(directory, 'checkpoints'))) {
    const name = found.find(({ copy }) => copy.volumeId === id)?.copy.name ?? id
    const bytes = await measureOnce(join(directory, 'checkpoints', id))
    if (bytes > 0) stored.push({ name, part: 'checkpoints', bytes, isOld: false })
  }
  return stored
}

function describe({ kind, copy }: FoundCopy): string {
  if (copy.kind === 'standby') return kind === 'snapshot' ? 'standby' : 'mirror'
  if (copy.kind === 'live') return ''
  return copy.volumeId === '' ? 'old copy' : `old copy ${copy.epoch}`
}
