/**
 * Orchestration faults (class O in docs/contributing/faults.md): user actions and failures that
 * happen while the orchestrator is busy. An example is a drain during a rolling update. Most happen
 * by chance, and `checkers/happenings.ts` counts them. This file injects the ones that need precise
 * timing.
 */
import { emptyServiceUpdate, type WriteReply } from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { creationOf } from '../checkers/history.ts'
import { Client, type Creation, newCreation, type Write } from '../workload/client.ts'
import { labelOf, withLabel } from '../workload/specs.ts'
import { listSingleServices } from '../workload/stacks.ts'
import type { World } from '../world.ts'
import type { Fault, FaultContext } from './fault.ts'
import { crash } from './process.ts'

/**
 * The interval at which a precisely timed fault polls for its trigger. Polling ends after
 * `WAIT_MS`.
 */
const LOOK_MS = 20
const WAIT_MS = 20_000

export const orchestrationFaults: readonly Fault[] = [
  { name: 'leader dies in an update', classes: [], weight: 1, act: killLeaderInUpdate },
  { name: 'node drained in an update', classes: [], weight: 1, act: drainInUpdate },
  { name: 'crash loop', classes: [], weight: 0.5, act: loopService },
  { name: 'service created again', classes: [], weight: 0.5, act: recreate },
  { name: 'service removed while it starts', classes: [], weight: 0.5, act: removeEarly },
]

/**
 * Starts a rolling update and kills the leader right after a random number of new tasks have
 * started.
 */
function killLeaderInUpdate(context: FaultContext): boolean {
  const { world, random } = context
  const service = beginUpdate(context)
  if (service === undefined) return false
  let stepsLeft = random.integer(4)
  let before = -1
  wait(context, () => {
    const updated = countUpdated(world, service.id)
    if (updated === before) return false
    before = updated
    if (stepsLeft-- > 0) return false
    const leader = world.findLeader()
    if (leader !== undefined) crash(context, leader)
    return true
  })
  return true
}

/** Drains a node where an update has just started a task. */
function drainInUpdate(context: FaultContext): boolean {
  const { world } = context
  const service = beginUpdate(context)
  if (service === undefined) return false
  wait(context, () => {
    const view = world.checkers.reference.view()
    const now = view.services.get(service.id)
    if (now?.updateStatus?.state !== 'updating') return false
    for (const task of view.tasks.by('service', service.id)) {
      const node = view.nodes.get(task.nodeId)
      if (task.specVersion !== now.specVersion || node?.spec === undefined) continue
      setAvailability(world, node.id, 'drain')
      return true
    }
    return false
  })
  return true
}

/** Sends one request to drain or activate the node. */
export function setAvailability(world: World, id: string, availability: 'drain' | 'active'): void {
  const node = world.checkers.reference.view().nodes.get(id)
  if (node?.spec === undefined) return
  const from = labelOf(node)
  // Set a unique label on the node, so that the linearizability check can identify this write. All
  // labels of one node start with the node's id.
  const to = world.history.nextLabel(from === '' ? node.id : from)
  const annotations = withLabel(node.spec.annotations, to)
  const spec = { ...node.spec, annotations, availability }
  const seen = { id: node.id, version: node.meta?.version ?? 0 }
  ask(world, {
    kind: 'node',
    name: node.id,
    request: { kind: 'update', from, to },
    body: { kind: 'nodeUpdate', nodeUpdate: { ...seen, spec } },
    seen,
  })
}

/**
 * Puts a service's containers into a temporary crash loop, which may coincide with an update of the
 * service.
 */
function loopService(context: FaultContext): boolean {
  const { world, random } = context
  const service = beginUpdate(context)
  if (service === undefined) return false
  world.crashLoops.add(service.id)
  // End the crash loop after a random time. This timer must fire even if fault injection has ended
  // by then, or the service would crash forever.
  world.schedule.after(5_000 + random.integer(25_000), () => world.crashLoops.delete(service.id))
  return true
}

/** Removes a service and immediately creates another one with the same name. */
function recreate(context: FaultContext): boolean {
  const { world } = context
  const service = pickService(context)
  if (service?.spec === undefined) return false
  const { spec } = service
  ask(world, removalOf(service.id, spec.annotations?.name ?? '', labelOf(service)), () =>
    ask(world, creationLike(world, spec)),
  )
  return true
}

/**
 * Creates a copy of an existing service under another name, and removes the copy almost
 * immediately.
 */
function removeEarly(context: FaultContext): boolean {
  const { world, random } = context
  const service = pickService(context)
  if (service?.spec?.annotations === undefined) return false
  const name = `brief-${random.integer(2 ** 32)}`
  const annotations = { ...service.spec.annotations, name }
  const creation = creationLike(world, { ...service.spec, annotations })
  ask(world, creation, ({ id }) => {
    world.schedule.after(random.integer(800), () =>
      ask(world, removalOf(id, name, creation.request.label)),
    )
  })
  return true
}

function creationLike(world: World, like: ServiceSpec): Creation {
  const label = world.history.newLabel()
  return newCreation({ ...like, annotations: withLabel(like.annotations, label) }, label)
}

function removalOf(id: string, name: string, label: string): Write {
  return {
    kind: 'service',
    name,
    request: { kind: 'remove', creation: creationOf(label) },
    body: { kind: 'serviceRemove', serviceRemove: { id } },
    seen: { id, version: 0 },
  }
}

/** Starts an update of some replicated service by changing its image. */
function beginUpdate(context: FaultContext): Service | undefined {
  const { world, random } = context
  const service = pickService(context)
  const container = service?.spec?.task?.container
  if (service?.spec?.task === undefined || container === undefined) return undefined
  const image = `busybox:u${random.integer(1_000)}`
  const { annotations } = service.spec
  const from = labelOf(service)
  const to = world.history.nextLabel(from)
  const spec = {
    ...service.spec,
    annotations: withLabel(annotations, to),
    task: { ...service.spec.task, container: { ...container, image } },
  }
  const seen = { id: service.id, version: service.meta?.version ?? 0 }
  ask(world, {
    kind: 'service',
    name: annotations?.name ?? '',
    request: { kind: 'update', from, to },
    body: { kind: 'serviceUpdate', serviceUpdate: { ...emptyServiceUpdate, ...seen, spec } },
    seen,
  })
  return service
}

function pickService({ world, random }: FaultContext): Service | undefined {
  const services = listSingleServices(world.checkers.reference.view()).filter(
    ({ spec }) => spec?.mode?.kind === 'replicated' && spec.mode.replicated.replicas > 0,
  )
  return services[random.integer(Math.max(1, services.length))]
}

function countUpdated(world: World, serviceId: string): number {
  const view = world.checkers.reference.view()
  const version = view.services.get(serviceId)?.specVersion
  let count = 0
  for (const task of view.tasks.by('service', serviceId))
    if (task.specVersion === version && task.status?.state === 'running') count++
  return count
}

/** Polls `isDone` until it returns true or the wait times out. */
export function wait({ world, later }: FaultContext, isDone: () => boolean): void {
  const untilMs = world.schedule.nowMs + WAIT_MS
  const look = (): void => {
    if (world.schedule.nowMs < untilMs && !isDone()) later(LOOK_MS, look)
  }
  look()
}

/** Sends the request to any manager, as a client would, and records it in the client history. */
function ask(
  world: World,
  write: Write,
  done: (reply: WriteReply) => void = () => undefined,
): void {
  const manager = world.anyManager()
  if (manager !== undefined) new Client(world).write(manager, write, done)
}
