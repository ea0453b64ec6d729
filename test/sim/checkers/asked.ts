/**
 * Compares the tasks that agents start with the specs that clients wrote (rule G1 in
 * docs/contributing/invariants.md). A container must start with every field of its task's original
 * spec, even after leader changes, snapshots, updates and rollbacks.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import {
  emptyDisconnect,
  emptyTaskSpec,
  type FileReference,
  type ServiceSpec,
  type TaskSpec,
} from '../../../proto/gen/specs.ts'
import { labelOf } from '../workload/specs.ts'
import { withInheritedReach } from './upgrade.ts'

export class AskedChecker {
  /**
   * The task specs that clients have written. The key is the unique label that each write carries.
   */
  #asked = new Map<string, TaskSpec>()

  /**
   * Remembers a service spec that a simulated client is about to send. The tasks that agents start
   * are later compared with this spec.
   */
  asks(spec: ServiceSpec): void {
    this.#asked.set(labelOf({ spec }), withoutVersions(spec.task))
  }

  /**
   * Compares the task that an agent is about to start with the spec that the client wrote. Returns
   * a description of the difference, or undefined if there is none. Only the services of an
   * upgraded swarm may have inherited a reach.
   */
  findOther(nodeId: string, task: Task, mayInherit = false): string | undefined {
    const label = labelOf({ spec: { annotations: task.serviceAnnotations } })
    const asked = this.#asked.get(label)
    if (asked === undefined) return undefined
    const given = withoutVersions(withoutLogin(task.spec))
    const allowed = mayInherit ? [asked, withInheritedReach(asked)] : [asked]
    if (allowed.some((each) => isEqual(given, withKeptFence(each, given)))) return undefined
    const fields = [...listOther(asked, given), ...listOther(asked.container, given.container)]
    return `G1: ${nodeId} starts task ${task.id} with another ${fields.join(', ')} than ${label} asks for`
  }
}

/**
 * Returns the spec without the versions of its secrets and configs. Clients do not control these
 * versions: the cluster updates them when the data of a secret or config is replaced.
 */
export function withoutVersions(task: TaskSpec = emptyTaskSpec): TaskSpec {
  const { container } = task
  if (container === undefined) return task
  const { secrets, configs } = container
  const any = (reference: FileReference): FileReference => ({ ...reference, id: '' })
  return {
    ...task,
    container: { ...container, secrets: secrets.map(any), configs: configs.map(any) },
  }
}

/** The managers keep the fence that a volume's `max-loss` needs, if a spec leaves it out. */
export function withKeptFence(asked: TaskSpec, given: TaskSpec): TaskSpec {
  const stopAfterMs = given.disconnect?.stopAfterMs ?? 0
  const hasVolume = asked.container?.mounts.some(({ type }) => type === 'volume')
  if (!hasVolume || asked.disconnect?.stopAfterMs || stopAfterMs === 0) return asked
  return { ...asked, disconnect: { ...emptyDisconnect, ...asked.disconnect, stopAfterMs } }
}

/** Clients send no credentials, so these are the swarm's login. `logins.ts` checks it. */
export function withoutLogin(task: TaskSpec = emptyTaskSpec): TaskSpec {
  return { ...task, container: task.container && { ...task.container, registryAuth: '' } }
}

function listOther(asked: object = {}, given: object = {}): readonly string[] {
  const values = new Map<string, unknown>(Object.entries(given))
  return Object.entries(asked)
    .filter(([field, value]) => field !== 'container' && !isEqual(value, values.get(field)))
    .map(([field]) => field)
}
