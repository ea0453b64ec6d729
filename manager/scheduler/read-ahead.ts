/**
 * ReadAhead prefetches tasks into the CPU cache. In a list of a hundred thousand tasks, the first
 * access to each task is a cache miss. A tight loop that reads a few fields of the next tasks lets
 * the CPU overlap many of these misses.
 */
import type { Task } from '../../proto/gen/objects.ts'

/**
 * The number of task objects to prefetch from main memory into the CPU cache at once. The CPU can
 * overlap this many memory reads, and the objects all fit into its cache.
 */
export const AHEAD = 32

export class ReadAhead {
  /**
   * The sum of all values read. It exists only to keep the compiler from optimizing the reads away.
   */
  #sum = 0

  /**
   * Takes up to `count` tasks from the iterator and returns them. Also prefetches them into the CPU
   * cache, so that later accesses are faster.
   */
  take(tasks: Iterator<Task>, count: number): readonly Task[] {
    const taken: Task[] = []
    while (taken.length < count) {
      const next = tasks.next()
      if (next.done === true) break
      taken.push(next.value)
    }
    for (const task of taken) this.touch(task)
    return taken
  }

  /**
   * Prefetches a task into the CPU cache by reading some of its fields, so that later accesses are
   * faster.
   */
  touch(task: Task): void {
    const { id, serviceId, specVersion, status, jobIteration } = task
    const read = id.length + serviceId.length + specVersion + jobIteration
    this.#sum = (this.#sum + read + (status?.message.length ?? 0)) | 0
  }
}
