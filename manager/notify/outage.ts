/** Adds what helps with a site that fails to the message about it: its last deployment, and its log. */
import { formatMilliseconds } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { FAILING_ROUTES_SINCE, supportsVersion } from '../model/cluster-version.ts'
import { isDeployed } from '../model/history/changes.ts'
import type { ListedProblem } from '../problems/problem.ts'
import type { View } from '../store/view.ts'
import { joinLines, type Message } from './survey.ts'

/** The log is read when the message is sent, so the managers never store its lines. */
export function withOutage(view: View, problem: ListedProblem, message: Message): Message {
  const service = problem.isOutage && view.services.get(problem.subject.id)
  if (!service) return message
  const revision = service.history.find(isDeployed)
  const by = revision?.author ? `, by ${revision.author}` : ''
  const changes = revision?.changes[0] ? `: ${revision.changes.join(', ')}` : ''
  const line =
    revision &&
    `Last deployment: ${formatLead(problem.sinceMs - revision.createdMs)}${by}${changes}`
  const logServiceId = supportsVersion(view, FAILING_ROUTES_SINCE) ? service.id : ''
  return { ...message, text: joinLines([message.text, line]), logServiceId }
}

function formatLead(ms: number): string {
  if (ms < 0) return 'after the problem began'
  if (ms >= 2 * DAY_MS) return `${Math.floor(ms / DAY_MS)} days earlier`
  const unitMs = ms >= HOUR_MS ? MINUTE_MS : SECOND_MS
  return `${formatMilliseconds(Math.max(1, Math.round(ms / unitMs)) * unitMs)} earlier`
}
