/**
 * Removes the empty files and folders that the runtime created as mount points in a container's
 * root, such as /etc/hosts. Otherwise they would end up in images created from the container.
 */

import type { Stats } from 'node:fs'
import { lstat, readdir, readlink, rm, rmdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { namesOf } from '../../lib/linux-paths.ts'
import { LINKS_MAX } from '../files/open-in-root.ts'

/**
 * Removes empty mount points from a container's writable layer (`written`), unless they also exist
 * in the image. `layers` lists the image's layer folders, topmost first. Call this function only
 * while the container's root file system is unmounted.
 */
export async function removeMountTraces(
  written: string,
  layers: readonly string[],
  mountPoints: readonly string[],
): Promise<void> {
  const resolved = await Promise.all(
    mountPoints.map((point) => resolve([written, ...layers], point)),
  )
  const deepestFirst = resolved
    .filter((point) => point !== undefined)
    .sort((a, b) => b.length - a.length)
  for (const point of deepestFirst) {
    const path = join(written, point)
    const stat = await find(path)
    if (stat === undefined || (await findInLayers(layers, point)) !== undefined) continue
    if (stat.isFile() && stat.size === 0) await rm(path)
    else if (!stat.isDirectory() || !(await removeIfEmpty(path))) continue
    await removeCopiedFolders(written, layers, dirname(point))
  }
}

/**
 * Returns where a path leads for the container, such as `/run` for `/var/run`. Returns undefined if
 * its links form a circle.
 */
async function resolve(layers: readonly string[], path: string): Promise<string | undefined> {
  let resolved = '/'
  let links = 0
  const waiting = [...namesOf(path)]
  for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
    const next = join(resolved, name)
    const target = await findTarget(layers, next)
    if (target === undefined) {
      resolved = next
      continue
    }
    links += 1
    if (links > LINKS_MAX) return undefined
    if (target.startsWith('/')) resolved = '/'
    waiting.unshift(...namesOf(target))
  }
  return resolved
}

/** Returns the target of the path if it is a link in the topmost layer that has it. */
async function findTarget(layers: readonly string[], path: string): Promise<string | undefined> {
  for (const layer of layers) {
    const stat = await find(join(layer, path))
    if (stat !== undefined) return stat.isSymbolicLink() ? readlink(join(layer, path)) : undefined
  }
  return undefined
}

/**
 * Removes the empty parent folders of a deleted mount point from the container's writable layer.
 * overlayfs copied them there only to hold the mount point. A folder is kept if its owner or mode
 * differs from the one in the image.
 */
async function removeCopiedFolders(
  written: string,
  layers: readonly string[],
  folder: string,
): Promise<void> {
  for (let place = folder; place !== '/' && place !== '.'; place = dirname(place)) {
    const copy = await find(join(written, place))
    const original = await findInLayers(layers, place)
    const isSame =
      original === undefined ||
      (copy?.mode === original.mode && copy.uid === original.uid && copy.gid === original.gid)
    if (!isSame || !(await removeIfEmpty(join(written, place)))) return
  }
}

async function removeIfEmpty(folder: string): Promise<boolean> {
  if ((await readdir(folder)).length > 0) return false
  await rmdir(folder)
  return true
}

async function findInLayers(layers: readonly string[], path: string): Promise<Stats | undefined> {
  for (const layer of layers) {
    const stat = await find(join(layer, path))
    // overlayfs marks a deleted file with a whiteout: a character device with device number 0.
    if (stat !== undefined) return stat.isCharacterDevice() && stat.rdev === 0 ? undefined : stat
  }
  return undefined
}

function find(path: string): Promise<Stats | undefined> {
  return lstat(path).catch(() => undefined)
}
