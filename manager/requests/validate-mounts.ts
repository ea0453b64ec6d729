/**
 * Validates combinations of mount options. Docker checks these only when it creates a container,
 * but tsswarm already checks them when a service is created or updated. The error messages match
 * Docker's. Node-specific conditions, such as whether a directory exists, are checked later on the
 * node.
 */
import { refusal, type SwarmError } from '../../lib/errors.ts'
import type { Mount } from '../../proto/gen/specs.ts'
import { findVolumeDevice } from '../../rules/volume-options.ts'

export function checkMountDetails(mount: Mount): void {
  const { source, readOnly, volumeSubpath: subpath } = mount
  if (mount.readOnlyNonRecursive && mount.readOnlyForceRecursive)
    throw refusal(
      'mount options conflict: ReadOnlyNonRecursive && BindOptions.ReadOnlyForceRecursive',
    )
  for (const [name, isSet] of [
    ['ReadOnlyNonRecursive', mount.readOnlyNonRecursive],
    ['ReadOnlyForceRecursive', mount.readOnlyForceRecursive],
  ] as const)
    if (isSet && !readOnly)
      throw refusal(`mount options conflict: !ReadOnly && BindOptions.${name}`)
  if (subpath !== '' && source === '')
    throw invalidVolume('must not set Subpath when using anonymous volumes')
  if (subpath !== '' && !isLocal(subpath))
    throw invalidVolume('subpath must be a relative path within the volume')
  for (const [key, value] of mount.volumeLabels)
    if (key === '' || `${key}${value}`.includes('\0'))
      throw invalidVolume(`label "${key}" must have a name, and no zero byte`)
  findVolumeDevice(mount.volumeOptions)
}

/**
 * Returns whether a relative path stays within its base directory after resolving `..`. The check
 * is purely lexical and does not access the file system.
 */
export function isLocal(path: string): boolean {
  if (path.startsWith('/') || path.includes('\0')) return false
  let depth = 0
  for (const name of path.split('/')) {
    if (name === '..') depth -= 1
    else if (name !== '' && name !== '.') depth += 1
    if (depth < 0) return false
  }
  return true
}

function invalidVolume(reason: string): SwarmError {
  return refusal(`invalid mount config for type "volume": ${reason}`)
}
