/** Computes the sums and stamps of this computer's files, by which a node merges them into a volume. */
import type { BigIntStats } from 'node:fs'
import { ContentSum, sumLink } from '../../lib/io/content-sum.ts'
import type { TarEntry, TarWriter } from '../../lib/io/tar.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { FOLDER, SUMS_FILE } from '../../rules/data/folder-merge.ts'

/** A download of the volume brings its sums along, and the files of git and the Finder change by themselves. */
export function isMerged(name: string): boolean {
  return name !== SUMS_FILE && !/(?:^|\/)\.(?:git|DS_Store)(?:\/|$)/.test(name)
}

export function stampOf(stats: BigIntStats): string {
  return stats.isDirectory() ? FOLDER : `${stats.size}.${stats.ctimeNs}`
}

/** Returns a writer that stores the sum of each entry under its path. */
export function withSums(writer: TarWriter, sums: Map<string, string>): TarWriter {
  const toPath = (name: string): string => namesOf(name).join('/')
  const add: TarWriter['add'] = async (entry, data = []) => {
    const { name, kind, mode, target } = entry
    const contents = new ContentSum()
    await writer.add(entry, contents.pass(data))
    // The umask of a checkout must not count as a change.
    if (kind === 'file') sums.set(toPath(name), `${contents.end()}:${(mode & 0o104).toString(8)}`)
    else if (kind === 'link') sums.set(toPath(name), await sumLink(target))
    else sums.set(toPath(name), kind === 'same' ? (sums.get(toPath(target)) ?? '') : FOLDER)
  }
  return { add }
}

/** Adds the file that only root may read: the sums of an upload, or the list of a merge. */
export function addOwnFile(writer: TarWriter, text: string): Promise<void> {
  const data = Buffer.from(text)
  const entry: Omit<TarEntry, 'sizeBytes'> = {
    name: SUMS_FILE,
    kind: 'file',
    mode: 0o600,
    uid: 0,
    gid: 0,
    modifiedMs: 0,
    target: '',
  }
  return writer.add({ ...entry, sizeBytes: data.length }, [data])
}
