/**
 * Limits the list of problems to what a caller may read. A problem's text can name other objects than
 * its subject. So a caller who cannot read everything gets the texts that its own view yields.
 */
import { type ApiCaller, isScoped, may } from '../model/access/access.ts'
import { scopeView } from '../requests/scoped-view.ts'
import type { Facts } from './facts.ts'
import type { ListedProblem, Problem } from './problem.ts'
import { findProblems } from './sources.ts'

const READS_ALL = ['service:read', 'node:read', 'cluster:read', 'network:read'] as const

/** Returns the caller's part of the list. A consequence of a hidden problem gets its own entry. */
export function limitProblems(
  listed: readonly ListedProblem[],
  caller: ApiCaller,
  facts: Facts,
): readonly ListedProblem[] {
  if (caller.isAdmin || listed.length === 0) return listed
  const isWhole = !isScoped(caller) && READS_ALL.every((permission) => may(caller, permission))
  const found = isWhole ? undefined : findProblemsFor(caller, facts)
  const own = found && new Map(found.toReversed().map((problem) => [problem.key, problem]))
  const show = (problem: Problem): readonly Problem[] => {
    const shown = own === undefined ? problem : own.get(problem.key)
    return shown !== undefined && mayReadProblem(caller, shown) ? [shown] : []
  }
  return listed.flatMap(({ sinceMs, consequences: all, ...problem }): readonly ListedProblem[] => {
    const [shown] = show(problem)
    const consequences = all.flatMap(show)
    return shown === undefined
      ? consequences.map((each) => ({ ...each, sinceMs, consequences: [] }))
      : [{ ...shown, sinceMs, consequences }]
  })
}

/** Searches in what the caller may read. */
export function findProblemsFor(caller: ApiCaller, facts: Facts): readonly Problem[] {
  const view = scopeView(facts.view, caller)
  const suspects = facts.suspects.flatMap(({ id }) => view.services.get(id) ?? [])
  const find = (): readonly Problem[] => findProblems({ ...facts, view, suspects })
  return (facts.reports?.runner?.spare(find) ?? find()).filter((each) =>
    mayReadProblem(caller, each),
  )
}

function mayReadProblem(caller: ApiCaller, { check, subject: { kind, labels } }: Problem): boolean {
  // Every caller's view has the logins, but not every caller may list them.
  if (check === 'registries' && !may(caller, 'registry:read')) return false
  switch (kind) {
    case 'swarm':
      return true
    case 'admin':
      return caller.isAdmin
    case 'node':
      return may(caller, 'node:read')
    case 'volume':
      return may(caller, 'data:read', labels)
    case 'service':
    case 'stack':
    case 'network':
      return may(caller, `${kind}:read`, labels)
    default:
      return kind satisfies never
  }
}
