/** The rules for creating a container's record, and for changing its name and its settings. */

import { isEqual } from '../../../lib/equal.ts'
import { refusal, withErrorContext } from '../../../lib/errors.ts'
import { emptyTask } from '../../../proto/gen/objects.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { isOnSwarm, withJoinedNetworks } from '../model/attachments.ts'
import type { StandaloneUpdate, WantedEndpoint } from '../model/requests.ts'
import { withEndpoints } from './addresses.ts'
import {
  type Entry,
  getOptions,
  hasProcess,
  newConflict,
  newEntry,
  refuseRemoved,
} from './entry.ts'
import { act, attempt, call, decide, fail, type Plan } from './job.ts'
import { reconnect, setNetworks, updateNames } from './networks.ts'
import { removeVolumes } from './removal.ts'
import { checkAttachments, hold } from './swarm-networks.ts'
import type { Table } from './table.ts'

const NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]+$/

/** Reserves the name and the addresses of a new container. */
export function reserve(
  table: Table,
  wanted: StandaloneContainer,
  endpoints: readonly WantedEndpoint[],
): Entry {
  refuseName(table, wanted.name)
  const entry = newEntry(withEndpoints(table, wanted, endpoints), 'creating')
  table.entries.set(entry.id, entry)
  return entry
}

export function create(table: Table, entry: Entry): Plan {
  const { id, container } = entry
  const { task = emptyTask } = container
  const creating = [
    ...(task.networks.length > 0 ? [setNetworks(table)] : []),
    call({ kind: 'prepare', task: withJoinedNetworks(task), options: getOptions(entry) }),
    call({ kind: 'create-record', container }),
  ]
  return [
    attempt(creating, (error) => [
      attempt([call({ kind: 'remove', id })]),
      ...removeVolumes(entry),
      act(() => table.forget(entry)),
      fail(error),
    ]),
    act(() => {
      entry.presence = 'listed'
      table.emit(entry, 'create')
    }),
  ]
}

export function rename(table: Table, entry: Entry, given: string): Plan {
  refuseRemoved(entry)
  const name = given.replace(/^\//, '')
  const { name: oldName, task = emptyTask } = entry.container
  if (name === '') throw refusal('Neither old nor new names may be empty')
  if (name === oldName) throw refusal('Renaming a container with the same name as its current name')
  withErrorContext('Error when allocating new name', () => refuseName(table, name))
  const serviceAnnotations = { name, labels: new Map<string, string>() }
  const renamed = { ...entry.container, name, task: { ...task, serviceAnnotations } }
  if (isOnSwarm(renamed)) checkAttachments(table, renamed)
  table.change(entry, renamed)
  return [
    ...(hasProcess(entry) ? updateNames(table, entry) : []),
    act(() => hold(table, entry)),
    act(() => table.emit(entry, 'rename', { oldName: `/${oldName}` })),
  ]
}

export function update(
  table: Table,
  entry: Entry,
  { resources, options: given, hostConfig }: StandaloneUpdate,
): Plan {
  refuseRemoved(entry)
  const { container } = entry
  const { spec } = container.task ?? emptyTask
  if (spec === undefined) return []
  // An update can remove `--link` entries, but never adds or restores one.
  const before = getOptions(entry)
  const links = before.links.filter((link) => given.links.some((each) => isEqual(each, link)))
  const removed = before.links.filter((link) => !links.includes(link))
  if (removed.length > 0)
    return [
      call({ kind: 'remove-link-variables', container, links: removed }),
      decide(() =>
        reconnect(table, entry, { ...container, hostConfig, options: { ...before, links } }),
      ),
    ]
  const options = { ...given, links }
  // runc cannot change the per-device I/O limits of a running container. It applies them only at
  // startup.
  if (hasProcess(entry) && !isEqual(before.resources?.blockLimits, options.resources?.blockLimits))
    throw refusal('the block device limits of a running container cannot change: stop it first')
  const task = { ...emptyTask, ...container.task, spec: { ...spec, resources } }
  return [
    call({ kind: 'update', task, options }),
    act(() => table.change(entry, { ...entry.container, task, options, hostConfig })),
    act(() => table.emit(entry, 'update')),
  ]
}

function refuseName(table: Table, name: string): void {
  if (!NAME.test(name))
    throw refusal(`Invalid container name (${name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed`)
  if (!table.listPlanned().some((container) => container.name === name)) return
  const id = table.list().find((container) => container.name === name)?.id ?? ''
  throw newConflict(
    `Conflict. The container name "/${name}" is already in use by container "${id}". You have to remove (or rename) that container to be able to reuse that name.`,
  )
}
