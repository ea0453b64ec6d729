/**
 * Groups the services of a Docker swarm into stacks, and puts these in the order of their moves. A
 * service outside of stacks moves alone, like a stack with one service.
 */
import { STACK_LABEL, TASK_ID_LABEL } from '../../lib/docker/labels.ts'
import { NETWORKS, RESTART } from '../../lib/docker/spec-paths.ts'
import { refusal } from '../../lib/errors.ts'
import { at, type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import { findRecord, isPinned, type Mark, PHASES, type Place, type Running } from './record.ts'
import {
  idOf,
  labelOf,
  listActiveNodes,
  nameOf,
  nameOfNode,
  READER,
  type Source,
  type Target,
  unique,
} from './swarms.ts'

export type OldService = Running & {
  readonly id: string
  readonly name: string
  readonly json: Json
  readonly tasks: readonly Json[]
  readonly mark: Mark | undefined
  /** Whether it is a job, or has ended for good. Any update or copy would run it again. */
  readonly isOneOff: boolean
}

export type OldStack = {
  readonly kind: 'stack' | 'service'
  readonly name: string
  readonly services: readonly OldService[]
  /** The latest phase that one of the services has reached. */
  readonly mark: Mark | undefined
}

/** Returns all stacks. One that owns a network comes before the others that use it. */
export function listStacks(source: Source): readonly OldStack[] {
  const all = source.services.filter((json) => nameOf(json) !== READER)
  const groups = Map.groupBy(all, (json) => labelOf(json, STACK_LABEL) || json)
  const stacks = [...groups].map(([key, members]): OldStack => {
    const services = members.map((json) => readService(json, source)).toSorted(byName)
    const marks = services.flatMap(({ mark }) => mark ?? [])
    const [mark] = marks.toSorted((a, b) => PHASES.indexOf(b.phase) - PHASES.indexOf(a.phase))
    return typeof key === 'string'
      ? { kind: 'stack', name: key, services, mark }
      : { kind: 'service', name: nameOf(key), services, mark }
  })
  const seen = new Set<OldStack>()
  const withOwners = (stack: OldStack): readonly OldStack[] => {
    if (seen.has(stack)) return []
    seen.add(stack)
    const owners = listNetworks(stack, source).map((network) => labelOf(network, STACK_LABEL))
    return [...stacks.filter(({ name }) => owners.includes(name)).flatMap(withOwners), stack]
  }
  return stacks.toSorted(byName).flatMap(withOwners)
}

/** Returns the stacks with these names in the given order, or all stacks without names. */
export function selectStacks(
  stacks: readonly OldStack[],
  names: readonly string[],
): readonly OldStack[] {
  if (names.length === 0) return stacks
  return unique(names).flatMap((name) => {
    const found = stacks.filter((stack) => stack.name === name)
    if (found.length > 0) return found
    const known = stacks.map((stack) => stack.name).join(', ') || 'none'
    throw refusal(`Docker has no stack or single service ${name}: it has ${known}`, 'not-found')
  })
}

export function titleOf({ kind, name }: Pick<OldStack, 'kind' | 'name'>): string {
  return `${kind} ${name}`
}

/** Returns the services that stop in Docker and start in tsswarm. */
export function listMoving({ services }: OldStack): readonly OldService[] {
  return services.filter(({ isOneOff }) => !isOneOff)
}

/** Returns why Docker could not start the service with its data again, if it could not. */
export function findReturnObstacle(service: OldService, source: Source): string | undefined {
  const active = listActiveNodes(source).map(idOf)
  const lost = service.places.find(({ nodeId }) => !active.includes(nodeId))
  if (lost === undefined || !isPinned(service.spec)) return undefined
  return `${service.name} cannot go back to its data on ${nameOfNode(source, lost.nodeId)}: make that Docker node ready and active`
}

/** Returns the services that the stack has in tsswarm. */
export function listNewServices({ kind, name }: OldStack, { services }: Target): readonly Json[] {
  return services.filter((service) => {
    const stack = labelOf(service, STACK_LABEL)
    return kind === 'stack' ? stack === name : stack === '' && nameOf(service) === name
  })
}

/** Old clients put the networks beside the task's template. */
export function listAttachments(spec: Json): readonly Json[] {
  const own = listAt(spec, ...NETWORKS)
  return own.length > 0 ? own : listAt(spec, 'Networks')
}

export function listNetworks({ services }: OldStack, { networks }: Source): readonly Json[] {
  const ids = services.flatMap(({ spec }) => listAttachments(spec).map((a) => textAt(a, 'Target')))
  return networks.filter((network) => ids.includes(idOf(network)))
}

/** Returns the tasks that run and are meant to, by slot. */
export function listRunning(tasks: readonly Json[]): readonly Json[] {
  return tasks
    .filter((task) => textAt(task, 'DesiredState') === 'running')
    .filter((task) => textAt(task, 'Status', 'State') === 'running')
    .toSorted((a, b) => numberAt(a, 'Slot') - numberAt(b, 'Slot') || (idOf(a) < idOf(b) ? -1 : 1))
}

export function placeOf(task: Json): Place {
  return { slot: numberAt(task, 'Slot'), nodeId: textAt(task, 'NodeID') }
}

function readService(json: Json, source: Source): OldService {
  const id = idOf(json)
  const tasks = source.tasks.filter((task) => textAt(task, 'ServiceID') === id)
  const running = listRunning(tasks)
  const record = findRecord(at(json, 'Spec'))
  const container = source.engines
    .get(textAt(running[0], 'NodeID'))
    ?.containers.find((each) => labelOf(each, TASK_ID_LABEL) === idOf(running[0]))
  const now = { places: running.map(placeOf), imageId: textAt(container, 'ImageID') }
  // Somebody may have started a stopped service by hand. Its data is then where it runs now.
  const isRecorded = record !== undefined && (record.phase !== 'stopped' || running.length === 0)
  const { places, imageId } = isRecorded ? record : now
  return {
    id,
    name: nameOf(json),
    json,
    tasks,
    spec: record?.spec ?? at(json, 'Spec'),
    places,
    imageId,
    mark: record,
    isOneOff: record === undefined && isOneOff(at(json, 'Spec'), tasks),
  }
}

function isOneOff(spec: Json, tasks: readonly Json[]): boolean {
  if (at(spec, 'Mode', 'ReplicatedJob') ?? at(spec, 'Mode', 'GlobalJob')) return true
  const mayEnd = ['none', 'on-failure'].includes(textAt(spec, ...RESTART, 'Condition'))
  const isOver = (task: Json): boolean => textAt(task, 'DesiredState') === 'shutdown'
  return mayEnd && tasks.length > 0 && tasks.every(isOver)
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return a.name < b.name ? -1 : 1
}
