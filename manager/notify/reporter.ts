/**
 * A leader's Reporter decides which messages to queue. It compares the problems and results with the
 * stored reports, so it repeats a write that was lost, and a new leader repeats no message. It keeps
 * only timers, which a new leader begins again.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { emptyReportUpdate, type ReportUpdate } from '../../proto/gen/notify.ts'
import { isHeartbeat } from '../model/notify/destinations.ts'
import { surveyDeployments } from './deployments.ts'
import { surveyFailovers } from './failovers.ts'
import { surveyProblems } from './problems.ts'
import { QUORUM_REPORT_ID } from './quorum.ts'
import { surveyRuns } from './runs.ts'
import type { Survey } from './survey.ts'

const SURVEY_MS = SECOND_MS
/** Without a change or a timer, a survey can only find an old report to remove. */
const IDLE_SURVEY_MS = MINUTE_MS
const UPDATES_MAX = 20

export type Sight = Omit<Survey, 'destinations' | 'troubledIds' | 'hasLasted'>

export class Reporter {
  /** The monotonic time since which each key of `hasLasted` was asked about. */
  #timers = new Map<string, number>()
  #surveyedMs = -Infinity
  /** What the last survey has seen, if it has found nothing to do or to wait for. */
  #resting: Sight | undefined

  /** Returns the updates to store. The caller must not call again until it has the answer. */
  tick(sight: Sight, monotonicMs: number): readonly ReportUpdate[] {
    const { view, problems, isComplete } = sight
    const last = this.#resting
    const isIdle =
      last?.view.index === view.index &&
      last.problems === problems &&
      last.isComplete === isComplete
    if (monotonicMs - this.#surveyedMs < (isIdle ? IDLE_SURVEY_MS : SURVEY_MS)) return []
    this.#surveyedMs = monotonicMs
    const before = this.#timers
    this.#timers = new Map()
    const hasLasted = (key: string, ms: number): boolean => {
      const sinceMs = before.get(key) ?? monotonicMs
      this.#timers.set(key, sinceMs)
      return monotonicMs - sinceMs >= ms
    }
    const destinations = [...view.destinations.list()].filter(
      (each) => !each.isPaused && !isHeartbeat(each),
    )
    const troubledIds = new Set(
      problems
        .flatMap((problem) => [problem, ...problem.consequences])
        .flatMap(({ severity, subject }) => (severity === 'problem' ? subject.id : [])),
    )
    const updates = listUpdates({ ...sight, destinations, troubledIds, hasLasted })
    this.#resting = updates.length === 0 && this.#timers.size === 0 ? sight : undefined
    return updates.slice(0, UPDATES_MAX)
  }

  /** Lets the next survey begin at once, because the stored updates may lead to further ones. */
  stored(): void {
    this.#surveyedMs = -Infinity
  }
}

function listUpdates(survey: Survey): readonly ReportUpdate[] {
  const { view, destinations } = survey
  if (destinations.length === 0)
    return [...view.destinations.list()].every(isHeartbeat) ? listRemovals(survey, []) : []
  const all = [
    surveyFailovers(survey),
    surveyDeployments(survey),
    surveyRuns(survey),
    surveyProblems(survey),
  ]
  const neededIds = [QUORUM_REPORT_ID, ...all.flatMap((each) => each.neededIds)]
  // Results are stored first, because they can make the message about a problem needless.
  return all.find(({ updates }) => updates.length > 0)?.updates ?? listRemovals(survey, neededIds)
}

function listRemovals({ view }: Survey, neededIds: readonly string[]): readonly ReportUpdate[] {
  const needed = new Set(neededIds)
  return [...view.reports.list()]
    .filter(({ id }) => !needed.has(id))
    .map(({ id, meta }) => ({ ...emptyReportUpdate, id, version: meta?.version ?? 0 }))
}
