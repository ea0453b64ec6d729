/**
 * Finds data that a user would expect in a volume, but that is in an anonymous volume, because the
 * mount misses a `VOLUME` of the image. No standby or backup has such data. `problems.ts` reports it.
 */
import type { Task } from '../../../proto/gen/objects.ts'
import type { ContainerSpec, Mount } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { cleanMountPath as clean } from '../../../rules/data/image-volumes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { isJobTask } from '../task.ts'
import { findDatabaseAt } from './databases.ts'
import { listUserTasks } from './homes.ts'

export type MissedPath = {
  /** A path below the mount is a problem. A program may have been told to use a mount elsewhere. */
  readonly severity: 'problem' | 'warning'
  readonly path: string
  readonly message: string
  readonly advice: string
  readonly stopsTasks: false
}

export function listMissedPaths(view: View, volume: SwarmVolume): readonly MissedPath[] {
  return volume.users.flatMap((user) => {
    // Only a task that has started knows its image. A job's last task counts until the next run.
    let last: Task | undefined
    for (const task of listUserTasks(view, user))
      if (startOf(task) > (last ? startOf(last) : 0)) last = task
    return last?.status?.container?.imageVolumes.length ? checkTask(last, volume.name) : []
  })
}

/**
 * Returns whether the user probably does not need the files at a `VOLUME` of the image that has no
 * mount. `declared` are all of those paths. The user has mounted another one, has pointed the command
 * to a volume, or runs a cache.
 */
export function isLeftOutOnPurpose(
  container: ContainerSpec,
  declared: readonly string[],
  given: string,
): boolean {
  const path = clean(given)
  const targets = container.mounts.map(({ target }) => clean(target))
  if (targets.some((target) => path.startsWith(`${target}/`))) return false
  const database = findDatabaseAt(container, path)
  if (database === undefined)
    return declared.some((each) => targets.includes(clean(each))) || isRedirected(container, path)
  const line = [...container.command, ...container.args].join(' ')
  const isMeantToSave = /--appendonly yes|--save ["']?[1-9]/.test(line)
  return database === 'Redis' && !isMeantToSave && !container.mounts.some(isWritableVolume)
}

/** Returns whether the command names a volume and not the image's path, as `minio server /export` does. */
function isRedirected({ command, args, mounts }: ContainerSpec, path: string): boolean {
  const words = [...command, ...args]
  if (words.some((word) => word.includes(path))) return false
  const named = new Set(words.filter((word) => word.startsWith('/')).map(clean))
  return mounts.some((mount) => isWritableVolume(mount) && named.has(clean(mount.target)))
}

function isWritableVolume({ type, readOnly }: Mount): boolean {
  return type === 'volume' && !readOnly
}

function checkTask(task: Task, name: string): readonly MissedPath[] {
  const container = task.spec?.container
  const mounts = container?.mounts ?? []
  const targets = mounts.map(({ target }) => clean(target))
  const sources = listVolumeMounts(task).flatMap((each) => (each.name === name ? each.source : []))
  const own = mounts
    .filter(
      ({ type, source, readOnly }) => type === 'volume' && !readOnly && sources.includes(source),
    )
    .map(({ target }) => clean(target))
  const declared = [...new Set(task.status?.container?.imageVolumes.map(clean))]
  const missed = declared.filter((path) => !targets.includes(path))
  return missed.flatMap((path): readonly MissedPath[] => {
    const above = own.find((target) => path.startsWith(`${target}/`))
    // A user who mounts one path of the image has probably left out the others on purpose.
    // A job often takes only a tool from its image, such as `psql`.
    const isMeant =
      isJobTask(task) ||
      missed.length < declared.length ||
      (container !== undefined && isRedirected(container, path))
    const target = above ?? (isMeant ? undefined : own[0])
    if (target === undefined) return []
    return [
      {
        severity: above === undefined ? 'warning' : 'problem',
        path,
        message: `volume ${name} does not hold ${path} of service ${task.serviceAnnotations?.name}: it is mounted at ${target}, and the image has a VOLUME at ${path}, whose files are lost whenever a task is replaced`,
        advice: `first save those files from the running task, and then mount the volume at ${path}; if they are not needed, mount a tmpfs there`,
        stopsTasks: false,
      },
    ]
  })
}

function startOf({ status }: Task): number {
  return status?.container?.startedMs ?? 0
}
