/** Says what the migrations may change in a spec when the cluster version rises. */
import { isEqual } from '../../../lib/equal.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import type { View } from '../../../manager/store/view.ts'
import type { ServiceSpec, TaskSpec } from '../../../proto/gen/specs.ts'

export function awaitsUpgrade(view: View): boolean {
  return [...view.clusters.list()].some(({ clusterVersion }) => clusterVersion < CLUSTER_VERSION)
}

/** Whether the spec is unchanged, or has only inherited its reach in an upgrade that `view` awaits. */
export function isTaskKept(
  view: View,
  before: TaskSpec | undefined,
  after: TaskSpec | undefined,
): boolean {
  if (isEqual(before, after)) return true
  return awaitsUpgrade(view) && before !== undefined && isEqual(withInheritedReach(before), after)
}

export function withInheritedReach(spec: TaskSpec): TaskSpec {
  const reach = ['swarm-ports', 'cloud-metadata']
  return { ...spec, container: spec.container && { ...spec.container, reach, inheritsReach: true } }
}

export function isSpecKept(
  view: View,
  before: ServiceSpec | undefined,
  after: ServiceSpec | undefined,
): boolean {
  return (
    isTaskKept(view, before?.task, after?.task) &&
    isEqual(before && { ...before, task: after?.task }, after)
  )
}
