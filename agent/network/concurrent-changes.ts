/**
 * Merges a scan of the kernel's network state with the changes that the daemon made during the
 * scan. Scans are slow on hosts with many networks, so changes do not wait for them. If an object
 * changed during the scan, its new state wins. For all other objects, the scan result wins.
 */
import type { KnownNetwork, NetworkChange } from './diff.ts'
import { namespaceName, segmentName } from './names.ts'

/**
 * Returns the network namespaces and network links that the changes affect. An empty name stands
 * for the host's own namespace.
 */
export function listTouched(changes: readonly NetworkChange[]): ReadonlySet<string> {
  const touched = new Set<string>()
  for (const change of changes) {
    touched.add('namespace' in change ? change.namespace : '')
    if ('segment' in change) touched.add(change.segment)
    if ('link' in change) touched.add(change.link)
    // A macvlan link is created on a parent link in the host's own namespace. The change therefore
    // affects the host's namespace too.
    if ('group' in change) touched.add('')
  }
  return touched
}

/**
 * Merges the result of a kernel scan (`read`) with the network state that the agent has configured
 * (`changed`). For objects that the agent changed during the scan, the scan may be outdated, so
 * `changed` takes precedence.
 */
export function joinKnown(
  read: KnownNetwork,
  changed: KnownNetwork,
  { hash, touched }: { readonly hash: string; readonly touched: ReadonlySet<string> },
): KnownNetwork {
  if (touched.size === 0) return read
  const isTask = (taskId: string): boolean => touched.has(namespaceName(hash, taskId))
  const isSegment = (networkId: string): boolean => touched.has(segmentName(hash, networkId))
  const { gateway, openedFirewalls, hostTable, vlanGroups } = touched.has('') ? changed : read
  return {
    ...{ gateway, openedFirewalls, hostTable, vlanGroups, last: changed.last },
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
 * Whether the daemon changed a network object while the kernel was being scanned. The scan found
 * the object half-created, and `part` is the change that would remove it. If the daemon was still
 * creating the object, the object might be complete by now and must not be removed.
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
