/**
 * Says where a task would get an anonymous volume whose files a service keeps (docs/mounts.md). The
 * node that has pulled the image names these paths, and `manager/image-volumes.ts` mounts volumes there.
 */
import { cleanPath } from '../../lib/compose/host-path.ts'
import { FILES_LABEL } from '../../lib/docker/labels.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { Mount } from '../../proto/gen/specs.ts'
import { findDetail, newFacts } from '../reasons/codes.ts'

/** A task's status has room for this much. Its successor names the remaining paths. */
const DETAIL_LENGTH_MAX = 1_000

export function cleanMountPath(path: string): string {
  return cleanPath(`/${path}`)
}

/** Returns whether the mount is an anonymous volume that holds what a program writes. */
export function isAnonymousData(mount: Mount): boolean {
  const { type, source, readOnly, volumeOptions, volumeLabels } = mount
  if (type !== 'volume' || source !== '' || readOnly) return false
  return volumeOptions.size === 0 && !volumeLabels.has(FILES_LABEL)
}

/** `declared` are the paths that the image declares with `VOLUME`. */
export function listUnkeptPaths(
  mounts: readonly Mount[],
  declared: readonly string[],
): readonly string[] {
  const targets = new Set(mounts.map(({ target }) => cleanMountPath(target)))
  const paths = [
    ...mounts.filter(isAnonymousData).map(({ target }) => cleanMountPath(target)),
    ...declared.map(cleanMountPath).filter((path) => !targets.has(path)),
  ]
  // A mount would expand a template in its path, and users see the path in their terminals.
  return [...new Set(paths)].filter((path) => /^\P{Cc}{2,200}$/u.test(path) && !path.includes('{{'))
}

/**
 * Throws if the task must not start before these paths have volumes. The error is retriable, so the
 * task waits, and counts as no failure.
 */
export function checkPathsKept(task: Task, declared: readonly string[]): void {
  if (!task.keepsVolumes) return
  let length = 0
  const paths = listUnkeptPaths(task.spec?.container?.mounts ?? [], declared).filter((path) => {
    length += path.length + 1
    return length <= DETAIL_LENGTH_MAX
  })
  if (paths.length === 0) return
  throw new SwarmError('unavailable', `waits for a volume at ${paths.join(' and ')}`, {
    retriable: true,
    facts: newFacts('unkept-paths', paths.join('\n')),
  })
}

/** Returns the paths at which the task waits for volumes. */
export function listAwaitedPaths({ keepsVolumes, status }: Task): readonly string[] {
  if (!keepsVolumes || status?.state !== 'preparing') return []
  return findDetail(status, 'unkept-paths')?.split('\n') ?? []
}
