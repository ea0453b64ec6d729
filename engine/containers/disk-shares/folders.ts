/** Lists the folders on the node's disk that the tasks of tokens with a scope write or need. */
import { stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { dirname, join } from 'node:path'
import { SERVICE_NAME_LABEL } from '../../../lib/docker/labels.ts'
import { ignoreNotFound } from '../../../lib/errors.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { Container } from '../../../proto/gen/containerd/containers.ts'
import type { FolderUse } from '../../../rules/data/disk-shares.ts'
import { ANONYMOUS_LABEL } from '../../../rules/volume-options.ts'
import { type ContainerdClient, inNamespace } from '../../containerd/client.ts'
import { listRecords } from '../../containerd/container-records.ts'
import { PREVIEW_LABEL, SHARE_LABEL } from '../../containerd/labels.ts'
import { findUpperDir, listLowerDirs } from '../../containerd/rootfs.ts'
import type { Host } from '../../runtime/host.ts'
import type { VolumeStore } from '../../volumes/volume-store.ts'
import { readVolumeUser } from '../../volumes/volume-users.ts'

export type FolderSources = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly stateDirectory: string
  /** The folder of the root file systems that have a size. */
  readonly rootsDirectory: string
  readonly store: Pick<VolumeStore, 'list'>
  readonly listPids: (taskId: string) => readonly number[]
}

export type Folder = Omit<FolderUse, 'amount'> & {
  readonly path: string
  readonly taskId: string
  /** Whether that task runs, and can write to the folder. */
  readonly isWriting: boolean
  /** No later task uses a container's own files, which are `scratch`. */
  readonly kind?: 'scratch' | 'volume'
  /** If this is set, the "folder" stands for the deleted files that these processes hold on the disk of `path`. */
  readonly holders?: readonly number[]
}

type Place = Omit<Folder, 'id'>
type User = Omit<Place, 'path' | 'isWhole'> & { readonly isOfPreview: boolean }

export function listScopedContainers({ client }: FolderSources): Promise<readonly Container[]> {
  return listRecords(client, [`labels."${SHARE_LABEL}"`])
}

export async function listVolumeFolders(
  sources: FolderSources,
  containers: readonly Container[],
): Promise<readonly Folder[]> {
  if (containers.length === 0) return []
  const users = new Map(containers.map((each) => [each.id, readUser(each)]))
  // A volume with options is on another disk, or on a server that may hang.
  const volumes = (await sources.store.list()).filter(({ options }) => options.size === 0)
  const places = volumes.flatMap(({ name, mountpoint: path, taskIds, labels }) => {
    const isWhole = labels.has(ANONYMOUS_LABEL)
    const named = `, and then run 'tsswarm --node ${hostname()} volume rm ${name}' and 'tsswarm volume discard ${name}' as an administrator`
    return taskIds
      .flatMap((id) => users.get(id) ?? [])
      .map(({ isOfPreview, ...user }): Place => {
        const description = user.description + (isWhole || isOfPreview ? '' : named)
        return { ...user, path, isWhole, description, kind: 'volume' }
      })
  })
  return identify(sources, places)
}

/** Returns the containers' own files, deleted files and logs, and the layers of their images that came after `sinceMs`. */
export async function listContainerFolders(
  sources: FolderSources,
  containers: readonly Container[],
  sinceMs: number,
): Promise<readonly Folder[]> {
  const { client, host, rootsDirectory, stateDirectory, listPids } = sources
  const places: Place[] = []
  const deleted: Folder[] = []
  for (const container of containers) {
    const { id, snapshotter, snapshotKey: key } = container
    const user = readUser(container)
    const reply = await client.snapshots
      .mounts({ snapshotter, key }, inNamespace())
      .catch(ignoreNotFound)
    const mounts = reply?.mounts ?? []
    for (const path of listLowerDirs(mounts))
      if ((await stat(dirname(path))).mtimeMs > sinceMs)
        places.push({ ...user, isWriting: false, path, isWhole: true })
    const root = findUpperDir(mounts) ?? mounts[0]?.source
    if (root !== undefined) places.push({ ...user, path: root, isWhole: true, kind: 'scratch' })
    places.push({ ...user, path: join(rootsDirectory, id), isWhole: true })
    // Earlier logs do not count, because most tasks have some.
    places.push({ ...user, path: join(host.facts.logDirectory, id), isWhole: false })
    deleted.push({ ...user, id, path: stateDirectory, isWhole: true, holders: listPids(id) })
  }
  return [...(await identify(sources, places)), ...deleted]
}

/** Leaves out folders that are gone, and volumes with a file system of their own, whose room is reserved. */
export async function identify(
  { stateDirectory }: FolderSources,
  places: readonly Place[],
): Promise<readonly Folder[]> {
  const { dev } = await stat(stateDirectory)
  const folders: Folder[] = []
  for (const place of places) {
    const stats = await stat(place.path).catch(ignoreMissing)
    if (stats?.dev === dev) folders.push({ ...place, id: `${stats.ino} ${stats.birthtimeMs}` })
  }
  return folders
}

function readUser(container: Container): User {
  const preview = container.labels.get(PREVIEW_LABEL) ?? ''
  return {
    isOfPreview: preview !== '',
    share: container.labels.get(SHARE_LABEL) ?? '',
    description: preview
      ? `the preview with 'tsswarm stack expire ${preview}'`
      : `service ${container.labels.get(SERVICE_NAME_LABEL)}`,
    taskId: container.id,
    isWriting: readVolumeUser(container).state === 'started',
  }
}
