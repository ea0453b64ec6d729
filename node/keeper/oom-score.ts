/**
 * Protects the daemon and the keeper from the kernel's OOM killer, so that the kernel kills tasks
 * first. Child processes inherit the protection, so it must be taken from every process of a task.
 * A container gets its own score from its OCI spec.
 */
import { writeFileSync } from 'node:fs'
import { readText } from '../../lib/io/read-text.ts'

/** The systemd units set the same score. */
export const OOM_SCORE_ADJ = -500
const PATH = '/proc/self/oom_score_adj'

/** Lowers the OOM score of this process, unless the operator has set a lower one. */
export function protectFromOomKiller(path: string = PATH): void {
  if (Number(readText(path)) > OOM_SCORE_ADJ) writeScore(path, OOM_SCORE_ADJ)
}

/**
 * Calls `start` while this process has the normal OOM score. The processes that `start` creates
 * have that score from their first moment.
 */
export function withoutOomProtection<T>(start: () => T): T {
  const score = Number(readText(PATH))
  writeScore(PATH, 0)
  try {
    return start()
  } finally {
    writeScore(PATH, score)
  }
}

function writeScore(path: string, score: number): void {
  try {
    writeFileSync(path, String(score))
  } catch {
    // The kernel refuses a lower score to users other than root, and in most containers.
  }
}
