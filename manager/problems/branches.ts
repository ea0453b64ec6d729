/** Finds the stacks that cannot follow their branch, or whose newest commit has failed. */
import { MINUTE_MS } from '../../lib/clock.ts'
import { shortCommit } from '../../rules/git-settings.ts'
import { type Branch, findFailedHead, toBranch } from '../model/following/branches.ts'
import type { Facts } from './facts.ts'
import { type Problem, subjectOfStack } from './problem.ts'

/** A server that is away for a moment is no problem, because the leader tries again. */
const PATIENCE_MS = MINUTE_MS

export function findBranchProblems({ view }: Facts): readonly Problem[] {
  return [...view.branches.list()].map(toBranch).flatMap((branch): readonly Problem[] => {
    const { stack, following } = branch
    const found =
      following.pause === 'none' ? (findTrouble(branch) ?? findFailure(branch)) : undefined
    const subject = subjectOfStack(stack)
    return found ? [{ check: 'following', severity: 'problem', subject, ...found }] : []
  })
}

type Found = Omit<Problem, 'check' | 'severity' | 'subject'>

function findTrouble({ stack, settings, following: { trouble } }: Branch): Found | undefined {
  if (trouble === undefined) return undefined
  const isDenied = trouble.kind === 'rights'
  return {
    key: `branch ${stack}`,
    title: `stack ${stack} cannot follow branch ${settings.branch}`,
    cause: trouble.message,
    fix: isDenied
      ? `take it over with enough rights: tsswarm stack follow resume ${stack}`
      : `remove the cause, and run: tsswarm stack follow run ${stack}`,
    delayMs: isDenied ? 0 : PATIENCE_MS,
  }
}

function findFailure(branch: Branch): Found | undefined {
  const { stack } = branch
  const run = findFailedHead(branch)
  if (run === undefined || run.state === 'reverted') return undefined
  const isRefused = run.state === 'refused'
  return {
    key: `commit ${stack} ${run.commit}`,
    title: `commit ${shortCommit(run.commit)} of stack ${stack} ${isRefused ? 'was refused' : 'has failed'}`,
    cause: run.error,
    fix: `push a correction, or try again: tsswarm stack follow resume --retry ${stack}`,
    // A commit that was deployed has the result of that deployment.
    ...(!isRefused && { isResult: true }),
  }
}
