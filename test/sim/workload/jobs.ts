/**
 * Generates jobs (services whose tasks run to completion, either a number of times or once per
 * node) and users' changes to them. A change reruns the job. The jobs have few tasks, so that they
 * can finish, fail and restart within one simulated run.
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
      // The maximum number of replicas per node has no meaning for global jobs, so it is removed.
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

/**
 * Chooses the settings of a replicated job: how many of its tasks must complete, and how many of
 * them may run at the same time.
 */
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
 * Chooses the restart policy of a job. Most of the policies start a task again after a failure,
 * with or without a limit on the number of attempts.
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
