/**
 * Finds and describes the changes that have failed their verification, for `deployments.ts`. The
 * services alone do not show a failure: their tasks may run, or the rollback may have removed them.
 */

import { defined } from '../../lib/assert.ts'
import type { Revision, Service } from '../../proto/gen/objects.ts'
import type { Verification } from '../../proto/gen/verification.ts'
import { nameOf } from '../../proto/object-name.ts'
import { shortCommit } from '../../rules/git-settings.ts'
import { findBranch } from '../model/following/branches.ts'
import type { Moment } from '../model/history/result.ts'
import {
  isStack,
  judgeVerification,
  listOwnVerifications,
  listServices,
  removesStack,
  type Subject,
} from '../model/history/verification.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { listRevisions } from '../model/stacks.ts'
import type { View } from '../store/view.ts'
import { abridge, getStack, joinLines, type Message } from './survey.ts'

export type Failure = {
  readonly subject: Subject
  readonly verification: Verification
  readonly revision: Revision | undefined
}

/** Returns the failures of these services and their stack after the cluster time `sinceMs`. */
export function listFailures(
  view: View,
  services: readonly Service[],
  sinceMs: number,
): readonly Failure[] {
  const stack = getStack(services[0]?.spec?.annotations?.labels)
  const ofStack = listRevisions(view, stack).flatMap((subject) => {
    const { verification, history } = subject
    return verification ? [{ subject, verification, revision: history[0] }] : []
  })
  const own = services.flatMap((subject) =>
    [...listOwnVerifications(subject)].map(([number, verification]) => ({
      subject,
      verification,
      revision: subject.history.find((each) => each.number === number),
    })),
  )
  // Tasks that fail after a scaling are a problem of the service.
  const isDeployment = ({ watchMs, startedClusterMs }: Verification): boolean =>
    watchMs > 0 || services.some(({ trial }) => (trial?.startedClusterMs ?? 0) >= startedClusterMs)
  return [...ofStack, ...own].filter(
    ({ verification: each }) =>
      each.state === 'failed' && each.endedClusterMs > sinceMs && isDeployment(each),
  )
}

/**
 * Returns whether the result of a commit covers the problems of a service. Their end alone would pass
 * a rollback off as a recovery.
 */
export function isCoveredByCommit(at: Moment, stack: string, serviceId: string): boolean {
  const run = findBranch(at.view, stack)?.commits.find(({ revision }) => revision > 0)
  if (!run?.specVersions.has(serviceId)) return false
  const [revision] = listRevisions(at.view, stack)
  const verification = revision?.verification
  return (
    !revision ||
    verification?.state !== 'open' ||
    judgeVerification(at, revision, verification).kind !== 'held'
  )
}

/** The first failure gives the details. The others add their causes. */
export function describeFailures(view: View, [first, ...others]: readonly Failure[]): Message {
  const { subject, verification, revision } = defined(first, 'there is a failure')
  const { change, reason, obstacle, notes, rollbackRevision, formerRevision } = verification
  const services = isStack(subject)
    ? listServices(view, subject).filter(({ id }) => verification.specVersions.has(id))
    : [subject]
  const [type, name] = isStack(subject) ? ['stack', subject.name] : ['service', nameOf(subject)]
  const described = describeSubject(services)
  const { kind, stack } = isStack(subject) ? { ...described, stack: name } : described
  const what =
    kind === 'job'
      ? described.subject
      : `the ${change} of ${stack ? `stack ${stack}` : described.subject}`
  const isUndone = rollbackRevision > 0
  const run = isStack(subject)
    ? findBranch(view, name)?.commits.find((each) => each.revision === subject.revision)
    : undefined
  const causes = new Set([reason, ...others.map((each) => each.verification.reason)])
  const text = joinLines([
    run && `Commit: ${shortCommit(run.commit)} ${run.subject}`,
    ...abridge([...causes].map((cause) => `Cause: ${cause}`)),
    isUndone && `Restored: revision ${formerRevision}`,
    removesStack(verification) && 'The new stack is removed',
    change === 'deployment' && obstacle && `It is not rolled back, because ${obstacle}`,
    ...notes.map((note) => `Note: ${note}`),
    change !== 'restore' && revision?.changes[0] && `Changes: ${revision.changes.join('; ')}`,
    change !== 'restore' && revision?.author && `By: ${revision.author}`,
    `Details: tsswarm ${run ? 'stack follow --commits' : `${type} history`} ${name}`,
  ])
  const title = `${what} has failed${isUndone ? ', and is rolled back' : ''}`
  return { kind, status: 'failed', stack, title, text }
}

/** Returns how a message names the change of these services. */
export function describeSubject([first, ...others]: readonly Service[]): Pick<
  Message,
  'kind' | 'stack'
> & { readonly subject: string } {
  const stack = getStack(first?.spec?.annotations?.labels)
  const name = first ? nameOf(first) : ''
  if (first && isJob(first) && !isScheduled(first) && others.length === 0)
    return { kind: 'job', stack, subject: `job ${name}` }
  return { kind: 'deployment', stack, subject: stack === '' ? `service ${name}` : `stack ${stack}` }
}
