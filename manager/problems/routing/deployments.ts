/** Finds the stacks whose last deployment has failed its verification. */
import { DAY_MS } from '../../../lib/clock.ts'
import { labelsOfStack } from '../../model/following/branches.ts'
import { FRESH_MS, isRollbackDue } from '../../model/history/verification.ts'
import { listRevisions } from '../../model/stacks.ts'
import type { Facts } from '../facts.ts'
import type { Problem } from '../problem.ts'

/** If the deployment has stayed, the problems of its services and routes soon take over. */
export function findDeploymentProblems({ view, wallMs }: Facts): readonly Problem[] {
  return [...view.stacks.list()].flatMap(({ id, name, revision, verification }): Problem[] => {
    if (verification?.state !== 'failed' || verification.isCommit || verification.isDismissed)
      return []
    const { rollbackRevision, endedWallMs, reason, obstacle, notes, formerRevision } = verification
    const isUndone = rollbackRevision > 0
    const isCurrent = listRevisions(view, name)[0]?.revision === (rollbackRevision || revision)
    const isOver = wallMs >= endedWallMs + (isUndone ? DAY_MS : FRESH_MS)
    if (!isCurrent || isOver || isRollbackDue(verification)) return []
    const back = !isUndone && formerRevision > 0 ? `, or run: tsswarm stack rollback ${name}` : ''
    return [
      {
        key: `deployment ${id}`,
        check: 'services',
        severity: 'warning',
        subject: { kind: 'stack', id: name, name, labels: labelsOfStack(name) },
        title: `the deployment of stack ${name} has failed${isUndone ? `, and was rolled back to revision ${formerRevision}` : ''}`,
        cause: [reason, ...(isUndone ? notes : [`it stays, because ${obstacle}`])].join('; '),
        fix: `deploy a correction${back}`,
        isResult: true,
      },
    ]
  })
}
