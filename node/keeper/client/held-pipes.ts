/**
 * Keeps the tasks' output FIFOs open without reading them, at a cost of two file descriptors per
 * task.
 *
 * The keeper, a helper process, normally reads these FIFOs. A FIFO loses its contents when no
 * process has it open. So a task that exited while the keeper was down would lose up to 64 KiB of
 * its final output. That output often explains the exit.
 */
import { closeSync, constants, existsSync, openSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { systemCodeOf } from '../../../lib/system-error.ts'

export class HeldPipes {
  readonly #files = new Map<string, readonly number[]>()

  hold(taskId: string, paths: readonly string[]): void {
    if (this.#files.has(taskId)) return
    this.#files.set(taskId, paths.flatMap(openPipe))
  }

  /**
   * Opens the pipes of all tasks that an earlier daemon started. Each task has a folder with one
   * FIFO for each output stream.
   */
  holdAll(pipeDirectory: string): void {
    if (!existsSync(pipeDirectory)) return
    for (const taskId of readdirSync(pipeDirectory)) {
      const directory = join(pipeDirectory, taskId)
      this.hold(taskId, [join(directory, 'stdout'), join(directory, 'stderr')])
    }
  }

  release(taskId: string): void {
    for (const file of this.#files.get(taskId) ?? []) closeSync(file)
    this.#files.delete(taskId)
  }

  releaseAll(): void {
    for (const taskId of [...this.#files.keys()]) this.release(taskId)
  }
}

/**
 * Opens a FIFO and returns its file descriptor as a one-element list. Returns an empty list if the
 * FIFO is gone. That happens when the daemon's helper process (the keeper) has just closed an
 * exited task's logs.
 */
function openPipe(path: string): readonly number[] {
  try {
    // Opening a FIFO read-write never blocks waiting for another process.
    return [openSync(path, constants.O_RDWR | constants.O_NONBLOCK)]
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return []
    throw error
  }
}
