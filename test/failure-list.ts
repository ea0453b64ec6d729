/** Summarizes the failures in a JSON report of vitest, for the end of the test runner's output. */
import { type Json, listAt, textAt, textsAt } from '../lib/json.ts'

const FAILURES_MAX = 8
const ERROR_CHARACTERS_MAX = 700
const DIED = 'its process died, so look for "Worker exited unexpectedly" in the output above'

/** Returns the file, name and error of the first failures in a run that did not succeed. */
export function listFailures(project: string, report: Json): readonly string[] {
  const format = (name: string, error: string): string =>
    `FAILED ${name}\n${error.slice(0, ERROR_CHARACTERS_MAX)}`
  const failures = listAt(report, 'testResults').flatMap((file) => {
    const path = textAt(file, 'name')
    const tests = listAt(file, 'assertionResults')
      .filter((test) => textAt(test, 'status') === 'failed')
      .map((test) =>
        format(`${path}: ${textAt(test, 'fullName')}`, textsAt(test, 'failureMessages').join('\n')),
      )
    // A file also fails if it cannot be loaded, if one of its hooks throws, or if its process dies.
    const isBroken = tests.length === 0 && textAt(file, 'status') === 'failed'
    return isBroken ? [format(path, textAt(file, 'message') || DIED)] : tests
  })
  if (failures.length > 0) return failures.slice(0, FAILURES_MAX)
  return [format(project, 'no test failed, so look for an unhandled error in the output above')]
}
