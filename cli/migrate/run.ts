/** Holds what the steps of a migration work with, and lets them wait for a condition. */
import { SwarmError } from '../../lib/errors.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'
import type { Progress } from '../machine/progress.ts'
import type { Docker } from './docker.ts'
import type { Options } from './options.ts'

const POLL_INTERVAL_MS = 250

export type Run = {
  readonly world: World
  readonly docker: Docker
  /** The client of tsswarm. */
  readonly client: Client
  readonly options: Options
  readonly progress: Progress
  /** Ctrl-C aborts this signal. */
  readonly signal: AbortSignal
}

/**
 * Waits until `findObstacle` returns undefined. Throws its last answer when the user's timeout has
 * passed. A daemon that does not answer is an obstacle too.
 */
export async function until(
  { world, options, signal }: Run,
  findObstacle: () => Promise<string | undefined>,
): Promise<void> {
  const endMs = world.nowMs() + options.timeoutMs
  for (;;) {
    signal.throwIfAborted()
    const obstacle = await findObstacle().catch((error: unknown) => {
      if (error instanceof SwarmError && error.code === 'unavailable') return error.message
      throw error
    })
    if (obstacle === undefined) return
    if (world.nowMs() > endMs) throw new SwarmError('deadline-exceeded', `timed out: ${obstacle}`)
    await world.sleep(POLL_INTERVAL_MS, signal)
  }
}

export function ignoreMissing(error: unknown): undefined {
  if (!(error instanceof SwarmError) || error.code !== 'not-found') throw error
}

/** Returns the reason if a daemon has answered with a refusal. Throws any other error again. */
export function reasonOf(error: unknown): string {
  if (!(error instanceof DaemonRefusal)) throw error
  return error.refusal.message
}
