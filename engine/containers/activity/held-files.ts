/** Finds the files that processes have open for writing, have locked, or have mapped for writing. */
import { constants } from 'node:fs'
import { readdir, readFile, readlink } from 'node:fs/promises'
import { systemCodeOf } from '../../../lib/system-error.ts'

const DESCRIPTORS_MAX = 100_000
const SHARED_WRITABLE = /^\S+ .w.s (?:\S+ +){3}(\/.*)$/gm

/**
 * Returns how each such file in these folders is held, by its path. The kernel gives the paths as
 * the processes see them. Throws if it cannot examine all processes.
 */
export async function listHeldFiles(
  pids: readonly number[],
  folders: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const held = new Map<string, string>()
  const isInside = (path: string): boolean =>
    folders.some((folder) => path === folder || path.startsWith(`${folder}/`))
  let count = 0
  for (const pid of pids) {
    const descriptors = await readdir(`/proc/${pid}/fd`).catch(whenGone([]))
    count += descriptors.length
    if (count > DESCRIPTORS_MAX) throw new Error(`more than ${DESCRIPTORS_MAX} are open`)
    for (const fd of descriptors) {
      const path = await readlink(`/proc/${pid}/fd/${fd}`).catch(whenGone(''))
      if (!isInside(path)) continue
      const info = await readFile(`/proc/${pid}/fdinfo/${fd}`, 'utf8').catch(whenGone(''))
      const flags = Number.parseInt(/^flags:\s+(\d+)/m.exec(info)?.[1] ?? '0', 8)
      // No other task can open a file that was deleted, such as the buffer of a request.
      if (path.endsWith(' (deleted)')) continue
      if (/^lock:/m.test(info)) held.set(path, 'locked')
      else if (flags & (constants.O_WRONLY | constants.O_RDWR)) held.set(path, 'open for writing')
    }
    const maps = await readFile(`/proc/${pid}/maps`, 'utf8').catch(whenGone(''))
    for (const [, path = ''] of maps.matchAll(SHARED_WRITABLE))
      if (isInside(path) && !path.endsWith(' (deleted)')) held.set(path, 'mapped for writing')
  }
  return held
}

/** A process may exit, or close a file, at any time. */
function whenGone<T>(value: T): (error: unknown) => T {
  return (error) => {
    if (['ENOENT', 'ESRCH'].includes(systemCodeOf(error))) return value
    throw error
  }
}
