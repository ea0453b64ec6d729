/**
 * Reports the start and the end of the problems that `manager/problems` lists. Warnings give no
 * message. A problem ends only after it has been gone for a while, and after much longer if it has
 * come back before. So a problem that flaps gives at most three messages until it is really over.
 */
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import {
  type Destination,
  emptyReport,
  type NoticeKind,
  type Report,
  type ReportUpdate,
} from '../../proto/gen/notify.ts'
import { wantsMirror } from '../../rules/volume-settings.ts'
import { getProblemKey } from '../model/notify/destinations.ts'
import { isNodeUp } from '../model/volumes/homes.ts'
import { hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import {
  describeProblem,
  type ListedProblem,
  type Problem,
  QUORUM_KEY,
} from '../problems/problem.ts'
import type { View } from '../store/view.ts'
import { isExplained } from './deployments.ts'
import { isCoveredByCommit } from './failed-changes.ts'
import { withOutage } from './outage.ts'
import { isExpected } from './reboots.ts'
import {
  abridge,
  type Findings,
  getStack,
  joinLines,
  listIds,
  type Message,
  newUpdate,
  type Survey,
  wants,
  wasTold,
} from './survey.ts'

const PREFIX = 'problem/'
const GONE_MS = 20 * SECOND_MS
/** How long a problem or a loss of the quorum that has returned must be gone to count as ended. */
export const FLAPPING_GONE_MS: number = 15 * MINUTE_MS
/** A problem that returns within this time after its end counts as flapping. */
export const REMEMBER_MS: number = HOUR_MS

/** `machine reboot` waits this long for a host. What it causes is reported only after that. */
const REBOOT_MS = 15 * MINUTE_MS

type Entry = {
  readonly id: string
  readonly problem: Omit<ListedProblem, 'consequences'>
  readonly message: Message
  /** The message about the cause. A destination that gets it does not get this one. */
  readonly root?: Message
}

export function surveyProblems(survey: Survey): Findings {
  const { view, now, problems } = survey
  const entries = problems.flatMap((problem) => listEntries(view, problem))
  const held = problems
    .filter((each) => isExpected(view, each) && !survey.hasLasted(`reboot ${each.key}`, REBOOT_MS))
    .flatMap((problem) => listEntries(view, problem).map(({ id }) => id))
  const present = new Set([
    ...entries.map(({ id }) => id),
    ...problems.flatMap(({ consequences }) => consequences.map(({ key }) => PREFIX + key)),
  ])
  const kept = [...view.reports.list()].filter(
    ({ id, isFailed, changedMs }) =>
      id.startsWith(PREFIX) && (isFailed || present.has(id) || now < changedMs + REMEMBER_MS),
  )
  const gone = kept.filter(
    ({ id, isFailed }) => isFailed && !present.has(id) && !isUnchecked(view, id),
  )
  return {
    updates: [
      ...entries.flatMap((entry) =>
        held.includes(entry.id) ? [] : (findStart(survey, entry) ?? []),
      ),
      ...gone.flatMap((report) => findEnd(survey, report) ?? []),
    ],
    neededIds: kept.map(({ id }) => id),
  }
}

/**
 * Lists the entries to report for a problem. A destination that is limited to a stack gets only the
 * consequences of a node's problem for that stack.
 */
function listEntries(view: View, problem: ListedProblem): readonly Entry[] {
  const { key, title, cause, fix, subject, consequences, sinceMs } = problem
  const text = joinLines([
    cause && `Cause: ${cause}`,
    fix && `Fix: ${fix}`,
    ...abridge(consequences.map((each) => `Effect: ${each.title}`)),
  ])
  const stack = getStack(subject.labels)
  const root: Message = { kind: 'problem', status: 'failed', title, text, stack }
  const effects = Map.groupBy(
    consequences.filter(({ severity }) => severity === 'problem'),
    (each) => getStack(each.subject.labels),
  )
  const ofStacks = [...effects].flatMap(([stack, [first, ...others]]) => {
    if (first === undefined || stack === '') return []
    const also = abridge(others.map((each) => `Also: ${each.title}`))
    const text = joinLines([`Cause: ${describeProblem(problem)}`, ...also])
    const message = { ...root, title: first.title, text, stack }
    return { id: `${PREFIX}${key} in ${stack}`, problem: { ...first, sinceMs }, message, root }
  })
  return [{ id: PREFIX + key, problem, message: withOutage(view, problem, root) }, ...ofStacks]
}

function findStart(survey: Survey, entry: Entry): ReportUpdate | undefined {
  const { view, now, destinations } = survey
  const { id, problem, message } = entry
  // `quorum.ts` reports the loss of the quorum while it lasts.
  if (problem.severity !== 'problem' || problem.key === QUORUM_KEY) return undefined
  // The list keeps a problem for a while after its service was removed.
  const { kind, id: subjectId } = problem.subject
  if (kind === 'service' && view.services.get(subjectId) === undefined) return undefined
  const stored = view.reports.get(id)
  const recipients = destinations.filter(
    (each) => wants(each, message) && !wasTold(stored, each) && !knowsCause(survey, entry, each),
  )
  if (recipients.length === 0) return undefined
  const isBack = stored?.isFailed === false
  const report = {
    ...emptyReport,
    id,
    isFailed: true,
    destinationIds: listIds([
      ...destinations.filter((each) => wasTold(stored, each)),
      ...recipients,
    ]),
    changedMs: now,
    title: message.title.slice(0, 250).toWellFormed(),
    stack: message.stack,
    isFlapping: isBack || stored?.isFlapping === true,
  }
  const note = 'This problem has returned. Its end is reported once it stays away for 15 minutes.'
  const text = joinLines([message.text, isBack && note])
  return newUpdate(view, report, { ...message, text }, listIds(recipients))
}

/** Returns whether another message tells the destination of the same cause. */
function knowsCause(
  survey: Survey,
  { problem, message, root }: Entry,
  destination: Destination,
): boolean {
  const { key, subject, isResult, sinceMs } = problem
  return (
    key === getProblemKey(destination) ||
    (root !== undefined && wants(destination, root)) ||
    (isResult === true && wants(destination, { ...message, kind: getResultKind(problem) })) ||
    (subject.kind === 'service' &&
      ((wants(destination, { ...message, kind: 'deployment' }) &&
        isCoveredByCommit(survey, message.stack, subject.id)) ||
        isExplained(survey, { serviceId: subject.id, sinceMs }, destination)))
  )
}

function getResultKind({ check }: Problem): NoticeKind {
  if (check === 'backups' || check === 'volumes') return 'backup'
  return check === 'jobs' ? 'job' : 'deployment'
}

/**
 * Most checks of a volume rest while its home is away, and the check of its failover rests while its
 * mirror is. That is no end of their problems.
 */
function isUnchecked(view: View, id: string): boolean {
  const [kind, volumeId = '', topic] = id.split(' ')
  const volume = kind === `${PREFIX}volume` ? view.volumes.get(volumeId) : undefined
  if (volume === undefined || volume.isForgotten || volume.nodeId === '') return false
  if (!isNodeUp(view, volume.nodeId)) return true
  if (topic !== 'takeover' || !wantsMirror(volume.settings)) return false
  return !hasCompleteMirror(volume) || !isNodeUp(view, volume.mirror?.nodeId ?? '')
}

function findEnd(survey: Survey, stored: Report): ReportUpdate | undefined {
  const { id, title, stack, isFlapping, destinationIds } = stored
  const goneMs = isFlapping ? FLAPPING_GONE_MS : GONE_MS
  if (!survey.isComplete || !survey.hasLasted(id, goneMs)) return undefined
  return newUpdate(
    survey.view,
    { ...stored, isFailed: false, destinationIds: [], changedMs: survey.now },
    { kind: 'problem', status: 'resolved', title, text: 'This problem has ended.', stack },
    destinationIds,
  )
}
