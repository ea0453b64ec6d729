/**
 * Defines what the leader looks at when it decides on new messages, and who gets a message.
 * `deployments.ts`, `runs.ts`, `failovers.ts` and `problems.ts` each compare one part with the stored
 * reports.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { NOTIFY_LABEL } from '../../lib/docker/notify-label.ts'
import {
  type Destination,
  emptyNotice,
  type Notice,
  type Report,
  type ReportUpdate,
} from '../../proto/gen/notify.ts'
import type { Labels } from '../model/access/access.ts'
import type { ListedProblem } from '../problems/problem.ts'
import type { View } from '../store/view.ts'

export type Survey = {
  readonly view: View
  /** The cluster time. */
  readonly now: number
  /** The destinations that get messages and are not paused. */
  readonly destinations: readonly Destination[]
  readonly problems: readonly ListedProblem[]
  /** The IDs of the subjects of all problems and their consequences, without warnings. */
  readonly troubledIds: ReadonlySet<string>
  /** Whether a problem that is not listed has ended, and is not only unknown to this manager. */
  readonly isComplete: boolean
  /** Returns whether this leader's surveys have asked about `key` without a break for this long. */
  readonly hasLasted: (key: string, ms: number) => boolean
}

/** The changes to the reports of one kind, and the IDs of those that are still needed. */
export type Findings = {
  readonly updates: readonly ReportUpdate[]
  readonly neededIds: readonly string[]
}

export type Message = Pick<Notice, 'kind' | 'status' | 'title' | 'text' | 'stack'> &
  Partial<Pick<Notice, 'logServiceId'>>

export function wants(
  { spec }: Destination,
  { kind, stack }: Pick<Message, 'kind' | 'stack'>,
): boolean {
  const allows = (list: readonly string[], value: string): boolean =>
    list.length === 0 || list.includes(value)
  if (spec === undefined || spec.type === 'heartbeat') return false
  return allows(spec.kinds, kind) && allows(spec.stacks, stack)
}

/** Returns whether the destination knows of the report's failure, and not of its end. */
export function wasTold(report: Report | undefined, { id }: Destination): boolean {
  return report?.isFailed === true && report.destinationIds.includes(id)
}

/** A success that ends a failure reaches even those who want only failures. */
export function wantsSuccess(
  destination: Destination,
  stored: Report | undefined,
  isQuiet: boolean,
): boolean {
  return wasTold(stored, destination) || !(isQuiet || destination.spec?.failuresOnly)
}

/** Returns whether a service with these labels reports only its failures. */
export function hasQuietLabel(labels: Labels | undefined): boolean {
  return labels?.get(NOTIFY_LABEL) === 'failures'
}

/** A Docker client can put any text into the label, so the name is cut. */
export function getStack(labels: Labels | undefined): string {
  return (labels?.get(STACK_LABEL) ?? '').slice(0, 100).toWellFormed()
}

/** Returns the update that stores the report, and queues the message for these destinations. */
export function newUpdate(
  view: View,
  report: Report,
  message?: Message,
  destinationIds: readonly string[] = [],
): ReportUpdate {
  const { id } = report
  const notice = message && destinationIds[0] ? { ...emptyNotice, ...message, key: id } : undefined
  return { id, version: view.reports.get(id)?.meta?.version ?? 0, report, notice, destinationIds }
}

export function listIds(destinations: readonly Destination[]): readonly string[] {
  return destinations.map(({ id }) => id)
}

/** Returns the first few lines, and the number of the others. */
export function abridge(lines: readonly string[]): readonly string[] {
  return lines.length <= 4 ? lines : [...lines.slice(0, 3), `and ${lines.length - 3} more`]
}

export function joinLines(lines: readonly (string | false | undefined)[]): string {
  return lines.filter(Boolean).join('\n')
}
