/**
 * The rules for removing a container, at a user's request or after the exit of a `--rm` container.
 * The runtime's container goes first, then the record, and then the anonymous volumes.
 */

import { SIGKILL } from '../../../rules/signal.ts'
import { type Entry, getOptions, getStatus, hasProcess, newConflict } from './entry.ts'
import { stopChecks, watchHealth } from './health-checks.ts'
import { act, attempt, call, decide, fail, inTurn, type Plan, until } from './job.ts'
import { cancelRestart, end } from './stop.ts'
import type { Table } from './table.ts'

/**
 * How long to wait for clients to read the output of an exited `--rm` container before removing it.
 * A slow client could otherwise block the removal forever.
 */
const READ_MS = 10_000

type Removal = { readonly isForced: boolean; readonly hasVolumes: boolean }

export function remove(table: Table, entry: Entry, { isForced, hasVolumes }: Removal): Plan {
  if (table.isBeingRemoved(entry))
    throw newConflict(`removal of container ${entry.id} is already in progress`)
  if (!isForced) refuseRemoval(entry)
  return [
    ...cancelRestart(table, entry),
    decide(() => (hasProcess(entry) ? end(table, entry, { signal: SIGKILL, graceMs: 0 }) : [])),
    inTurn(entry, () => {
      // Check again, because the container might have started since the first check.
      if (!isForced) refuseRemoval(entry)
      return destroy(table, entry, hasVolumes)
    }),
  ]
}

/** Adds a job that removes an exited `--rm` container once clients have read its output. */
export function autoRemove(table: Table, entry: Entry): void {
  if (!getOptions(entry).autoRemove || hasProcess(entry)) return
  if (table.hasJob(entry, 'restart') || table.isBeingRemoved(entry)) return
  // A start that is already under way keeps the container.
  const removing = inTurn(entry, () => (hasProcess(entry) ? [] : destroy(table, entry, true)))
  table.addJob('auto-remove', entry, [
    until(() => entry.readers.size === 0, table.now.nowMs + READ_MS),
    table.orWarn(entry.id, 'could not remove a container', removing),
  ])
}

export function destroy(table: Table, entry: Entry, hasVolumes: boolean): Plan {
  const { id } = entry
  if (entry.presence === 'removed') return []
  stopChecks(table, entry)
  return [
    attempt([call({ kind: 'remove', id })], (error) => [
      act(() => watchHealth(table, entry)),
      fail(error),
    ]),
    act(() => {
      table.setAttachments(id, [])
      entry.isErased = true
    }),
    call({ kind: 'erase-record', id }),
    act(() => table.forget(entry)),
    ...(hasVolumes ? removeVolumes(entry) : []),
    act(() => table.emit(entry, 'destroy')),
  ]
}

/** Removes the container's anonymous volumes, except those that another container uses. */
export function removeVolumes({ container }: Entry): Plan {
  return container.anonymousVolumes.map((name) => attempt([call({ kind: 'remove-volume', name })]))
}

/** Throws a SwarmError if the container can only be removed by force. */
function refuseRemoval(entry: Entry): void {
  const { state } = getStatus(entry)
  if (!hasProcess(entry) && state !== 'restarting') return
  const advice =
    state === 'paused'
      ? 'Unpause and then stop the container before attempting removal or force remove'
      : 'Stop the container before attempting removal or force remove'
  throw newConflict(`You cannot remove a ${state} container ${entry.id}. ${advice}`)
}
