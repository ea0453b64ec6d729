/** Runs one tick of a manager's job, such as following tags. No error of a job ends the daemon. */
import type { Runner } from '../../manager/store/runner.ts'

export type Job<Effect> = {
  /** Makes the decisions. It may be broken off, so it must start no I/O. */
  readonly tick: () => readonly Effect[]
  readonly perform: (effect: Effect) => Promise<unknown>
  /** Forgets what is under way, as after a change of the leader, because effects were lost. */
  readonly reset?: () => void
}

export function runJob<Effect>(runner: Runner, name: string, job: Job<Effect>): void {
  for (const effect of runner.run(name, job.tick) ?? [])
    job.perform(effect).catch((error: unknown) => runner.fail(name, error))
  if (runner.takeBroken(name)) job.reset?.()
}
