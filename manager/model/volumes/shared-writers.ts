/**
 * Describes a volume that allows one writer and has several, for deployments and for `doctor`.
 * Services share other volumes on purpose, such as one for uploads.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { Mounter } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { isGlobal } from '../mode.ts'
import { isHelperPair } from '../succession/helper-tasks.ts'
import { getState } from '../task.ts'
import { DECLARED, findDatabaseByPath, findWriterLimit, listMounters } from './databases.ts'
import { listUserTasks, mounterOf } from './homes.ts'
import { adviseOnWriters, areOrdered, listWritten, nameOfSlot, shareFiles } from './writers.ts'

export type SharedWriters = {
  /**
   * `writing`: the volume allows one writer, but several began before that applied, or a
   * database's replicas share it.
   * `waiting`: it allows one, and the others wait.
   */
  readonly kind: 'writing' | 'waiting'
  readonly cause: string
  readonly fix: string
}

export function findSharedWriters(view: View, volume: SwarmVolume): SharedWriters | undefined {
  const { name, settings, users } = volume
  if (settings?.singleWriter === false) return findReplicatedDatabase(view, volume)
  const limit = findWriterLimit(view, name, [], volume)
  if (limit === undefined) return undefined
  const findPair = (all: readonly Mounter[]): string | undefined => {
    const tasks = all.filter((task) => listWritten(task).includes(name))
    for (const a of tasks)
      for (const b of tasks)
        if (
          a !== b &&
          !areOrdered(view, a, b) &&
          !isHelperPair(volume, limit, a, b) &&
          (limit === DECLARED || shareFiles(name, a, b))
        )
          return [a, b].map(nameOfSlot).sort().join(' and ')
    return undefined
  }
  const mounters = listMounters(view, volume)
  const running = mounters
    .flatMap(({ service, slot }) => [...listUserTasks(view, { serviceId: service.id, slot })])
    .filter((task) => getState(task) === 'running' && task.desiredState === 'running')
  const writing = [...Map.groupBy(running, ({ nodeId }) => nodeId).values()]
    .map(findPair)
    .find(Boolean)
  const fix = adviseOnWriters(name)
  if (writing !== undefined)
    return {
      kind: 'writing',
      cause: `volume ${name} ${limit}, but ${writing} both write to it, which can destroy its data`,
      fix,
    }
  const pair = findPair(
    mounters
      .filter(({ service }) =>
        users.some(({ serviceId }) => serviceId === service.id || isGlobal(service)),
      )
      .flatMap(({ service, slot }) =>
        (slot > 0 ? [slot] : [1, 2].slice(0, countAtOnce(service))).map((each) =>
          mounterOf(service, each),
        ),
      ),
  )
  if (pair === undefined) return undefined
  return {
    kind: 'waiting',
    cause: `volume ${name} ${limit}, so one of ${pair} waits while the other runs`,
    fix,
  }
}

/** Sharing suits a helper beside a database. Two replicas of the database itself destroy its data. */
function findReplicatedDatabase(view: View, volume: SwarmVolume): SharedWriters | undefined {
  const { name, users } = volume
  for (const { serviceId, slot } of users) {
    const service = view.services.get(serviceId)
    if (service === undefined || slot > 0 || countAtOnce(service) < 2) continue
    const task = mounterOf(service, 1)
    const isOwner = serviceId === users[0]?.serviceId && listWritten(task).includes(name)
    const database = findDatabaseByPath(task, name) ?? (isOwner ? volume.database : '')
    if (database !== '')
      return {
        kind: 'writing',
        cause: `volume ${name} holds the files of ${database} but is declared shared, so the replicas of ${task.serviceAnnotations?.name} write to it at once, which destroys its data`,
        fix: `scale the service to 1, and run 'tsswarm volume update ${name} --single-writer'`,
      }
  }
  return undefined
}

/** Returns how many tasks of the service can run on one node. */
function countAtOnce({ spec }: Service): number {
  const { mode } = spec ?? {}
  if (mode?.kind === 'replicated') return getMostReplicas(spec)
  if (mode?.kind !== 'replicatedJob') return 1
  return Math.min(mode.replicatedJob.maxConcurrent, mode.replicatedJob.totalCompletions)
}
