/** Mounts the file system in a storage daemon's node, through FUSE and a loop device. */
import { statSync } from 'node:fs'
import { mkdir, realpath, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { integerAt } from '../../../lib/json/json.ts'
import type { Commands } from '../commands.ts'
import { runCommand } from '../commands.ts'
import { listMountPoints } from '../mount-table.ts'
import { toDeviceFolder } from './device-stat.ts'
import { type Monitor, SECTOR_BYTES } from './monitor.ts'

/**
 * With `max_background` at 1, the kernel sends one FUSE request at a time. The loop device ends with
 * its last mount.
 *
 * Over a slow link, waiting writes would fill a task's memory, and the kernel would kill the task.
 * `strict_limit` slows the writer down instead. Linux has it since 6.2.
 */
const SCRIPT = `set -e
device=$(stat -c %d "$1")
mkdir -p "$1.control" "$2"
[ "$3" = parallel ] || unshare --mount sh -c 'mount -n -t fusectl none "$0" && echo 1 >"$0/$1/max_background"' \\
  "$1.control" $((device & 255 | device >> 12 & 0xfff00))
loop=$(losetup --find --show --direct-io=on --sector-size ${SECTOR_BYTES} "$1")
trap 'losetup --detach "$loop"' EXIT
echo 1 2>/dev/null >"/sys/block/\${loop#/dev/}/bdi/strict_limit" || :
mount -t ext4 -o noatime,nodiscard,errors=remount-ro "$loop" "$2"`

/** `fuse` is the file that shows the node, and `root` the folder that shows its files. */
export type LoopMount = { readonly fuse: string; readonly root: string }

/** Whether a storage daemon may get several FUSE requests at once. */
type Pace = 'serial' | 'parallel'

/** Returns the export that the daemon needs before `mountLoop`. */
export async function prepareExport({ fuse }: LoopMount, node: string): Promise<object> {
  await mkdir(dirname(fuse), { recursive: true, mode: 0o700 })
  await writeFile(fuse, '', { mode: 0o600, flag: 'a' })
  return {
    type: 'fuse',
    id: `fuse-${node}`,
    'node-name': node,
    mountpoint: fuse,
    writable: true,
    'allow-other': 'off',
  }
}

/** Before version 11, QEMU can read the next FUSE request into the buffer of a write that is under way. */
export async function findPace(monitor: Pick<Monitor, 'call'>): Promise<Pace> {
  // The installed program may be newer than the one that runs.
  const major = integerAt(await monitor.call('query-version'), 'qemu', 'major')
  return major >= 11 ? 'parallel' : 'serial'
}

export async function mountLoop(
  host: Commands,
  { fuse, root }: LoopMount,
  pace: Pace,
): Promise<void> {
  await runCommand(host, ['sh', '-c', SCRIPT, 'mount', fuse, root, pace])
}

/** The table is read, because a look at the files could hang. */
export async function unmountLoop(host: Commands, { fuse, root }: LoopMount): Promise<void> {
  for (const point of [root, fuse]) await unmountIfMounted(host, point)
}

export async function unmountIfMounted(host: Commands, point: string): Promise<void> {
  if ((await listMountPoints(dirname(point))).includes(point)) await unmount(host, point)
}

export async function unmount(host: Commands, point: string): Promise<void> {
  await runCommand(host, [
    'umount',
    '--no-canonicalize',
    '--lazy',
    join(await realpath(dirname(point)), basename(point)),
  ])
}

/** Returns the folder of the mount's loop device in /sys, or undefined if nothing is mounted. */
export function findLoopDevice({ root }: Pick<LoopMount, 'root'>): string | undefined {
  const [inner, outer] = [root, dirname(root)].map(
    (path) => statSync(path, { throwIfNoEntry: false })?.dev,
  )
  if (inner === undefined || inner === outer) return undefined
  return toDeviceFolder(inner)
}
