/**
 * Refuses requests that would store an object that is too large. Each object must fit into one log
 * entry (`store/entry.ts`), even after the control loops have added their addresses, ports and
 * statuses to it. `manager/handlers.ts` checks the result of every request here.
 */
import { MIB } from '../../lib/amount.ts'
import { refusal } from '../../lib/errors.ts'
import type { Service } from '../../proto/gen/objects.ts'
import {
  emptyEndpointSpec,
  encodeEndpointSpec,
  encodeServiceSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { type Change, listNewSpecs, type Put } from '../store/change.ts'
import { CHANGES_BYTES_MAX, sizeOf } from '../store/entry.ts'
import type { TableName, Tables, TableView, View } from '../store/view.ts'
import { getMostReplicas } from './autoscaling/replicas.ts'

/** The number of failed tasks that an update records. One more failure stops the update. */
export const FAILED_TASKS_MAX = 5_000
/** The room for the ids of an update's failed tasks, and for its message. */
const UPDATE_STATUS_BYTES = FAILED_TASKS_MAX * 27 + 16_384
/** The room for the addresses of a service or task on one network. */
const ADDRESS_BYTES = 128
/** Each task stores its service's spec. What a spec has beyond this size counts for each task. */
const USUAL_SPEC_BYTES = 4_096
/** The leader may encode and decode all of this in one step, which takes about half a second. */
const EXCESS_BYTES_MAX = 8 * MIB

/**
 * The maximum size of an object in bytes. The rest of a log entry is room for the control loops.
 * For example, they copy a network's address settings, and give a node's containers addresses.
 */
const OBJECT_BYTES_MAX: Readonly<Record<TableName, number>> = {
  clusters: 1_000_000,
  nodes: 512_000,
  services: CHANGES_BYTES_MAX - UPDATE_STATUS_BYTES,
  tasks: 1_000_000,
  secrets: CHANGES_BYTES_MAX,
  configs: CHANGES_BYTES_MAX,
  networks: 256_000,
  stacks: CHANGES_BYTES_MAX,
  branches: CHANGES_BYTES_MAX,
  stackSettings: CHANGES_BYTES_MAX,
  tokens: CHANGES_BYTES_MAX,
  roles: CHANGES_BYTES_MAX,
  apiCas: CHANGES_BYTES_MAX,
  destinations: CHANGES_BYTES_MAX,
  reports: CHANGES_BYTES_MAX,
  logins: CHANGES_BYTES_MAX,
  volumes: CHANGES_BYTES_MAX,
  routings: CHANGES_BYTES_MAX,
  certificates: CHANGES_BYTES_MAX,
}

/** Throws SwarmError `invalid-argument` if one of the changes stores an object that is too large. */
export function checkObjectSizes(view: View, changes: readonly Change[]): void {
  for (const change of changes) {
    if (change.kind === 'remove') continue
    const [bytes, max] = [measure(change), OBJECT_BYTES_MAX[change.table]]
    if (bytes <= max) continue
    // An earlier version may have stored a larger object. It can be changed as long as it does not
    // grow by more than a counter or a timestamp.
    const stored = findStored(view, change)
    const storedBytes = stored === undefined ? 0 : measure(stored)
    const isKept = storedBytes > max && bytes <= storedBytes + 16
    if (isKept && sizeOf([change]) <= CHANGES_BYTES_MAX) continue
    throw refusal(
      `the ${change.table.slice(0, -1)} would take ${bytes} bytes, which is larger than ${max} bytes: use fewer or shorter labels, options and other values`,
    )
  }
}

/** Refuses many tasks with a large spec. A service that is above the limit may keep its size. */
export function checkTaskBytes(view: View, changes: readonly Change[]): void {
  const measureExcess = (spec: ServiceSpec | undefined): number =>
    spec === undefined ? 0 : Math.max(0, encodeServiceSpec(spec).length - USUAL_SPEC_BYTES)
  for (const [id, spec] of listNewSpecs(changes)) {
    const [tasks, excess] = [countTasks(view, spec), measureExcess(spec)]
    if (tasks * excess <= EXCESS_BYTES_MAX) continue
    const was = view.services.get(id)?.spec
    if (tasks * excess <= countTasks(view, was) * measureExcess(was)) continue
    throw refusal(
      `service ${spec?.annotations?.name} may have at most ${Math.floor(EXCESS_BYTES_MAX / excess)} tasks, because each stores its spec of ${excess + USUAL_SPEC_BYTES} bytes: move long values into a config`,
    )
  }
}

function countTasks(view: View, spec: ServiceSpec | undefined): number {
  const mode = spec?.mode
  if (mode?.kind === 'global' || mode?.kind === 'globalJob') return view.nodes.size
  return mode?.kind === 'replicatedJob'
    ? mode.replicatedJob.totalCompletions
    : getMostReplicas(spec)
}

/** Returns whether the service fits with its history. A history is no reason to refuse a change. */
export function hasRoomForHistory(service: Service): boolean {
  return measureService(service) <= OBJECT_BYTES_MAX.services
}

function findStored<K extends TableName>(
  view: { readonly [P in TableName]: TableView<Tables[P]> },
  { table, object }: Put<K>,
): Put<K> | undefined {
  const stored = view[table].get(object.id)
  return stored && { kind: 'update', table, object: stored }
}

function measure(change: Put): number {
  return change.table === 'services'
    ? measureService({ ...change.object, history: [] })
    : sizeOf([change])
}

/** Returns the size of a service with all addresses and ports that it can get, without its status. */
function measureService(service: Service): number {
  const object = {
    ...service,
    virtualIps: [],
    ports: [],
    updateStatus: undefined,
    trial: undefined,
    verification: undefined,
    autoscaling: undefined,
    // A job has no update status, so its runs take that room.
    scheduleStatus: undefined,
  }
  const allocated = Math.max(measureAllocated(service.spec), measureAllocated(service.previousSpec))
  return sizeOf([{ kind: 'create', table: 'services', object }]) + allocated
}

function measureAllocated(spec: ServiceSpec | undefined): number {
  const { ports = [] } = spec?.endpoint ?? {}
  // The allocator and the agents copy each port, and add its number.
  const portBytes = encodeEndpointSpec({ ...emptyEndpointSpec, ports }).length + ports.length * 8
  return portBytes + ((spec?.task?.networks.length ?? 0) + 1) * ADDRESS_BYTES
}
