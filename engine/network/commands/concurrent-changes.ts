/**
 * Merges a scan of the kernel's network state with the changes that the daemon made during the
 * scan. Scans are slow on hosts with many networks, so changes do not wait for them. If an object
 * changed during the scan, its new state wins. For all other objects, the scan result wins.
 */

import type { NetworkChange } from '../change.ts'
import type { KnownNetwork } from '../diff.ts'
import { namespaceName, segmentName } from '../names.ts'

/**
 * Returns the names of the network namespaces and interfaces that `changes` affect. The host's
 * namespace has an empty name.
 */
export function listTouched(changes: readonly NetworkChange[]): ReadonlySet<string> {
  const touched = new Set<string>()
  for (const change of changes) {
    touched.add('namespace' in change ? change.namespace : '')
    if ('segment' in change) touched.add(change.segment)
    if ('link' in change) touched.add(change.link)
    // Adding a macvlan interface or removing a VLAN also affects the parent interface, which is in
    // the host's namespace.
    if ('group' in change) touched.add('')
  }
  return touched
}

/**
 * Merges a scan of the kernel's network state (`read`) with the state that the agent has configured
 * (`changed`). The scan takes precedence, except for objects that the agent modified during the
 * scan. `touched` names those objects.
 */
export function mergeKnown(
  read: KnownNetwork,
  changed: KnownNetwork,
  { hash, touched }: { readonly hash: string; readonly touched: ReadonlySet<string> },
): KnownNetwork {
  if (touched.size === 0) return read
  const isTask = (taskId: string): boolean => touched.has(namespaceName(hash, taskId))
  const isSegment = (networkId: string): boolean => touched.has(segmentName(hash, networkId))
  const { gateway, openedFirewalls, hostTable, vlanGroups } = touched.has('') ? changed : read
  return {
    gateway,
    openedFirewalls,
    hostTable,
    vlanGroups,
    last: changed.last,
    links: join(read.links, changed.links, ({ taskId }) => isTask(taskId)),
    bareTaskIds: new Set(join([...read.bareTaskIds], [...changed.bareTaskIds], isTask)),
    taskTables: new Map(join([...read.taskTables], [...changed.taskTables], ([id]) => isTask(id))),
    segments: join(read.segments, changed.segments, ({ networkId }) => isSegment(networkId)),
    segmentTables: new Map(
      join([...read.segmentTables], [...changed.segmentTables], ([id]) => isSegment(id)),
    ),
  }
}

/**
 * Whether a cleanup action would delete a namespace or interface that the daemon changed while it
 * was scanning the kernel's state. `touched` names these objects. Such an action must be skipped:
 * the objects can look half-created in the scan, but are complete by now.
 */
export function isTouched(part: NetworkChange, touched: ReadonlySet<string>): boolean {
  return [...listTouched([part])].some((name) => name !== '' && touched.has(name))
}

function join<T>(
  read: readonly T[],
  changed: readonly T[],
  isTouched: (one: T) => boolean,
): readonly T[] {
  return [...read.filter((one) => !isTouched(one)), ...changed.filter(isTouched)]
}
