/** Finds the stacks and services whose last change has failed its verification. */
import { DAY_MS } from '../../../lib/clock.ts'
import type { Service, Stack } from '../../../proto/gen/objects.ts'
import type { Verification } from '../../../proto/gen/verification.ts'
import { findBranch, labelsOfStack } from '../../model/following/branches.ts'
import { FRESH_MS } from '../../model/history/result.ts'
import { hasEnded } from '../../model/history/verification.ts'
import { listRevisions } from '../../model/stacks.ts'
import type { View } from '../../store/view.ts'
import type { Facts } from '../facts.ts'
import { type Problem, subjectOfService } from '../problem.ts'

type Failure = Pick<Problem, 'subject'> & {
  readonly id: string
  readonly verification: Verification
}

/** If the change has stayed, the problems of its services and routes soon take over. */
export function findDeploymentProblems({ view, wallMs }: Facts): readonly Problem[] {
  const failures = [
    ...[...view.stacks.list()].flatMap((stack) => findOfStack(view, stack) ?? []),
    ...[...view.services.list()].flatMap((service) => findOfService(service) ?? []),
  ]
  return failures.flatMap(({ id, subject, verification }): Problem[] => {
    const { change, rollbackRevision, endedWallMs, reason, obstacle, notes, formerRevision } =
      verification
    const isUndone = rollbackRevision > 0
    if (!hasEnded(verification) || wallMs >= endedWallMs + (isUndone ? DAY_MS : FRESH_MS)) return []
    const { kind, name } = subject
    const back = !isUndone && formerRevision > 0 ? `, or run: tsswarm ${kind} rollback ${name}` : ''
    const stays =
      change === 'deployment' && obstacle !== '' ? [`it stays, because ${obstacle}`] : []
    return [
      {
        key: `deployment ${id}`,
        check: 'services',
        severity: 'warning',
        subject,
        title: `the ${change} of ${kind} ${name} has failed${isUndone ? `, and was rolled back to revision ${formerRevision}` : ''}`,
        cause: [reason, ...notes, ...stays].join('; '),
        fix: `deploy a correction${back}`,
        isResult: true,
      },
    ]
  })
}

/** A following reports its failed commits itself. */
function findOfStack(view: View, { id, name, revision, verification }: Stack): Failure | undefined {
  if (verification?.state !== 'failed' || verification.isDismissed) return undefined
  if (findBranch(view, name)?.commits.some((run) => run.revision === revision)) return undefined
  const [current] = listRevisions(view, name)
  const isCurrent = current?.revision === (verification.rollbackRevision || revision)
  const isOutdone = current?.id !== id && current?.verification?.state === 'failed'
  const subject = { kind: 'stack', id: name, name, labels: labelsOfStack(name) } as const
  return isCurrent && !isOutdone ? { id, subject, verification } : undefined
}

/** A service whose tasks fail has its own problem, and a following reports its failed images. */
function findOfService(service: Service): Failure | undefined {
  const { id, verification: last, specVersion, history, following } = service
  if (last?.specVersions.get(id) !== specVersion) return undefined
  const undone = history.find((each) => each.verification?.rollbackRevision === specVersion)
  const isKept = last.state === 'failed' && (last.change !== 'deployment' || last.culpritId === '')
  const verification = isKept ? last : following ? undefined : undone?.verification
  return verification && { id, subject: subjectOfService(service), verification }
}
