/**
 * Checks deployments of the simulator's sample stack (`workload/stacks.ts`), which has a database,
 * a migration job and a web service. See docs/stacks.md.
 * - Y1: a deployment changes all services and stores its revision atomically.
 * - Y2: a migration starts only after its deployment's database has become healthy.
 * - Y3: the web service starts with a new image only after that image's migration.
 * - Y4: a completed migration never starts again.
 *
 * Y2 to Y4 do not apply to rollbacks, where services do not wait for each other. `rest.ts` checks
 * that each deployment finishes.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Stack, Task } from '../../../proto/gen/objects.ts'
import { DEPLOYMENT_LABEL, findPart, imageOf, STACK } from '../workload/stacks.ts'
import type { Step, StepChecker } from './step.ts'
import { stateOf } from './task-facts.ts'

export class StackChecker implements StepChecker {
  /** The container images with which the stack's database has run. */
  readonly #healthy = new Set<string>()
  /**
   * The deployments whose database has become healthy, so that their migration job is allowed to
   * start. Each deployment is identified by the container image of its migration job.
   */
  readonly #prepared = new Set<string>()
  /** The container images of the database migration jobs that have completed. */
  readonly #migrated = new Set<string>()
  /**
   * The images of the completed migration jobs, which must never run again. A completion does not
   * count if a redeployment has already restarted the job.
   */
  readonly #confirmed = new Set<string>()
  /**
   * The images that a rollback has restored. Tasks with these images can start in any order,
   * because a rollback ignores the dependencies between services.
   */
  readonly #restored = new Set<string>()
  /**
   * The deployments seen so far in the stack's revisions. If a new revision repeats one of them,
   * the checker knows that it is a rollback.
   */
  readonly #deployments = new Set<string>();

  *check({ before, after, tasks, changed }: Step): Iterable<string> {
    if (findPart(after, 'db') === undefined) return
    for (const { table, id } of changed)
      if (table === 'stacks') this.#noteRevision(after.stacks.get(id))
    yield* checkWhole(after)
    const started = tasks
      .flatMap(({ before: was, after: task }) =>
        task?.desiredState === 'running' && was?.desiredState !== 'running' ? [task] : [],
      )
      .filter((task) => !this.#restored.has(imageOfTask(task)))
    for (const task of started)
      if (partOf(task) === 'migrate' && this.#confirmed.has(imageOfTask(task)))
        yield `Y4: task ${task.id} repeats the migration ${imageOfTask(task)}`
    for (const { after: task } of tasks) if (task !== undefined) this.#noteTask(after, task)
    for (const view of [before, after])
      if (this.#healthy.has(imageOf(findPart(view, 'db'))))
        this.#prepared.add(imageOf(findPart(view, 'migrate')))
    for (const task of started) yield* this.#checkStart(task)
  }

  /**
   * Rebuilds the checker's records after `--force-new-cluster`. The surviving manager's log may be
   * shorter or longer than the log that this checker has seen.
   */
  restored(view: View): void {
    this.#migrated.clear()
    this.#confirmed.clear()
    for (const task of view.tasks.list()) this.#noteTask(view, task)
    for (const stack of view.stacks.list()) {
      this.#noteRevision(stack)
      for (const spec of stack.services) this.#restored.add(imageOf({ spec }))
    }
  }

  #noteRevision(stack: Stack | undefined): void {
    const { services = [] } = stack ?? {}
    const [deployment] = services.flatMap(
      ({ annotations }) => annotations?.labels.get(DEPLOYMENT_LABEL) ?? [],
    )
    if (deployment === undefined) return
    if (this.#deployments.has(deployment))
      for (const spec of services) this.#restored.add(imageOf({ spec }))
    this.#deployments.add(deployment)
  }

  #noteTask(view: View, task: Task): void {
    const part = partOf(task)
    if (part === 'db' && task.runningClusterMs > 0) this.#healthy.add(imageOfTask(task))
    if (part !== 'migrate' || stateOf(task) !== 'complete') return
    this.#migrated.add(imageOfTask(task))
    if (task.jobIteration === view.services.get(task.serviceId)?.jobStatus?.iteration)
      this.#confirmed.add(imageOfTask(task))
  }

  *#checkStart(task: Task): Iterable<string> {
    const image = imageOfTask(task)
    if (partOf(task) === 'migrate' && !this.#prepared.has(image))
      yield `Y2: task ${task.id} starts the migration ${image} before its database was healthy`
    if (partOf(task) === 'web' && !this.#migrated.has(image))
      yield `Y3: task ${task.id} starts ${image} before its migration has completed`
  }
}

function* checkWhole(view: View): Iterable<string> {
  const [newest] = [...view.stacks.by('name', STACK)].sort((a, b) => b.revision - a.revision)
  const stored = (newest?.services ?? []).map((spec) => imageOf({ spec }))
  const present = (['db', 'migrate', 'web'] as const).flatMap(
    (part) => imageOf(findPart(view, part)) || [],
  )
  if (String(stored) !== String(present))
    yield `Y1: stack ${STACK} has the images ${present}, but its revision has ${stored}`
}

function partOf({ serviceAnnotations }: Task): string {
  const name = serviceAnnotations?.name ?? ''
  return name.startsWith(`${STACK}_`) ? name.slice(STACK.length + 1) : ''
}

function imageOfTask({ spec }: Task): string {
  return spec?.container?.image ?? ''
}
