/**
 * Converts what a Compose file says about its named volumes, `external` and `x-tsswarm`, to
 * declarations of the services that mount them. `rules/stack/export/volumes.ts` does the opposite.
 */

import { entriesOf, findNode } from '../../lib/compose/node.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { at, compact, type Json, listAt, objectAt, textAt } from '../../lib/json/json.ts'
import { type DeclarationJson, extensionPath, extensionsOf } from '../docker/extensions.ts'
import {
  applyAll,
  nameOfObject,
  nanoseconds,
  note,
  type ServiceContext,
  type StackContext,
  unlessEmpty,
} from './mapping.ts'

/** After this time without a manager, a node stops the tasks of a volume with automatic failover. */
const STOP_AFTER = '10s'

/** Adds the declarations of the service's volumes to its spec, or to that of one of its hooks. */
export function withVolumes(spec: Json, context: ServiceContext): Json {
  const declarations = listVolumeKeys(context.service).flatMap((key) => declare(key, context))
  // Two keys of the file can name the same volume.
  const bySource = new Map<string | undefined, DeclarationJson>()
  for (const each of declarations)
    bySource.set(each.Source, { ...bySource.get(each.Source), ...each })
  const failsOver = declarations.some((each) => each.Settings?.MaxLoss)
  const stopAfter = at(context.service, 'x-tsswarm', 'disconnect', 'stop_after') ?? STOP_AFTER
  return applyAll(spec, [
    [
      extensionPath('Volumes'),
      unlessEmpty(context.project.budget.spendJson([...bySource.values()])),
    ],
    [
      extensionPath('TaskTemplate', 'Disconnect', 'StopAfter'),
      failsOver ? nanoseconds(stopAfter) : undefined,
    ],
  ])
}

/** Adds a note for each volume whose settings reach no service. */
export function noteUnmounted({ project, notes }: StackContext): void {
  for (const [key, volume] of entriesOf(findNode(project.source, 'volumes')))
    if (findNode(volume, 'x-tsswarm') && at(project.model, 'volumes', key) === undefined)
      note({ notes, name: `volumes.${key}` }, 'x-tsswarm', 'has no effect: no service mounts it')
}

function listVolumeKeys(service: Json): readonly string[] {
  const mounts = listAt(service, 'volumes').filter((mount) => textAt(mount, 'type') === 'volume')
  return [...new Set(mounts.map((mount) => textAt(mount, 'source')))].filter(Boolean).sort()
}

function declare(key: string, context: StackContext): readonly DeclarationJson[] {
  const volume = at(context.project.model, 'volumes', key)
  const given = at(volume, 'x-tsswarm')
  const size = at(given, 'size')
  const settings = compact({
    PerNode: at(given, 'per_node'),
    Snapshots: at(given, 'snapshots'),
    Size: size === undefined ? undefined : Number(size),
    Standbys: at(given, 'standbys'),
    Mirrors: at(given, 'mirrors'),
    Interval: nanoseconds(at(given, 'interval')),
    MaxLoss: nanoseconds(at(given, 'max_loss')),
    KeepOld: nanoseconds(at(given, 'keep_old')),
    Backup: mapBackup(key, at(given, 'backup'), context),
    SingleWriter: at(given, 'single_writer'),
    Checkpoints: at(given, 'checkpoints'),
  })
  const declared = compact({ External: at(volume, 'external'), Settings: unlessEmpty(settings) })
  const Source = nameOfObject(context, 'volumes', key)
  return unlessEmpty(declared) === undefined
    ? []
    : [extensionsOf<'declaration'>({ Source, ...declared })]
}

function mapBackup(key: string, backup: Json, context: StackContext): Json {
  if (backup === undefined || backup === false) return backup
  const { project, stack } = context
  const path = ['volumes', key, 'x-tsswarm', 'backup']
  const secretOf = (member: string): string | undefined => {
    const secret = textAt(backup, member)
    if (secret === '') return undefined
    if (at(project.model, 'secrets', secret) === undefined)
      throw project.refuse([...path, member], `"${secret}" is not defined in secrets`)
    return nameOfObject(context, 'secrets', secret)
  }
  const service = textAt(backup, 'service')
  if (service !== '' && !listVolumeKeys(at(project.model, 'services', service)).includes(key))
    throw project.refuse(
      [...path, 'service'],
      `"${service}" is not an active service that mounts the volume`,
    )
  const destination = compact({
    Repository: at(backup, 'to'),
    PasswordSecret: secretOf('password_secret'),
    CredentialsSecret: secretOf('credentials_secret'),
  })
  const missing = ['to', 'password_secret'].find((member) => at(backup, member) === undefined)
  if (unlessEmpty(destination) !== undefined && missing !== undefined)
    throw project.refuse(path, `${missing} is missing`)
  const time = textAt(backup, 'at')
  const keep = objectAt(backup, 'keep')
  return compact({
    Destination: unlessEmpty(destination),
    Every: nanoseconds(at(backup, 'interval')),
    At: time === '' ? undefined : nanoseconds(`${time.replace(':', 'h')}m`),
    Keep:
      at(backup, 'keep') &&
      compact({
        Last: keep['last'],
        Hourly: keep['hourly'],
        Daily: keep['daily'],
        Weekly: keep['weekly'],
        Monthly: keep['monthly'],
      }),
    Command: at(backup, 'command') ?? undefined,
    Service: service === '' ? undefined : formatServiceName(stack, service),
    Stop: at(backup, 'stop'),
    Timezone: at(backup, 'timezone'),
    Timeout: nanoseconds(at(backup, 'timeout')),
    Exclude: at(backup, 'exclude'),
    CheckEvery: nanoseconds(at(backup, 'check_interval')),
  })
}
