/**
 * The interface to log drivers, which send a container's output to a server or compress its log
 * files. The container runtime notifies them when each container starts and exits. The drivers read
 * the log files in their own thread, so containers never wait for a log server.
 */
import type { Task } from '../../proto/gen/objects.ts'
import type { LogOrigin } from '../../rules/log-attributes.ts'

export interface LogShipping {
  /**
   * Starts the task's log driver. After a daemon restart, the driver resumes at the first unsent
   * line.
   */
  begin(task: Task, origin: LogOrigin): void
  /** Reports that the container has ended and that all of its output is in the log files. */
  end(taskId: string): void
  /** Warnings for the operator about unreachable log servers and dropped log lines. */
  readonly warnings: readonly string[]
}
