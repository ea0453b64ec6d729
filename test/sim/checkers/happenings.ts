/**
 * Counts interesting situations that arise when client requests and faults coincide, such as
 * overlapping updates, a drain during an update, or a full cluster. These are not errors: the
 * counts show whether a range of seeds covered them. Like a checker, this class sees every
 * committed change, but it never reports a problem.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { TaskState } from '../../../proto/gen/types.ts'
import { isTerminal } from '../../../proto/task-state.ts'
import { labelOf } from '../workload/specs.ts'
import type { World } from '../world.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'

export class Happenings implements StepChecker {
  #world: World
  /** The names of removed services, kept to count how often a new service reuses one. */
  #removed = new Set<string>()

  constructor(world: World) {
    this.#world = world
  }

  check(step: Step): Iterable<string> {
    for (const id of step.services) this.#checkService(step, id)
    for (const id of step.nodes) this.#checkNode(step, id)
    for (const task of step.tasks) this.#checkTask(step.after, task)
    const [was, is] = [step.before, step.after].map(({ clusters }) => [...clusters.list()][0])
    if (was && was.clusterVersion !== is?.clusterVersion) this.#world.reached('clusters upgraded')
    return []
  }

  /**
   * Called when a new leader is elected. If a service update is in progress, counts this case in
   * the simulator's coverage statistics.
   */
  elected(view: View): void {
    for (const service of view.services.list())
      if (isUpdating(service)) {
        this.#world.reached('O7')
        return
      }
  }

  #checkService({ before, after }: Step, id: string): void {
    const [was, is] = [before.services.get(id), after.services.get(id)]
    if (is && describe(is) !== (was && describe(was))) this.#world.trace(describe(is))
    const isNew = was?.updateStatus?.state !== 'rollback-paused'
    if (isNew && is?.updateStatus?.state === 'rollback-paused')
      this.#world.reached('rollbacks paused')
    const result = is?.scheduleStatus?.runs[0]?.result
    if (result === 'succeeded' || result === 'skipped') this.#world.reached(`runs ${result}`)
    if (was === undefined) {
      if (this.#removed.has(nameOf(is))) this.#world.reached('O9')
    } else if (is === undefined) {
      this.#removed.add(nameOf(was))
      const tasks = [...before.tasks.by('service', id)]
      if (tasks.some(({ status }) => isBeingMade(status?.state))) this.#world.reached('O4')
    } else if (was.specVersion !== is.specVersion) {
      if (is.updateStatus?.message.includes('rolled back due to') === true)
        this.#world.reached('updates rolled back')
      if (is.updateStatus?.message.includes('rolled back because') && !was.canary) {
        const { restored } = this.#world.history
        restored.set(labelOf(was), new Set(restored.get(labelOf(was))).add(labelOf(is)))
        this.#world.reached('verdicts rolled back')
      }
      if (was.jobStatus?.iteration !== is.jobStatus?.iteration)
        this.#world.reached('jobs started again')
      if (is.previousSpec !== undefined && labelOf(is) === labelOf({ spec: is.previousSpec })) {
        this.#world.history.movedOn.add(labelOf(is))
        this.#world.reached('secrets and configs replaced')
      }
      if (was.updateStatus?.state === 'rollback-started') this.#world.reached('O2')
      if (!isUpdating(was)) return
      this.#world.reached(replicasOf(was) === replicasOf(is) ? 'O1' : 'O3')
    }
  }

  #checkNode({ before, after }: Step, id: string): void {
    const isDrained =
      before.nodes.get(id)?.spec?.availability !== 'drain' &&
      after.nodes.get(id)?.spec?.availability === 'drain'
    if (!isDrained) return
    for (const task of after.tasks.by('node', id)) {
      const isLive = !isTerminal(task.status?.state ?? 'new')
      if (isLive && isUpdating(after.services.get(task.serviceId))) {
        this.#world.reached('O5')
        return
      }
    }
  }

  #checkTask(view: View, { before, after }: TaskStep): void {
    if (after === undefined) return
    const isFull = after.status?.error.includes('insufficient resources') === true
    if (isFull && before?.status?.error !== after.status?.error) this.#world.reached('O6')
    const hasFailed = after.status?.state === 'failed' && before?.status?.state !== 'failed'
    const isLooping = this.#world.crashLoops.has(after.serviceId)
    if (hasFailed && isLooping && isUpdating(view.services.get(after.serviceId)))
      this.#world.reached('O8')
    if (before?.status?.state === 'pending' && after.status?.state === 'assigned')
      this.#notePlaced(after)
    if (after.jobIteration > 0) this.#checkJobTask(view, { id: after.id, before, after })
  }

  #notePlaced({ assignedGeneric, spec }: Task): void {
    if (assignedGeneric.some(({ name }) => name !== ''))
      this.#world.reached('named resources given')
    if ((spec?.placement?.affinities.length ?? 0) > 0) this.#world.reached('affinities used')
  }

  #checkJobTask(view: View, { before, after }: TaskStep): void {
    if (after === undefined) return
    const isDone = after.status?.state === 'complete' && before?.status?.state !== 'complete'
    if (isDone) this.#world.reached('job slots done')
    if (before !== undefined) return
    if (after.replaces !== '') this.#world.reached('job tasks retried')
    const node = after.slot === 0 ? view.nodes.get(after.nodeId) : undefined
    const service = view.services.get(after.serviceId)
    const isLater = (node?.meta?.createdMs ?? 0) > (service?.meta?.createdMs ?? Infinity)
    if (isLater) this.#world.reached('global jobs on later nodes')
  }
}

function describe(service: Service): string {
  const { id, specVersion, updateStatus, verification } = service
  const { change, state, reason, obstacle } = verification ?? {}
  const parts = [updateStatus?.message, change, state, reason, obstacle].filter(Boolean)
  return `service ${nameOf(service)} ${id} ${labelOf(service)} has version ${specVersion}: ${parts.join(', ')}`
}

function isUpdating(service: Service | undefined): boolean {
  return service?.updateStatus?.state === 'updating'
}

function isBeingMade(state: TaskState | undefined): boolean {
  return state !== undefined && !isTerminal(state) && state !== 'running'
}

function replicasOf({ spec }: Service): number {
  return spec?.mode?.kind === 'replicated' ? spec.mode.replicated.replicas : 0
}

function nameOf(service: Service | undefined): string {
  return service?.spec?.annotations?.name ?? ''
}
