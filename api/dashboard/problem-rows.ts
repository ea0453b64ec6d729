/** Converts the list of problems to JSON, for `GET /tsswarm/v1/problems` and the dashboard. */
import type { ListedProblem, Problem } from '../../manager/problems/problem.ts'
import type { ProblemRow } from '../../rules/api/overview.ts'
import type { ProblemText } from '../../rules/api/problems.ts'

export function problemToRow(problem: ListedProblem, rank: number): ProblemRow {
  const { sinceMs, consequences } = problem
  return { ...toText(problem), Rank: rank, Since: sinceMs, Consequences: consequences.map(toText) }
}

function toText({ key, check, severity, subject, title, cause, fix }: Problem): ProblemText {
  return {
    Key: key,
    Check: check,
    Severity: severity,
    Subject: { Kind: subject.kind, ID: subject.id, Name: subject.name },
    Title: title,
    Cause: cause,
    Fix: fix,
  }
}
