/**
 * Ties a service that writes to a folder of its host to that host (docs/mounts.md). Another host has
 * other files under the same path. `manager/folder-uses.ts` stores the ties with the
 * nodes, so that they outlive tasks and services.
 *
 * A replica stays where it has last run. A new one joins those that use the same folder, unless its
 * service spreads its replicas. A tie counts only while the constraints allow its node.
 */
import { findSubpath } from '../../../lib/linux-paths.ts'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { cleanMountPath } from '../../../rules/data/image-volumes.ts'
import type { Mounter } from '../../../rules/volume-mounts.ts'
import { newDerived } from '../../store/derived.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas, getReplicas } from '../autoscaling/replicas.ts'
import { isHeldBack } from '../cluster-version.ts'
import { matchesConstraints, parseConstraints } from '../constraint.ts'
import { isGlobal, isJob } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { hostPortsOf, isHolding } from '../reservations.ts'
import { findStackName } from '../stacks.ts'
import { isSystemPath } from '../survival/system-paths.ts'
import { compareAge } from '../task.ts'
import { mounterOf } from '../volumes/homes.ts'

/** The task may run only on these nodes, which have its files in these folders. */
export type FolderTie = { readonly paths: readonly string[]; readonly nodes: readonly Node[] }

/** A name of the node or the task in a path says that no later task needs the files. */
const PASSING = /\{\{[^{}]*\.(?:Node\.|Task\.(?:ID|Name))/

const getUses = newDerived(['nodes'], (view) =>
  [...view.nodes.list()].flatMap((node) => node.folderUses.map((use) => ({ ...use, node }))),
)
const getWriters = newDerived(['services'], (view) =>
  [...view.services.list()].flatMap((service) => {
    const paths = isGlobal(service) ? [] : listBinds(service.spec?.task, false)
    return paths.length === 0 ? [] : [{ service, paths }]
  }),
)

/** Returns the folders that the task writes to, and those that it reads from a writer of its stack. */
export function listTiedFolders(view: View, task: Mounter): readonly string[] {
  if (task.slot === 0 || !task.spec?.container?.mounts.some(({ type }) => type === 'bind'))
    return []
  if (isHeldBack(view, 'kept-mounts')) return []
  const service = view.services.get(task.serviceId)
  const stack = service && findStackName(service)
  const isFed = (path: string): boolean =>
    getWriters(view).some(
      (each) => findStackName(each.service) === stack && overlap(each.paths, [path]),
    )
  const read = stack === undefined ? [] : listBinds(task.spec, true).filter(isFed)
  return [...new Set([...listBinds(task.spec, false), ...read])]
}

/** `placed` are tasks whose nodes `view` does not have yet. */
export function findFolderTie(
  view: View,
  task: Mounter,
  placed: readonly Task[] = [],
): FolderTie | undefined {
  const paths = listTiedFolders(view, task)
  const service = paths.length === 0 ? undefined : view.services.get(task.serviceId)
  if (service === undefined) return undefined
  const constraints = parseConstraints(task.spec?.placement)
  const isAllowed = (node: Node): boolean => matchesConstraints(constraints, node)
  const own = findOwnHost(view, service, task.slot)
  if (own !== undefined && isAllowed(own)) return { paths, nodes: [own] }
  if (isSpread(service)) return undefined
  const uses = getUses(view).filter((use) => overlap(use.paths, paths) && isAllowed(use.node))
  // A stack that returns, or a service that is renamed, has only these.
  if (uses.length > 0) return { paths, nodes: [...new Set(uses.map(({ node }) => node))] }
  // A task that has not started may yet find that its node lacks the folder, so nothing stores it.
  for (const other of listSharers(view, service, paths, placed)) {
    const node = view.nodes.get(other.nodeId)
    if (node !== undefined && isAllowed(node)) return { paths, nodes: [node] }
  }
  return undefined
}

export function isAllowedByFolders(view: View, task: Mounter, nodeId: string): boolean {
  return findFolderTie(view, task)?.nodes.some(({ id }) => id === nodeId) ?? true
}

/** Returns the services that cannot leave the node, with the folders that keep them there. */
export function listTiedServices(
  view: View,
  nodeId: string,
): readonly { readonly service: Service; readonly paths: readonly string[] }[] {
  return [...view.services.list()].flatMap((service) => {
    const paths = listTiedFolders(view, mounterOf(service, 1))
    if (paths.length === 0) return []
    const wanted = [...view.tasks.by('service', service.id)].filter(({ desiredState }) =>
      isWanted(desiredState),
    )
    const slots = getReplicas(service) > 0 ? wanted.map(({ slot }) => slot) : [1]
    const isTied = slots.some((slot) => {
      const own = findOwnHost(view, service, slot)
      return own?.id === nodeId && isAllowedByFolders(view, mounterOf(service, slot), nodeId)
    })
    return isTied ? [{ service, paths }] : []
  })
}

export function describeTie({ paths, nodes }: FolderTie): string {
  return `its files in ${paths.join(' and ')} are on ${nodes.map(nameOfNode).join(' and ')}`
}

export const MOVE_ADVICE =
  'to run it elsewhere, copy the files there and add the constraint node.hostname==NODE'

/** Returns the slot under which a node stores the tie. All tasks of a job have one tie, or none. */
export function findTieSlot(service: Service, slot: number): number | undefined {
  if (!isJob(service)) return slot
  return isSpread(service) ? undefined : 1
}

/** Returns the newest task under this tie whose container has started with such a folder. */
export function findLastRun(view: View, service: Service, slot: number): Task | undefined {
  const tasks = isJob(service)
    ? view.tasks.by('service', service.id)
    : view.tasks.by('slot', `${service.id}/${slot}`)
  return [...tasks]
    .filter((task) => hasStarted(task) && listTiedFolders(view, task).length > 0)
    .toSorted(compareAge)
    .at(-1)
}

export function hasStarted({ runningClusterMs, status }: Task): boolean {
  return runningClusterMs > 0 || status?.container !== undefined
}

function findOwnHost(view: View, service: Service, given: number): Node | undefined {
  const slot = findTieSlot(service, given)
  if (slot === undefined) return undefined
  const last = findLastRun(view, service, slot)
  if (last !== undefined) return view.nodes.get(last.nodeId)
  const name = service.spec?.annotations?.name
  return getUses(view).find((use) => use.service === name && use.slots.includes(slot))?.node
}

function* listSharers(
  view: View,
  service: Service,
  paths: readonly string[],
  placed: readonly Task[],
): Generator<Task> {
  const shares = (task: Task): boolean => overlap(listTiedFolders(view, task), paths)
  for (const task of placed) if (shares(task)) yield task
  const stack = findStackName(service)
  const services = new Set([
    ...getWriters(view).flatMap((each) => (overlap(each.paths, paths) ? each.service : [])),
    ...(stack === undefined ? [] : view.services.by('stack', nameKey(stack))),
  ])
  for (const { id } of services)
    for (const task of view.tasks.by('service', id))
      if (isHolding(task) && isWanted(task.desiredState) && shares(task)) yield task
}

/** Replicas that are meant for several hosts keep their own files on each. */
function isSpread({ spec }: Service): boolean {
  const { mode, task, endpoint, annotations } = spec ?? {}
  const job = mode?.kind === 'replicatedJob' ? mode.replicatedJob : undefined
  const count = job ? Math.min(job.maxConcurrent, job.totalCompletions) : getMostReplicas(spec)
  if (count < 2) return false
  const { maxReplicas = 0, affinities = [], preferences = [] } = task?.placement ?? {}
  const name = nameKey(annotations?.name ?? '')
  return (
    maxReplicas + preferences.length + hostPortsOf({ endpoint }).length > 0 ||
    affinities.some(({ isAnti, service }) => isAnti && nameKey(service) === name)
  )
}

/** A template gives each replica a folder of its own. */
function overlap(left: readonly string[], right: readonly string[]): boolean {
  const nests = (a: string, b: string): boolean =>
    !a.includes('{{') && (findSubpath(a, b) ?? findSubpath(b, a)) !== undefined
  return left.some((a) => right.some((b) => !b.includes('{{') && nests(a, b)))
}

function listBinds(spec: Mounter['spec'], isReadOnly: boolean): readonly string[] {
  return (spec?.container?.mounts ?? [])
    .filter(({ type, readOnly }) => type === 'bind' && readOnly === isReadOnly)
    .map(({ source }) => cleanMountPath(source))
    .filter((path) => !isSystemPath(path) && !PASSING.test(path))
}
