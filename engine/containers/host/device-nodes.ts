/**
 * Reads the host's device nodes, including their numbers, permissions and owners, so that they can
 * be recreated in containers.
 */
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { OciDevice } from '../../containerd/spec/oci.ts'

/** Host devices that are not passed to containers, because each container has its own. */
const EXCLUDED_DEVICES = ['/dev/pts', '/dev/shm', '/dev/mqueue', '/dev/console']

/**
 * Returns a container device node that mirrors the host device at `path`. `target` is its path in
 * the container. Returns undefined if the host has no such device.
 */
export async function findNode(path: string, target: string): Promise<OciDevice | undefined> {
  const stat = await lstat(path).catch(() => undefined)
  if (stat === undefined || !(stat.isCharacterDevice() || stat.isBlockDevice())) return undefined
  return {
    path: target,
    type: stat.isBlockDevice() ? 'b' : 'c',
    // The kernel packs the major and minor device numbers into one number.
    major: (stat.rdev >>> 8) & 0xfff,
    minor: (stat.rdev & 0xff) | ((stat.rdev >>> 12) & 0xfff00),
    fileMode: stat.mode & 0o777,
    uid: stat.uid,
    gid: stat.gid,
  }
}

/**
 * Returns device nodes for all devices in a host folder and its subfolders. In the container, they
 * appear under `target`. Symbolic links are skipped.
 */
export async function listNodes(folder: string, target: string): Promise<readonly OciDevice[]> {
  const nodes: OciDevice[] = []
  // Ignore errors, because a device can be unplugged while its folder is being read.
  for (const entry of await readdir(folder, { withFileTypes: true }).catch(() => [])) {
    const path = join(folder, entry.name)
    if (EXCLUDED_DEVICES.includes(path)) continue
    if (entry.isDirectory()) nodes.push(...(await listNodes(path, join(target, entry.name))))
    const node = await findNode(path, join(target, entry.name))
    if (node !== undefined) nodes.push(node)
  }
  return nodes
}
