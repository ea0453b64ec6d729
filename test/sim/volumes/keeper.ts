/**
 * Simulates the keeper's fence: if the daemon is dead or hangs, the keeper kills a task whose
 * `stop-after` time and grace period have passed. Here it kills only tasks that mount a volume, so
 * that all other tasks show whether the agent fences by itself.
 */
import { isFenced } from '../checkers/task-facts.ts'
import type { SimNode } from '../sim-node.ts'

const GRACE_MS = 10_000

/** `silenceMs` is the time since the daemon's last contact with the managers. */
export function enforceFences({ volumes, runtime }: SimNode, silenceMs: number): void {
  for (const { task } of volumes.listMounted()) {
    const { disconnect, container } = task.spec ?? {}
    const limitMs = (disconnect?.stopAfterMs ?? 0) + (container?.stopGraceMs ?? GRACE_MS)
    if (isFenced(task) && silenceMs >= limitMs) runtime.kill(task.id)
  }
}
