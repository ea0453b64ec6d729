/** Finds the destinations of notifications that fail or are paused. */
import type { Destination } from '../../proto/gen/notify.ts'
import { getProblemKey } from '../model/notify/destinations.ts'
import type { Facts } from './facts.ts'
import { type Problem, SWARM } from './problem.ts'

/** A server that limits its rate refuses a few attempts in a row. */
const DELAY_MS = 15_000

export function findNotificationProblems({ view }: Facts): readonly Problem[] {
  return [...view.destinations.list()].flatMap((destination) => findProblem(destination) ?? [])
}

function findProblem(destination: Destination): Problem | undefined {
  const { spec, isPaused, failure, dropped } = destination
  const name = spec?.name
  const about = { key: getProblemKey(destination), check: 'notifications', subject: SWARM } as const
  const isBeat = spec?.type === 'heartbeat'
  if (isPaused)
    return {
      ...about,
      severity: 'warning',
      title: isBeat
        ? `the heartbeat to ${name} is paused`
        : `the notifications to ${name} are paused`,
      cause: 'the swarm was restored from a backup',
      fix: `if it replaces the original, run 'tsswarm notify resume ${name}'`,
    }
  if (failure === undefined || (failure.count < 2 && dropped === 0)) return undefined
  return {
    ...about,
    severity: 'problem',
    title: `${isBeat ? 'the heartbeat does' : 'notifications do'} not reach ${name}`,
    cause: failure.error,
    fix: `remove the cause and run 'tsswarm notify test ${name}', or remove the destination with 'tsswarm notify rm ${name}'`,
    delayMs: DELAY_MS,
  }
}
