/** Stops a stack in Docker, records how far its move is, and starts it again. */
import { SERVICE_ID_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import { encodeFilters, retryOnConflict } from '../client.ts'
import {
  hasSlotVolumes,
  isGlobal,
  isPinned,
  listRestarts,
  type Mark,
  toStopped,
  withRecord,
} from './record.ts'
import { type Run, until } from './run.ts'
import { listMoving, listRunning, type OldService, type OldStack, placeOf } from './stacks.ts'
import {
  hasEnded,
  idOf,
  labelOf,
  listActiveNodes,
  nameOfNode,
  REPLICAS,
  type Source,
} from './swarms.ts'
import { nameOfContainer } from './volumes.ts'

/** Stops the services, and waits until their containers have ended. */
export async function stopOld(run: Run, stack: OldStack, mark: Mark): Promise<void> {
  const { docker } = run
  const services = listMoving(stack)
  for (const service of services)
    await update(run, service, () => withRecord(toStopped(service.spec), service, mark))
  const ids = services.map(({ id }) => id)
  await until(run, async () => {
    const tasks = await listTasks(run, ids)
    if (tasks.some((task) => isWanted(task) && textAt(task, 'NodeID') !== '' && !hasEnded(task)))
      return `Docker has not stopped the tasks of ${stack.name}`
    for (const nodeId of docker.nodeIds) {
      const containers = listAt(await docker.at(nodeId).get('/containers/json'))
      const left = containers.find((each) => ids.includes(labelOf(each, SERVICE_ID_LABEL)))
      if (left !== undefined) return `the container ${nameOfContainer(left)} still runs in Docker`
    }
    return undefined
  })
}

export async function markOld(run: Run, stack: OldStack, mark: Mark): Promise<void> {
  for (const service of listMoving(stack))
    await update(run, service, (spec) => withRecord(spec, service, mark))
}

/** Starts the services on the nodes that have their data, and removes each record in the end. */
export async function startOld(
  run: Run,
  stack: OldStack,
  source: Source,
  swarmId: string,
): Promise<void> {
  const results = await Promise.allSettled(
    listMoving(stack).map((service) => startService(run, service, source, swarmId)),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

async function startService(
  run: Run,
  service: OldService,
  source: Source,
  swarmId: string,
): Promise<void> {
  const { id, name, places } = service
  const active = listActiveNodes(source).map(idOf)
  // A global service may have lost nodes since it was stopped.
  const left = places.filter(({ nodeId }) => !isGlobal(service.spec) || active.includes(nodeId))
  const isInPlace = (task: Json): boolean =>
    isPinned(service.spec)
      ? places.some(({ nodeId }) => nodeId === textAt(task, 'NodeID'))
      : textAt(task, 'NodeID') !== ''
  const restarts = listRestarts({ ...service, places: left }, source.nodes.map(idOf))
  for (const { spec, taskCount } of restarts) {
    // Slots that run already, after an interrupted return or a half-done stop, are left alone.
    await update(run, service, (now) =>
      numberAt(now, ...REPLICAS) > numberAt(spec, ...REPLICAS)
        ? now
        : withRecord(spec, service, { phase: 'returning', swarmId }),
    )
    await until(run, async () => {
      const tasks = await listTasks(run, [id])
      const assigned = tasks.filter(isWanted).filter(isInPlace)
      // A slot may need the later ones to become healthy.
      const started = taskCount < left.length ? assigned : listRunning(assigned)
      if (started.length >= taskCount) return undefined
      const error = tasks.map((task) => textAt(task, 'Status', 'Err')).find(Boolean)
      return `${name} has ${started.length} of ${taskCount} tasks in Docker${error ? `: ${error}` : ''}`
    })
  }
  const now = listRunning(await listTasks(run, [id])).map(placeOf)
  const lost = places.find((old) => now.some((p) => p.slot === old.slot && p.nodeId !== old.nodeId))
  if (hasSlotVolumes(service.spec) && lost !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `Docker has started slot ${lost.slot} of ${name} away from its volume, which is on ${nameOfNode(source, lost.nodeId)}: stop the service, and bring the two together`,
    )
  await update(run, service, () => service.spec)
}

function isWanted(task: Json): boolean {
  return textAt(task, 'DesiredState') === 'running'
}

async function listTasks({ docker }: Run, ids: readonly string[]): Promise<readonly Json[]> {
  return listAt(await docker.manager.get('/tasks', { filters: encodeFilters({ service: ids }) }))
}

/** Docker keeps the service's registry credentials, because the request has none. */
function update({ docker }: Run, { id }: OldService, change: (spec: Json) => Json): Promise<Json> {
  return retryOnConflict(async () => {
    const service = await docker.manager.get(`/services/${id}`)
    return docker.manager.post(`/services/${id}/update`, {
      query: { version: String(numberAt(service, 'Version', 'Index')) },
      body: change(at(service, 'Spec')),
    })
  })
}
