/** Lists it as a weakness if each update interrupts a service, and its owner could change that. */
import { findPause } from '../succession/pause.ts'
import type { Finding } from './finding.ts'
import type { Subject } from './restart.ts'
import type { Survey } from './survey.ts'

export function judgeUpdates({ view }: Survey, { service, running }: Subject): readonly Finding[] {
  const pause = findPause(view, service, running)
  if (pause?.kind !== 'avoidable') return []
  // No command is offered, because only the program's owner knows whether two tasks are safe.
  const Message = `${pause.text}: set the update order to stop-first to accept the pause, or to start-first if two tasks can safely run at once`
  return [{ weakness: { Kind: 'update-pause', Message, Command: '' } }]
}
