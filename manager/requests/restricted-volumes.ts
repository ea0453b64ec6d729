/** Authorises what callers with limited rights do with volumes, for `restricted-write.ts`. */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { CheckpointChange } from '../../proto/gen/checkpoints.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import type { BackupDestination, BackupSettings, ServiceSpec } from '../../proto/gen/specs.ts'
import type { KeptCopy, SwarmVolume, VolumeChange, VolumeDiscard } from '../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { findRepositoryKind, listSecretNames } from '../../rules/volume-settings.ts'
import {
  type ApiCaller,
  checkMay,
  getCaller,
  isInScope,
  isScoped,
  newDenial,
  type Permission,
} from '../model/access/access.ts'
import { checkGrants, isOwnName, listNeededGrants } from '../model/access/grants.ts'
import { checkVolumeExpires } from '../model/access/previews-only.ts'
import { listStacksOfName } from '../model/access/stack-patterns.ts'
import { checkBackupSecret } from '../model/backup-schedule.ts'
import { listVersions } from '../model/references.ts'
import { listCopyGrants } from '../model/stack-settings/preview-data.ts'
import { listRemovedCopies } from '../model/volumes/copies.ts'
import { applyDeclared } from '../model/volumes/declared-settings.ts'
import { findVolume, mounterOf } from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import type { HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'

/** The stored volumes that a request can affect, and the services that mount their names. */
type Reach = {
  readonly name: string
  readonly volumes: readonly SwarmVolume[]
  readonly specs: readonly ServiceSpec[]
}

export function getVolumePermission({ action }: VolumeChange): Permission {
  if (action?.kind === 'backup') return 'data:backup'
  return ['discard', 'forget', 'remove'].includes(action?.kind ?? '')
    ? 'data:delete'
    : 'data:update'
}

/** Runs before the handler, whose errors would describe a volume that the caller may not see. */
export function checkVolumeRequest(view: View, caller: ApiCaller, request: VolumeChange): void {
  const { name, action } = request
  const reach = checkReachable(view, caller, name)
  for (const volume of reach.volumes) checkRemovedCopies(caller, volume, action)
  checkVolumeExpires(view, caller, request)
  // Unlike `volume rm`, which a scope may not use, this keeps nothing aside.
  if (action?.kind === 'forget' && action.forget.force && isScoped(caller))
    throw newDenial(
      caller,
      `may not delete the last copies of volume ${name}, because it has a scope: leave out --force, or ask an administrator`,
    )
  const was = reach.volumes[0]?.settings?.backup
  if (action?.kind === 'set') checkBackup(view, caller, reach, { was, is: action.set.backup })
  if (action?.kind === 'backup')
    checkBackup(view, caller, reach, { was, is: action.backup.settings ?? was })
  if (action?.kind === 'restore') {
    const { sourceName, destination, dataFrom } = action.restore
    checkGrants(
      caller,
      dataFrom.map((stack) => `data-from=${stack}`),
      'restore copied data',
    )
    const [source] = checkReachable(view, caller, sourceName).volumes
    if (!isEqual(destination, source?.settings?.backup?.destination))
      checkGrants(caller, listDestinationGrants(view, caller, destination), 'read backups there')
  }
  const { folder = '', replacesFolder } = (action?.kind === 'fill' && action.fill.files) || {}
  // If the volume replaces the folder, services read the caller's files in its place. The caller
  // therefore needs the grant to write to the folder.
  const access = replacesFolder ? '' : ':ro'
  if (folder !== '')
    checkGrants(
      caller,
      [folder.endsWith(':ro') ? 'host-path' : `host-path=${folder}${access}`],
      `import ${folder}`,
    )
  // Files of the caller's choice can be code that a privileged service runs.
  if (action?.kind === 'restore' || action?.kind === 'adopt' || action?.kind === 'fill')
    checkServices(view, caller, reach, `replace the data in volume ${name}`)
}

/** Returns the losses that a write accepts or inherits. Throws if it may not change such a volume. */
export function getAcceptedLosses(
  view: View,
  { acceptedLosses: outer = [], body }: WriteRequest,
  { acceptedLosses: inherited = [], wallMs }: HandlerContext,
): readonly string[] {
  const { identity, request } = body?.kind === 'restricted' ? body.restricted : {}
  const names = [...outer, ...(request?.acceptedLosses ?? [])]
  if (names.length === 0) return inherited
  const caller = identity && getCaller(view, identity, wallMs)
  if (caller !== undefined && !caller.isAdmin) {
    checkMay(caller, 'data:update')
    for (const name of names)
      try {
        checkReachable(view, caller, name)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        throw newDenial(caller, `may not accept the loss of volume ${name}`)
      }
  }
  return [...inherited, ...names]
}

/** A rewind of a stack is also checked as the rollback that it contains. */
export function checkCheckpointRequest(
  view: View,
  caller: ApiCaller,
  { volume, action }: CheckpointChange,
): void {
  checkMay(caller, action?.kind === 'rewind' ? 'data:update' : 'data:backup')
  if (volume !== '') checkReachable(view, caller, volume)
  for (const { volume: name } of action?.kind === 'rewind' ? action.rewind.sources : [])
    checkServices(
      view,
      caller,
      checkReachable(view, caller, name),
      `replace the data in volume ${name}`,
    )
}

/** The files of a removed volume stay in its scope, whoever has the name by now. */
function checkRemovedCopies(
  caller: ApiCaller,
  volume: SwarmVolume,
  action: VolumeChange['action'],
): void {
  const isNamed = (copy: KeptCopy, { nodeId, epoch }: VolumeDiscard): boolean =>
    (nodeId || copy.nodeId) === copy.nodeId && (epoch || copy.epoch) === copy.epoch
  const isMeant = (copy: KeptCopy): boolean => {
    if (action?.kind === 'discard') return isNamed(copy, action.discard)
    if (action?.kind !== 'adopt') return action?.kind === 'forget'
    const { empty, epoch } = action.adopt
    return !empty && (epoch > 0 || volume.nodeId === '') && isNamed(copy, action.adopt)
  }
  const foreign = listRemovedCopies(volume).find(
    (copy) => isMeant(copy) && !isInScope(caller, copy.removedLabels),
  )
  if (foreign !== undefined)
    throw newDenial(
      caller,
      `may not adopt or delete copy ${foreign.epoch} of volume ${volume.name}: it has the files of a removed volume outside its scope`,
    )
}

/** The volume's own destination needs no grant, because whoever chose it had one. */
export function checkBackupListing(
  view: View,
  caller: ApiCaller,
  name: string,
  destination: BackupDestination | undefined,
): void {
  const own = checkReachable(view, caller, name).volumes[0]?.settings?.backup?.destination
  if (!isEqual(own, destination))
    checkGrants(caller, listDestinationGrants(view, caller, destination), 'list backups there')
}

/** Checks the settings that a service declares, if they are new or gone. */
export function checkDeclared(
  view: View,
  caller: ApiCaller,
  was: ServiceSpec | undefined,
  is: ServiceSpec,
): void {
  const mounts = is.task?.container?.mounts ?? []
  for (const { source } of mounts.filter(({ type }) => type === 'volume')) {
    const [before, after] = [was, is].map(
      (spec) => spec?.volumes.find((each) => each.source === source)?.settings,
    )
    if (isEqual(before, after)) continue
    checkMay(caller, 'data:update')
    const reach = findDeclaredReach(view, is, source)
    checkUnshared(caller, reach)
    checkBackup(view, caller, reach, { was: before?.backup, is: after?.backup })
    // The declaration also acts on settings that no spec has any more.
    for (const volume of reach.volumes)
      checkBackup(view, caller, reach, {
        was: volume.settings?.backup,
        is: applyDeclared(volume, after)?.backup,
      })
    checkGrants(caller, listNeededGrants(view, caller, is.task), `change volume ${source}`)
  }
}

/** A volume that a caller with a scope creates gets the labels that put it into that scope. */
export function withScopeLabels(caller: ApiCaller, change: Change): Change {
  if (change.table !== 'volumes' || change.kind !== 'create') return change
  const { name, labels } = change.object
  if (isInScope(caller, labels)) return change
  const stack = listStacksOfName(caller.stacks, name)[0] ?? caller.stacks[0]
  const own = stack === undefined ? caller.labels : new Map([[STACK_LABEL, stack]])
  return { ...change, object: { ...change.object, labels: own } }
}

/** Returns the grants that a caller needs to read from or write to a destination. Throws if none suffice. */
function listDestinationGrants(
  view: View,
  caller: ApiCaller,
  destination: BackupDestination | undefined,
): readonly string[] {
  if (destination === undefined) return []
  const { repository } = destination
  for (const name of listSecretNames(destination)) checkBackupSecret(view, caller, 'use', name)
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

function checkReachable(view: View, caller: ApiCaller, name: string): Reach {
  const reach = findReach(view, name, (each) => each === name)
  const volume = findVolume(view, name)
  if (volume !== undefined && !isInScope(caller, volume.labels))
    throw new SwarmError('not-found', `volume ${name} has no home`)
  if (volume === undefined && isScoped(caller) && !isOwnName(view, caller, name))
    checkGrants(caller, [`volume=${name}`], `use volume ${name}`)
  checkGrants(caller, listCopyGrants(view, name), `use volume ${name}`)
  checkUnshared(caller, reach)
  return reach
}

/** A grant lets a caller mount the volume of another scope, but not change it. */
function checkUnshared(caller: ApiCaller, { name, volumes, specs }: Reach): void {
  const isOwn = volumes.length > 0 && volumes.every(({ labels }) => isInScope(caller, labels))
  if (!isOwn) checkScopes(caller, specs, `change volume ${name}`)
}

function checkScopes(caller: ApiCaller, specs: readonly ServiceSpec[], what: string): void {
  if (specs.some(({ annotations }) => !isInScope(caller, annotations?.labels)))
    throw newDenial(caller, `may not ${what}: a service outside its scope mounts it`)
}

/** Throws unless the caller could deploy each service that mounts the volume. */
function checkServices(view: View, caller: ApiCaller, { specs }: Reach, what: string): void {
  checkScopes(caller, specs, what)
  const grants = specs.flatMap(({ task }) => listNeededGrants(view, caller, task))
  checkGrants(caller, grants, what)
}

/** A template can yield any name that begins with its fixed part, now or after scaling. */
function findDeclaredReach(view: View, { annotations }: ServiceSpec, source: string): Reach {
  const named = source.replaceAll('{{.Service.Name}}', () => annotations?.name ?? '')
  const [fixed = '', template] = named.split('{{')
  return findReach(view, source, (name) =>
    template === undefined ? name === fixed : name.startsWith(fixed),
  )
}

function findReach(view: View, name: string, isMeant: (name: string) => boolean): Reach {
  const volumes = [...view.volumes.list()].filter((each) => !each.isForgotten && isMeant(each.name))
  const ids = new Set(
    volumes.flatMap(({ users, otherServiceIds }) => [
      ...users.map(({ serviceId }) => serviceId),
      ...otherServiceIds,
    ]),
  )
  const services = [...view.services.list()].filter(
    (service) =>
      ids.has(service.id) ||
      listVolumeMounts(mounterOf(service, 1)).some((mount) => isMeant(mount.name)),
  )
  return { name, volumes, specs: services.flatMap(({ spec }) => spec ?? []) }
}

function checkBackup(
  view: View,
  caller: ApiCaller,
  reach: Reach,
  { was, is }: Readonly<Record<'was' | 'is', BackupSettings | undefined>>,
): void {
  if (isEqual(was, is)) return
  checkMay(caller, 'data:backup')
  if (is === undefined) return
  const isElsewhere = !isEqual(was?.destination, is.destination)
  // A retention deletes backups, also in favour of newer ones that exclude the files.
  if (
    is.keep !== undefined &&
    (isElsewhere || !isEqual([was?.keep, was?.exclude], [is.keep, is.exclude]))
  )
    checkMay(caller, 'data:delete')
  if (isElsewhere)
    checkGrants(caller, listDestinationGrants(view, caller, is.destination), 'send backups there')
  if (is.command.length === 0 || isEqual([was?.command, was?.service], [is.command, is.service]))
    return
  // A command is code in a service's container, so it needs the rights to change that code.
  checkMay(caller, 'service:update')
  checkServices(view, caller, reach, `run a command for the backup of volume ${reach.name}`)
}
