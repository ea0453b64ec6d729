/**
 * Checks the restart delay of failed tasks (docs/task-model.md). The replacement task stores its
 * earliest start time and must not run before then. That time refers to a clock that is replicated
 * in the Raft log, so leader changes do not affect it.
 */
import type { Step, StepChecker } from './step.ts'

export class DelayChecker implements StepChecker {
  *check({ after: view, tasks }: Step): Iterable<string> {
    for (const { id, before, after } of tasks) {
      const isLetRun = after?.desiredState === 'running' && before?.desiredState !== 'running'
      if (isLetRun && view.timeMs < after.startAfterMs)
        yield `T: task ${id} was told to run ${after.startAfterMs - view.timeMs} ms before its delay was over`
    }
  }
}
