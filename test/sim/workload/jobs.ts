/**
 * Generates jobs, and the changes that users make to them. Each change reruns the job. A job is a
 * service whose tasks run to completion, either a set number of times or once per node. The
 * generated jobs have few tasks, so that they can finish, fail and restart within one simulated
 * run.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import {
  emptyRestartPolicy,
  emptyTaskSpec,
  type RestartPolicy,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import { drawBy } from './draw.ts'

const COMPLETIONS_MAX = 5

export function asJob(spec: ServiceSpec, random: SeededRandom): ServiceSpec {
  const mode: ServiceSpec['mode'] =
    random.integer(3) === 0 ? { kind: 'globalJob', globalJob: {} } : drawReplicatedJob(random)
  const { placement, ...task } = spec.task ?? emptyTaskSpec
  return {
    ...spec,
    mode,
    task: {
      ...task,
      // Drop the per-node replica limit, which does not apply to global jobs.
      placement: placement && {
        ...placement,
        maxReplicas: mode?.kind === 'globalJob' ? 0 : placement.maxReplicas,
      },
      restart: drawRestart(random),
    },
    update: undefined,
    rollback: undefined,
    disruptionBudget: undefined,
  }
}

export function isJobSpec({ mode }: ServiceSpec): boolean {
  return mode?.kind === 'replicatedJob' || mode?.kind === 'globalJob'
}

/** Chooses a replicated job's settings: its total completions and its maximum concurrency. */
export function drawReplicatedJob(random: SeededRandom): ServiceSpec['mode'] {
  const draw = drawBy(random)
  return {
    kind: 'replicatedJob',
    replicatedJob: {
      maxConcurrent: draw(1, 1, 2, 3),
      totalCompletions: draw(0, 1, 2, 3, 3, 4, COMPLETIONS_MAX),
    },
  }
}

/**
 * Chooses a job's restart policy. Most policies restart a failed task, with or without an attempt
 * limit.
 */
function drawRestart(random: SeededRandom): RestartPolicy | undefined {
  const draw = drawBy(random)
  return draw<RestartPolicy | undefined>(
    undefined,
    { ...emptyRestartPolicy, delayMs: 500 },
    { ...emptyRestartPolicy, delayMs: 500, maxAttempts: 2, condition: 'on-failure' },
    { ...emptyRestartPolicy, delayMs: 1_000, maxAttempts: 1 },
    { ...emptyRestartPolicy, delayMs: 1_000, maxAttempts: 3, windowMs: 20_000 },
    { ...emptyRestartPolicy, delayMs: 200, maxDelayMs: 2_000 },
    { ...emptyRestartPolicy, condition: 'none' },
  )
}
