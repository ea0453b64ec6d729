/** Finds the stacks whose services do not have the stored variables yet. */
import { findBranch, labelsOfStack } from '../model/following/branches.ts'
import { findStackName } from '../model/stacks.ts'
import type { Facts } from './facts.ts'
import { type Problem, WARNING_DELAY_MS } from './problem.ts'

/** A stack that follows a branch is deployed by itself, and `branches.ts` reports its failures. */
export function findVariableProblems({ view }: Facts): readonly Problem[] {
  const changed = [...view.stackSettings.list()].filter(
    ({ revisions: [newest], deployedRevision }) =>
      newest?.variables[0] !== undefined && newest.number !== deployedRevision,
  )
  if (changed.length === 0) return []
  const deployed = new Set([...view.services.list()].map(findStackName))
  return changed
    .filter(({ stack }) => deployed.has(stack) && findBranch(view, stack) === undefined)
    .map(({ stack }) => ({
      key: `variables ${stack}`,
      check: 'services',
      severity: 'warning',
      subject: { kind: 'stack', id: stack, name: stack, labels: labelsOfStack(stack) },
      title: `the stored variables of stack ${stack} are not deployed`,
      cause: 'they have changed since its last deployment, or the stack was rolled back',
      fix: `in the folder of its Compose file, run: tsswarm stack deploy ${stack}`,
      delayMs: WARNING_DELAY_MS,
    }))
}
