/** `GET /tsswarm/v1/problems` returns this manager's list of problems (docs/doctor.md). */
import { problemToRow } from '../dashboard/problem-rows.ts'
import type { Route } from '../route.ts'
import { serve } from '../serve.ts'

export const problemRoutes: readonly Route[] = [
  serve('GET /problems', async ({ backend }, { caller }) => {
    const rows = backend.listProblems(caller).map(problemToRow)
    return rows.map((row) => ({ ...row, Since: new Date(row.Since).toISOString() }))
  }),
]
