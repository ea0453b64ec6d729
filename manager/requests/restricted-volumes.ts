/** Authorises what callers with limited rights do with volumes, for `restricted-write.ts`. */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { BackupDestination, BackupSettings, ServiceSpec } from '../../proto/gen/specs.ts'
import type { SwarmVolume, VolumeChange } from '../../proto/gen/volumes.ts'
import { findRepositoryKind, listSecretNames } from '../../rules/volume-settings.ts'
import {
  type ApiCaller,
  checkMay,
  isInScope,
  isScoped,
  type Permission,
} from '../model/access/access.ts'
import { checkGrants, isOwnName, listNeededGrants } from '../model/access/grants.ts'
import { listVersions } from '../model/references.ts'
import { findVolume, listUserServices } from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

export function getVolumePermission({ action }: VolumeChange): Permission {
  if (action?.kind === 'backup') return 'data:backup'
  return action?.kind === 'discard' || action?.kind === 'forget' ? 'data:delete' : 'data:update'
}

/** Runs before the handler, whose errors would describe a volume that the caller may not see. */
export function checkVolumeRequest(view: View, caller: ApiCaller, request: VolumeChange): void {
  const { name, action } = request
  const volume = checkReachable(view, caller, name)
  const stored = volume?.settings?.backup
  const services = listUserServices(view, volume === undefined ? [] : [volume])
  const specs = services.flatMap(({ spec }) => spec ?? [])
  const what = `change volume ${name}`
  if (action?.kind === 'set')
    checkBackup(view, caller, { was: stored, is: action.set.backup, specs })
  if (action?.kind === 'backup')
    checkBackup(view, caller, { was: stored, is: action.backup.settings, specs })
  if (action?.kind === 'restore') {
    checkReachable(view, caller, action.restore.sourceName)
    checkGrants(caller, listDestinationGrants(view, caller, action.restore.destination), what)
  }
  // Files of the caller's choice can be code that a privileged service runs.
  if (action?.kind === 'restore' || action?.kind === 'adopt')
    checkGrants(
      caller,
      specs.flatMap(({ task }) => listNeededGrants(view, caller, task)),
      what,
    )
}

/** Checks the settings that a service declares, if they are new. */
export function checkDeclared(
  view: View,
  caller: ApiCaller,
  was: ServiceSpec | undefined,
  is: ServiceSpec,
): void {
  for (const { source, settings } of is.volumes) {
    const before = was?.volumes.find((each) => each.source === source)?.settings
    if (isEqual(before, settings)) continue
    checkMay(caller, 'data:update')
    checkBackup(view, caller, { was: before?.backup, is: settings?.backup, specs: [is] })
    checkGrants(caller, listNeededGrants(view, caller, is.task), `change volume ${source}`)
  }
}

/** A volume that a caller with a scope creates gets the labels that put it into that scope. */
export function withScopeLabels(caller: ApiCaller, change: Change): Change {
  if (change.table !== 'volumes' || change.kind !== 'create') return change
  const { name, labels } = change.object
  if (isInScope(caller, labels)) return change
  const stack = caller.stacks.findLast((each) => name.startsWith(`${each}_`)) ?? caller.stacks[0]
  const own = stack === undefined ? caller.labels : new Map([[STACK_LABEL, stack]])
  return { ...change, object: { ...change.object, labels: own } }
}

/** Returns the grants that a caller needs to read from or write to a destination. */
export function listDestinationGrants(
  view: View,
  caller: ApiCaller,
  destination: BackupDestination | undefined,
): readonly string[] {
  if (destination === undefined) return []
  const { repository } = destination
  const secrets = listSecretNames(destination).filter(
    (name) =>
      !isInScope(caller, listVersions(view, 'secret', name).at(-1)?.spec?.annotations?.labels),
  )
  // The node reaches the place as root, from its own network.
  const place =
    findRepositoryKind(repository) === 'folder' ? `host-path=${repository}` : 'remote-volumes'
  return [
    repository.endsWith(':ro') ? 'host-path' : place,
    ...secrets.map((name) => `secret=${name}`),
  ]
}

function checkReachable(view: View, caller: ApiCaller, name: string): SwarmVolume | undefined {
  const volume = findVolume(view, name)
  if (volume !== undefined && !isInScope(caller, volume.labels))
    throw new SwarmError('not-found', `volume ${name} has no home`)
  if (volume === undefined && isScoped(caller) && !isOwnName(view, caller, name))
    checkGrants(caller, [`volume=${name}`], `use volume ${name}`)
  return volume
}

type BackupChange = {
  readonly was: BackupSettings | undefined
  readonly is: BackupSettings | undefined
  /** The services in whose tasks a command may run. */
  readonly specs: readonly ServiceSpec[]
}

function checkBackup(view: View, caller: ApiCaller, { was, is, specs }: BackupChange): void {
  if (is === undefined || isEqual(was, is)) return
  checkMay(caller, 'data:backup')
  // A shorter retention deletes backups.
  if (is.keep !== undefined && !isEqual(was?.keep, is.keep)) checkMay(caller, 'data:delete')
  if (!isEqual(was?.destination, is.destination))
    checkGrants(caller, listDestinationGrants(view, caller, is.destination), 'send backups there')
  if (is.command.length === 0 || isEqual([was?.command, was?.service], [is.command, is.service]))
    return
  // A command is code in the service's container, so it needs the rights to change that code.
  for (const { annotations, task } of specs) {
    checkMay(caller, 'service:update', annotations?.labels ?? new Map())
    checkGrants(caller, listNeededGrants(view, caller, task), 'run a command for a backup')
  }
}
