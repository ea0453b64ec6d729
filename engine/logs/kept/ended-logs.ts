/**
 * Bounds the logs of the tasks that have ended but are still in the task history. They lose their
 * oldest files, in the order of `eviction.ts`. The last lines always stay, because they say why a
 * task has ended.
 */
import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { isTerminal } from '../../../proto/task-state.ts'
import { parseLogFileName } from '../log-file.ts'
import { chooseEvicted } from './eviction.ts'
import { toOwner } from './log-owner.ts'

/** The newest file can be almost empty, so files stay until they hold this much. */
const LAST_BYTES = 64 * 1_024

type File = { readonly path: string; readonly bytes: number }

export async function trimEndedLogs(
  logDirectory: string,
  tasks: readonly Task[],
  bytesMax: number,
): Promise<void> {
  const logs = []
  let surplus = -bytesMax
  for (const task of tasks) {
    if (!isTerminal(task.status?.state ?? 'new')) continue
    const files = await listFiles(join(logDirectory, task.id))
    surplus += sumBytes(files)
    const spare = files.filter((_, at) => sumBytes(files.slice(at + 1)) >= LAST_BYTES)
    logs.push({ ...toOwner(task, { beganMs: 0, keptMs: task.meta?.createdMs ?? 0 }), spare })
  }
  while (surplus > 0) {
    const candidates = logs.filter(({ spare }) => spare.length > 0)
    const file = chooseEvicted(candidates, ({ spare }) => sumBytes(spare))?.spare.shift()
    if (file === undefined) return
    await rm(file.path, { force: true })
    surplus -= file.bytes
  }
}

/** The oldest file is first. */
async function listFiles(folder: string): Promise<readonly File[]> {
  const files: File[] = []
  for (const name of ((await readdir(folder).catch(ignoreMissing)) ?? []).sort()) {
    if (parseLogFileName(name) === undefined) continue
    const path = join(folder, name)
    files.push({ path, bytes: (await stat(path).catch(ignoreMissing))?.size ?? 0 })
  }
  return files
}

function sumBytes(files: readonly File[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0)
}
