/** Adds what helps with a site that fails to the message about it: its last deployment, and its log. */
import { formatMilliseconds } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Revision, Service } from '../../proto/gen/objects.ts'
import { getReplicas } from '../model/autoscaling/replicas.ts'
import { isDeployed } from '../model/history/changes.ts'
import { formatNames } from '../model/routes/status.ts'
import { findStackName, listStackServices } from '../model/stacks.ts'
import type { ListedProblem } from '../problems/problem.ts'
import type { View } from '../store/view.ts'
import { abridge, joinLines, type Message } from './survey.ts'

/** The log is read when the message is sent, so the managers never store its lines. */
export function withOutage(view: View, problem: ListedProblem, message: Message): Message {
  const service = problem.isOutage && view.services.get(problem.subject.id)
  if (!service) return message
  const revision = findLastDeployment(view, service)
  const by = revision?.author ? `, by ${revision.author}` : ''
  const changes = revision?.changes[0] ? `: ${revision.changes.join('; ')}` : ''
  const line =
    revision &&
    `Last deployment: ${formatLead(problem.sinceMs - revision.createdMs)}${by}${changes}`
  return {
    ...message,
    text: joinLines([message.text, describeStopped(view, service), line]),
    logServiceId: service.id,
  }
}

/** A proxy fails with the service behind it, so the changes of the whole stack count. */
function findLastDeployment(view: View, service: Service): Revision | undefined {
  const others = listStackServices(view, findStackName(service) ?? '')
  const all = [service, ...others.filter(({ id }) => id !== service.id)].flatMap((each) => {
    const revision = each.history.find(isDeployed)
    const prefix = each === service ? '' : `${each.spec?.annotations?.name}: `
    return revision ? { revision, prefix } : []
  })
  const lastMs = Math.max(...all.map(({ revision }) => revision.createdMs))
  const last = all.filter(({ revision }) => revision.createdMs === lastMs)
  const changes = last.flatMap(({ revision, prefix }) =>
    revision.changes[0] ? prefix + revision.changes.join(', ') : [],
  )
  return last[0] && { ...last[0].revision, changes: abridge(changes) }
}

/** Names the stack's services that are scaled to 0, because `doctor` does not report those. */
function describeStopped(view: View, service: Service): string | undefined {
  const stopped = listStackServices(view, findStackName(service) ?? '')
    .filter((each) => each.spec?.mode?.kind === 'replicated' && getReplicas(each) === 0)
    .map(({ spec }) => spec?.annotations?.name ?? '')
  return stopped.length === 0 ? undefined : `Scaled to 0 in its stack: ${formatNames(stopped)}`
}

function formatLead(ms: number): string {
  if (ms < 0) return 'after the problem began'
  if (ms >= 2 * DAY_MS) return `${Math.floor(ms / DAY_MS)} days earlier`
  const unitMs = ms >= HOUR_MS ? MINUTE_MS : SECOND_MS
  return `${formatMilliseconds(Math.max(1, Math.round(ms / unitMs)) * unitMs)} earlier`
}
