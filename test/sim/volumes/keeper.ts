/**
 * Simulates the keeper's fence: if the daemon is dead or hangs, the keeper kills a task whose
 * lease has run out. Here it kills only tasks that mount a volume, so
 * that all other tasks show whether the agent fences by itself.
 */
import type { SimNode } from '../sim-node.ts'

export function enforceFences({ volumes, runtime, leases, bootMs }: SimNode): void {
  for (const { task } of volumes.listMounted())
    if (leases.some((lease) => lease.task.id === task.id && lease.killBootMs <= bootMs))
      runtime.kill(task.id)
}
