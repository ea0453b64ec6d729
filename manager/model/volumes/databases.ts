/**
 * Says which volumes allow only one writer: those declared so, and those of well-known databases.
 * A node reports a database's files only some seconds after they appear, so the place where a task
 * mounts the volume counts too. `writers.ts` chooses the task that may write.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { ContainerSpec } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { findMountsOf, listVolumeMounts, type Mounter } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { findDeclaration, findNodeVolume, findVolume, mounterOf } from './homes.ts'

/** The folders in which the usual images keep their data. A common name counts only with its image. */
const FOLDERS: readonly (readonly [database: string, folder: RegExp, image?: RegExp])[] = [
  [
    'PostgreSQL',
    /^\/(?:var\/lib\/(?:postgresql|pgsql)(?:\/data|\/\d+\/\w+)?|bitnami\/postgresql)$/,
  ],
  ['MySQL or MariaDB', /^\/(?:var\/lib\/mysql|bitnami\/(?:mysql|mariadb)(?:\/data)?)$/],
  ['MongoDB', /^\/(?:var\/lib|bitnami)\/mongodb$/],
  ['MongoDB', /^\/data\/db$/, /mongo/],
  ['Redis', /^\/(?:var\/lib\/redis|bitnami\/(?:redis|valkey)\/data)$/],
  ['Redis', /^\/data$/, /(?:^|\/)(?:redis|valkey)(?:[:@][^/]*)?$/],
]

export const DECLARED = 'is declared single-writer'

/** Returns the database in whose data folder the task mounts the volume for writing. */
export function findDatabaseByPath(task: Mounter, name: string): string | undefined {
  const container = task.spec?.container
  if (container === undefined) return undefined
  return findMountsOf(task, name)[0]
    ?.written.map(({ target }) => findDatabaseAt(container, target.replace(/\/$/, '')))
    .find(Boolean)
}

export function findDatabaseAt({ image, env }: ContainerSpec, target: string): string | undefined {
  if (env.some((each) => `${each}/`.startsWith(`PGDATA=${target}/`))) return 'PostgreSQL'
  return FOLDERS.find(([, folder, own]) => folder.test(target) && (own?.test(image) ?? true))?.[0]
}

/**
 * Returns why the volume allows only one writer, as words that follow its name. `tasks` mount it,
 * and need not be among its stored users.
 */
export function findWriterLimit(
  view: View,
  name: string,
  tasks: readonly Mounter[],
  volume: SwarmVolume | undefined = findVolume(view, name),
  findOfUsers: (volume: SwarmVolume) => string = (each) => findUsersDatabase(view, each),
): string | undefined {
  const declared = volume?.settings?.singleWriter ?? findDeclaredLimit(view, name, tasks)
  if (declared !== undefined) return declared ? DECLARED : undefined
  const database =
    volume?.database ||
    findReportedDatabase(view, name, volume?.users[0] ? volume.nodeId : '') ||
    tasks.map((task) => findDatabaseByPath(task, name)).find(Boolean) ||
    (volume && findOfUsers(volume))
  return database ? `holds the files of ${database}` : undefined
}

/** Returns the database whose usual path one of the volume's services mounts it at, or ''. */
export function findUsersDatabase(view: View, volume: SwarmVolume): string {
  const users = listMounters(view, volume).map(({ service, slot }) => mounterOf(service, slot || 1))
  return users.map((task) => findDatabaseByPath(task, volume.name)).find(Boolean) ?? ''
}

/** Returns the first volume that the task writes to and that allows only one writer. */
export function findLimitedVolume(view: View, task: Mounter): string | undefined {
  return listVolumeMounts(task).find(
    ({ name, source, isWritable }) =>
      isWritable && !source.includes('.Task.ID') && findWriterLimit(view, name, [task]),
  )?.name
}

/** Asks all nodes if `homeId` is empty. */
export function findReportedDatabase(view: View, name: string, homeId: string): string {
  for (const node of homeId === '' ? view.nodes.list() : [view.nodes.get(homeId)]) {
    const database = node && findNodeVolume(node, name)?.database
    if (database) return database
  }
  return ''
}

/** Returns the services that mount the volume, whether or not they are bound to its home. */
export function listMounters(
  view: View,
  volume: SwarmVolume | undefined,
): readonly { readonly service: Service; readonly slot: number }[] {
  const { users = [], otherServiceIds = [] } = volume ?? {}
  return [...users, ...otherServiceIds.map((serviceId) => ({ serviceId, slot: 0 }))].flatMap(
    ({ serviceId, slot }) => {
      const service = view.services.get(serviceId)
      return service === undefined ? [] : [{ service, slot }]
    },
  )
}

/** A volume with driver options has no stored object that could hold the setting. */
function findDeclaredLimit(
  view: View,
  name: string,
  tasks: readonly Mounter[],
): boolean | undefined {
  return tasks
    .flatMap((task) =>
      findMountsOf(task, name).map(
        ({ mount }) =>
          findDeclaration(view.services.get(task.serviceId), mount)?.settings?.singleWriter,
      ),
    )
    .find((each) => each !== undefined)
}
