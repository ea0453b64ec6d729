/** Converts the volumes and the tmpfs mounts of a Compose service to the API's format. */

import { findSize } from '../../lib/compose/amounts.ts'
import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { DOCKER_SOCKETS } from '../../lib/docker/defaults.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import {
  nameOfObject,
  note,
  type Rule,
  refuse,
  type ServiceContext,
  unlessEmpty,
} from './mapping.ts'

const MOUNTS = ['TaskTemplate', 'ContainerSpec', 'Mounts']

const SOCKET_NOTE =
  "is tsswarm's API on the task's node. Even with :ro, it gives root access to that node, and on a manager to all nodes. It lists only that node's containers, and those that it starts can join only networks with attachable: true"

/** The API's bind options for each way to treat the mounts below a bind mount's source. */
export const RECURSIVE_MODES: Readonly<Record<string, JsonObject>> = {
  enabled: {},
  disabled: { NonRecursive: true },
  writable: { ReadOnlyNonRecursive: true },
  readonly: { ReadOnlyForceRecursive: true },
}

export const mapVolumes: Rule = (value, context) => [
  [
    MOUNTS,
    // Each mount copies its volume's labels, so charge it before the next one is created.
    mapOrRefuse(listAt(value), (volume, index) =>
      context.project.budget.spendJson(toMount(volume, ['volumes', String(index)], context)),
    ),
  ],
]

function toMount(volume: Json, path: readonly string[], context: ServiceContext): JsonObject {
  const type = textAt(volume, 'type')
  if (type !== 'bind' && type !== 'volume' && type !== 'tmpfs')
    throw refuse(
      context,
      path,
      `mounts of type ${type} are not supported: use bind, volume or tmpfs`,
    )
  const target = textAt(volume, 'target')
  if (!target.startsWith('/'))
    throw refuse(context, path, `the target "${target}" must be an absolute path`)
  if (at(volume, 'consistency') !== undefined)
    note(context, 'volumes.consistency', 'has no effect on Linux')
  const isReadOnly = at(volume, 'read_only') === true ? true : undefined
  const mount = { Type: type, Target: target, ReadOnly: isReadOnly }
  if (type === 'bind' && DOCKER_SOCKETS.includes(textAt(volume, 'source')))
    note(context, "Docker's socket", SOCKET_NOTE)
  if (type === 'bind')
    return compact({
      ...mount,
      Source: textAt(volume, 'source'),
      BindOptions: unlessEmpty(bindOptions(volume, context)),
    })
  if (type === 'volume') return compact({ ...mount, ...namedVolume(volume, path, context) })
  const size = textAt(volume, 'tmpfs', 'size')
  const options = compact({
    SizeBytes: size === '' ? undefined : Number(size),
    Mode: at(volume, 'tmpfs', 'mode'),
  })
  return compact({ ...mount, TmpfsOptions: unlessEmpty(options) })
}

function bindOptions(volume: Json, context: ServiceContext): JsonObject {
  if (at(volume, 'bind', 'selinux') !== undefined)
    note(context, 'volumes.bind.selinux', 'has no effect: nodes do not change labels of files')
  const isCreated =
    at(volume, 'bind') !== undefined && at(volume, 'bind', 'create_host_path') !== false
  return compact({
    Propagation: at(volume, 'bind', 'propagation'),
    CreateMountpoint: isCreated ? true : undefined,
    ...RECURSIVE_MODES[textAt(volume, 'bind', 'recursive')],
  })
}

/**
 * Converts a named volume mount. The volume is created on each node that needs it, with the
 * settings from the file's `volumes` section.
 */
function namedVolume(volume: Json, path: readonly string[], context: ServiceContext): JsonObject {
  const key = textAt(volume, 'source')
  const settings = key === '' ? undefined : at(context.project.model, 'volumes', key)
  const isExternal = at(settings, 'external') === true
  const driver = textAt(settings, 'driver') || 'local'
  if (key === '' && at(volume, 'volume', 'subpath') !== undefined)
    throw refuse(context, path, 'a volume without a name has no subpath')
  const labels = {
    ...objectAt(settings, 'labels'),
    ...objectAt(volume, 'volume', 'labels'),
    [STACK_LABEL]: context.stack,
  }
  const driverOptions = objectAt(settings, 'driver_opts')
  const hasDriver = driver !== 'local' || Object.keys(driverOptions).length > 0
  const options = compact({
    NoCopy: at(volume, 'volume', 'nocopy'),
    Subpath: at(volume, 'volume', 'subpath'),
    Labels: isExternal || key === '' ? undefined : labels,
    DriverConfig: hasDriver ? { Name: driver, Options: driverOptions } : undefined,
  })
  return {
    Source: key === '' ? undefined : nameOfObject(context, 'volumes', key),
    VolumeOptions: unlessEmpty(options),
  }
}

/** These options of a tmpfs need no value. Those that the spec does not mention are defaults. */
const TMPFS_FLAGS = ['ro', 'rw', 'exec', 'noexec', 'nosuid', 'nodev', 'relatime', 'defaults', '']

export const mapTmpfs: Rule = (value, context) => [
  [
    MOUNTS,
    textsAt(value).flatMap((text, index) => (text === '' ? [] : [toTmpfs(text, index, context)])),
  ],
]

/** Converts a tmpfs mount in the format of `docker run --tmpfs`: `PATH[:OPTIONS]`. */
function toTmpfs(text: string, index: number, context: ServiceContext): JsonObject {
  const [target = '', rest = ''] = text.split(':')
  const options = rest.split(',')
  const isOn = (on: string, off: string): boolean =>
    options.lastIndexOf(on) > options.lastIndexOf(off)
  const settings: Record<string, Json> = {}
  const words = isOn('exec', 'noexec') ? [['exec']] : []
  for (const option of options) {
    const [name = '', amount = ''] = option.split('=')
    const size = name === 'size' ? findSize(amount) : undefined
    if (size !== undefined) settings['SizeBytes'] = size
    else if (/^mode=[0-7]{1,5}$/.test(option)) settings['Mode'] = Number.parseInt(amount, 8)
    else if (/^[ug]id=\d+$/.test(option)) words.push([name, amount])
    else if (!TMPFS_FLAGS.includes(option))
      throw refuse(
        context,
        ['tmpfs', String(index)],
        `the option "${option}" is not supported: use size=64m, mode=1777, uid=1000, gid=1000, ro and exec`,
      )
  }
  return compact({
    Type: 'tmpfs',
    Target: target,
    ReadOnly: isOn('ro', 'rw') || undefined,
    TmpfsOptions: unlessEmpty(compact({ ...settings, Options: unlessEmpty(words) })),
  })
}
