/**
 * Replaces a manager's damaged or outdated Raft log with a copy from the other managers (`tsswarm
 * daemon --rebuild`, docs/disasters.md). There are two steps:
 * 1. The Raft group gives the manager a new Raft id. This needs a leader. If it fails, nothing
 *    changes.
 * 2. The old log is moved aside. It is never deleted.
 *
 * After a crash, the user can rerun the command. `manager/member-join.ts` decides whether the group
 * accepts the new member.
 */
import { existsSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { syncFolder } from '../../lib/io/safe-file.ts'
import type { Log } from '../../lib/log.ts'
import type { Identity } from '../identity/identity.ts'
import { LOG_FOLDER, SET_ASIDE_PREFIX } from '../io/log-folder.ts'

/**
 * Returns the addresses of the managers to copy the Raft log from. Throws if this node is not a
 * manager or knows of no other manager.
 */
export function listRebuildSources(identity: Identity | undefined): readonly string[] {
  if (identity === undefined)
    throw new SwarmError(
      'failed-precondition',
      '--rebuild: this node is not in a swarm, so there is nothing to rebuild: start the daemon without it',
    )
  if (identity.claims.role !== 'manager')
    throw new SwarmError(
      'failed-precondition',
      '--rebuild: this node is a worker and has no log: start the daemon without it',
    )
  const own = identity.record.advertiseAddr
  const others = identity.record.managers.filter((addr) => addr !== own)
  if (others.length === 0)
    throw new SwarmError(
      'failed-precondition',
      '--rebuild: this node does not know of another manager to copy the log from: ' +
        'restore raft/ and identity/ from a backup made together, or leave with --force and run init again',
    )
  return others
}

/** Returns an error that tells the operator why this manager could not rejoin the Raft group. */
export function newRebuildRefusal(sources: readonly string[], cause: unknown): SwarmError {
  const said = messageOf(cause)
  return new SwarmError(
    'failed-precondition',
    '--rebuild: the other managers did not readmit this manager, and nothing was changed: ' +
      `they need a quorum without this manager (asked ${sources.join(', ')}: ${said}); ` +
      'start them first, or see docs/disasters.md if they are gone for good',
    { cause },
  )
}

/**
 * Moves the Raft log aside with a durable rename, so that the manager can start with an empty one.
 * Returns the new path of the old log.
 */
export function setLogAside(
  stateDirectory: string,
  options: { readonly wallMs: number; readonly log: Log },
): string | undefined {
  const from = join(stateDirectory, LOG_FOLDER)
  if (!existsSync(from)) return undefined
  const to = findFreePath(stateDirectory, formatTime(options.wallMs))
  renameSync(from, to)
  syncFolder(stateDirectory)
  options.log.warn({ path: to }, 'the old log was set aside and can be removed')
  return to
}

function findFreePath(stateDirectory: string, time: string): string {
  const base = join(stateDirectory, `${SET_ASIDE_PREFIX}${time}`)
  for (let count = 1; ; count++) {
    const path = count === 1 ? base : `${base}-${count}`
    if (!existsSync(path)) return path
  }
}

/** Formats a timestamp for use in a directory name, such as 20261121T150405Z. */
function formatTime(wallMs: number): string {
  return new Date(wallMs).toISOString().replace(/[-:]|\.\d+/g, '')
}
