/**
 * An entry is the daemon's state for one `docker run` container. Only the container's record is
 * stored. The other fields start afresh when the daemon restarts. `table.ts` holds all entries.
 */

import { SwarmError } from '../../../lib/errors.ts'
import type { Healthcheck } from '../../../proto/gen/specs.ts'
import {
  emptyStandaloneOptions,
  type StandaloneContainer,
  type StandaloneOptions,
  type StandaloneStatus,
} from '../../../proto/gen/standalone.ts'
import type { HealthMonitor } from '../../runtime/health.ts'
import { isAlive, statusOf } from '../model/container-state.ts'

export type Entry = {
  readonly id: string
  container: StandaloneContainer
  /** Users see only the containers that are `listed`. */
  presence: 'creating' | 'listed' | 'removed'
  /** Whether the record's file is being deleted. A later change must not bring the file back. */
  isErased: boolean
  /** The record that the current turn is working toward. Its addresses are reserved. */
  draft: StandaloneContainer | undefined
  /** The jobs that have asked for a turn on this container. It is the turn of the first one. */
  readonly turns: number[]
  /** Whether a user is stopping the container. The restart policy must then not start it again. */
  isEnding: boolean
  /** The latest delay before a restart, or 0 if the policy has not restarted the container yet. */
  delayMs: number
  /** When the restart policy starts the container, on the monotonic clock. */
  restartMs: number | undefined
  imageCheck: Healthcheck | undefined
  /** Undefined unless the container runs and has a health check. */
  monitor: HealthMonitor | undefined
  /** The requests of the clients that read the container's output. */
  readonly readers: Set<number>
}

export function newEntry(container: StandaloneContainer, presence: Entry['presence']): Entry {
  return {
    id: container.id,
    container,
    presence,
    isErased: false,
    draft: undefined,
    turns: [],
    isEnding: false,
    delayMs: 0,
    restartMs: undefined,
    imageCheck: undefined,
    monitor: undefined,
    readers: new Set(),
  }
}

export function getStatus({ container }: Entry): StandaloneStatus {
  return statusOf(container)
}

/** Whether the container has a process, either running or paused. */
export function hasProcess(entry: Entry): boolean {
  return isAlive(getStatus(entry))
}

export function getOptions({ container }: Entry): StandaloneOptions {
  return container.options ?? emptyStandaloneOptions
}

/** Whether the container's removal is complete, including that of its volumes. */
export function isGone({ presence, turns }: Entry): boolean {
  return presence === 'removed' && turns.length === 0
}

/** Throws a SwarmError if the container was removed while a request waited. */
export function refuseRemoved({ id, presence }: Entry): void {
  if (presence === 'removed') throw newMissing(id)
}

export function newMissing(id: string): SwarmError {
  return new SwarmError('not-found', `No such container: ${id}`)
}

/** Returns an error that the API maps to HTTP status 409, as Docker does. */
export function newConflict(message: string): SwarmError {
  return new SwarmError('already-exists', message)
}
