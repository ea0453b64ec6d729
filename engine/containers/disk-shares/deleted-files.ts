/** Finds the files that processes have deleted but still hold open or mapped. No folder shows their room. */
import type { Stats } from 'node:fs'
import { readdir, readlink, stat, statfs } from 'node:fs/promises'

/** Returns such files if they are on the disk of `folder`. Processes and files may vanish meanwhile. */
export async function listDeletedFiles(
  pids: readonly number[],
  folder: string,
): Promise<readonly Stats[]> {
  const disk = await statfs(folder)
  const files = new Map<number, Stats>()
  const add = async (link: string): Promise<void> => {
    if (!(await readlink(link)).endsWith(' (deleted)')) return
    const [file, { blocks }] = await Promise.all([stat(link), statfs(link)])
    // An overlay has a device number of its own, so the sizes of the disks are compared.
    if (file.nlink === 0 && blocks === disk.blocks) files.set(file.ino, file)
  }
  for (const links of pids.flatMap((pid) => [`/proc/${pid}/fd`, `/proc/${pid}/map_files`]))
    for (const name of await readdir(links).catch(() => []))
      await add(`${links}/${name}`).catch(() => undefined)
  return [...files.values()]
}
