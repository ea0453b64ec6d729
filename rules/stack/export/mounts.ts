/** Converts a service's mounts back to Compose format. */

import { PREVIEW_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
} from '../../../lib/json/json.ts'
import { unlessEmpty } from '../mapping.ts'
import type { Names } from './names.ts'

/** The entries of the exported Compose file's `volumes` section, by key. */
export type VolumeSections = Map<string, JsonObject>

const RECURSIVE: readonly (readonly [string, string])[] = [
  ['NonRecursive', 'disabled'],
  ['ReadOnlyNonRecursive', 'writable'],
  ['ReadOnlyForceRecursive', 'readonly'],
]

/**
 * Returns a Compose service's `volumes` and `tmpfs` values. A tmpfs mount with `exec` or an owner
 * goes under `tmpfs`, because only that short syntax can express them.
 */
export function exportMounts(
  mounts: readonly Json[],
  names: Names,
  volumes: VolumeSections,
): JsonObject {
  const isShort = (mount: Json): boolean => listAt(mount, 'TmpfsOptions', 'Options').length > 0
  return compact({
    volumes: unlessEmpty(
      mounts.filter((mount) => !isShort(mount)).map((mount) => exportMount(mount, names, volumes)),
    ),
    tmpfs: unlessEmpty(mounts.filter(isShort).map(exportTmpfs)),
  })
}

function exportMount(mount: Json, names: Names, volumes: VolumeSections): Json {
  const type = textAt(mount, 'Type')
  const head = { type, target: textAt(mount, 'Target'), read_only: at(mount, 'ReadOnly') }
  if (type === 'tmpfs') {
    const size = numberAt(mount, 'TmpfsOptions', 'SizeBytes')
    const tmpfs = compact({
      size: size === 0 ? undefined : size,
      mode: at(mount, 'TmpfsOptions', 'Mode'),
    })
    return compact({ ...head, tmpfs: unlessEmpty(tmpfs) })
  }
  const source = textAt(mount, 'Source')
  if (type === 'bind') {
    const options = at(mount, 'BindOptions')
    const bind = compact({
      propagation: at(options, 'Propagation'),
      create_host_path: at(options, 'CreateMountpoint') === true,
      recursive: RECURSIVE.find(([member]) => at(options, member) === true)?.[1],
    })
    return compact({ ...head, source, bind })
  }
  const options = at(mount, 'VolumeOptions')
  const volume = compact({ nocopy: at(options, 'NoCopy'), subpath: at(options, 'Subpath') })
  const key = source === '' ? undefined : names.keyOf(source)
  if (key !== undefined && !volumes.has(key)) volumes.set(key, exportVolume(source, options))
  return compact({ ...head, source: key, volume: unlessEmpty(volume) })
}

/**
 * Returns a volume's entry for the exported Compose file. A volume without a stack label was
 * created separately, so it is marked as `external`.
 */
function exportVolume(name: string, options: Json): JsonObject {
  const { [STACK_LABEL]: stack, [PREVIEW_LABEL]: _preview, ...labels } = objectAt(options, 'Labels')
  if (stack === undefined) return { name, external: true }
  const driverOptions = objectAt(options, 'DriverConfig', 'Options')
  return compact({
    name,
    labels: unlessEmpty(labels),
    driver:
      textAt(options, 'DriverConfig', 'Name') ||
      (Object.keys(driverOptions).length > 0 ? 'local' : undefined),
    driver_opts: unlessEmpty(driverOptions),
  })
}

function exportTmpfs(mount: Json): string {
  const size = numberAt(mount, 'TmpfsOptions', 'SizeBytes')
  const mode = numberAt(mount, 'TmpfsOptions', 'Mode')
  const options = [
    ...listAt(mount, 'TmpfsOptions', 'Options').map((words) => listAt(words).join('=')),
    at(mount, 'ReadOnly') === true ? 'ro' : '',
    size === 0 ? '' : `size=${size}`,
    mode === 0 ? '' : `mode=${mode.toString(8)}`,
  ]
  return `${textAt(mount, 'Target')}:${options.filter((option) => option !== '').join(',')}`
}
