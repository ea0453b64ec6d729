/** Tells `doctor` of the Raft logs that a rebuild of this manager has set aside. Nothing deletes them. */
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { quote } from '../../lib/shell/quote.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import { describeSetAside, IDLE_MS } from '../../rules/data/leftovers.ts'
import { SET_ASIDE_PREFIX } from '../io/log-folder.ts'

export async function listOldRaftLogs(
  stateDirectory: string,
  wallMs: number,
): Promise<readonly string[]> {
  const lines: string[] = []
  for (const name of await readdir(stateDirectory)) {
    if (!name.startsWith(SET_ASIDE_PREFIX)) continue
    const folder = join(stateDirectory, name)
    const ageMs = wallMs - (await stat(folder)).ctimeMs
    if (ageMs < IDLE_MS) continue
    let bytes = 0
    for (const file of await readdir(folder, { recursive: true }))
      bytes += (await stat(join(folder, file)).catch(ignoreMissing))?.size ?? 0
    lines.push(
      `this node keeps an old Raft log (${describeSetAside(bytes, ageMs)}): if the swarm lacks nothing, run "rm -r ${quote(folder)}" on this node`,
    )
  }
  return lines
}
