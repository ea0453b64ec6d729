/** Adds the likely cause, or a reason code, to a start error that containerd reports. */

import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { newFacts } from '../../rules/reasons/codes.ts'

/** containerd and runc say this if the container's first process has died before its start. */
const DIED_EARLY = /cannot start a (?:stopped process|container that has stopped)/
/** runc says this if the image lacks the program. */
const NO_PROGRAM = /^(?=.*exec: ").*(?:executable file not found|no such file)/m

/**
 * Returns the error to report. runc's own start-up counts against the container's memory limit, so
 * the kernel can kill it before the program runs. Some versions of runc need about 20 MB.
 */
export function explainStartError(error: unknown, { spec }: Task): unknown {
  const limitBytes = spec?.resources?.limits?.memoryBytes ?? 0
  if (!(error instanceof SwarmError)) return error
  if (NO_PROGRAM.test(error.message)) {
    const { code, message, retriable } = error
    return new SwarmError(code, message, { cause: error, retriable, facts: newFacts('no-program') })
  }
  if (limitBytes === 0 || !DIED_EARLY.test(error.message)) return error
  const message = `the container was killed before its program started, probably for lack of memory: raise its memory limit (${error.message})`
  return new SwarmError(error.code, message, { cause: error, retriable: error.retriable })
}
