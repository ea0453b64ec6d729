/** Judges from the tasks and volumes whether a node's drain is over, goes on, or is blocked. */
import { type Json, textAt } from '../../lib/json/json.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import { nameOfTask } from '../upgrade/health.ts'

const STARTING = ['new', 'assigned', 'accepted', 'preparing', 'starting']
const ALIVE = [...STARTING, 'ready', 'running']

export type Scene = {
  readonly tasks: readonly Json[]
  readonly services: readonly Json[]
  readonly volumes: readonly VolumeStatus[]
}

export type Drain = {
  /** The tasks that are still on the node, each with the reason if one is known. */
  readonly left: readonly string[]
  /** Whether the swarm is starting a task or moving a volume for this node's tasks. */
  readonly isMoving: boolean
}

export function judgeDrain({ tasks, services, volumes }: Scene, nodeId: string): Drain {
  const stateOf = (task: Json): string => textAt(task, 'Status', 'State')
  const own = tasks.filter(
    (task) => textAt(task, 'NodeID') === nodeId && ALIVE.includes(stateOf(task)),
  )
  const siblingsOf = (task: Json): readonly Json[] =>
    tasks.filter((each) => textAt(each, 'ServiceID') === textAt(task, 'ServiceID'))
  const moving = volumes.filter(({ Home, Operation }) => Home?.NodeID === nodeId && Operation)
  const describe = (task: Json): string => {
    const waiting = siblingsOf(task).find((each) => stateOf(each) === 'pending')
    const reason = textAt(waiting, 'Status', 'Err')
    return nameOfTask(task, services) + (reason && `, whose replacement waits: ${reason}`)
  }
  // A task that is stopping uses its grace period.
  const isStopping = (task: Json): boolean => textAt(task, 'DesiredState') !== 'running'
  return {
    left: [...own.map(describe), ...moving.map(({ Name }) => `volume ${Name}`)],
    isMoving: moving.length > 0 || own.some(isStopping) || own.flatMap(siblingsOf).some(isStarting),
  }
}

/** Returns the services that stop while the node's volumes move. */
export function listPausing({ volumes }: Scene, nodeId: string): readonly string[] {
  const users = volumes.flatMap(({ Home, Users }) => (Home?.NodeID === nodeId ? Users : []))
  return [
    ...new Set(users.flatMap(({ Service, RunsAtHome }) => (RunsAtHome ? Service : []))),
  ].sort()
}

/** Returns whether a node that is back still has tasks to start, or a mirror that lacks writes. */
export function isSettling({ tasks, volumes }: Scene, nodeId: string): boolean {
  const mirrors = volumes
    .flatMap(({ Standbys }) => Standbys)
    .filter(({ NodeID }) => NodeID === nodeId)
  const isBehind = mirrors.some(({ Mirror }) =>
    ['behind', 'catching-up'].includes(Mirror?.State ?? ''),
  )
  return tasks.some(isStarting) || isBehind
}

function isStarting(task: Json): boolean {
  const isWanted = ['ready', 'running'].includes(textAt(task, 'DesiredState'))
  return isWanted && STARTING.includes(textAt(task, 'Status', 'State'))
}
