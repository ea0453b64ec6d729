/**
 * Reads the log of a `docker run` container on this node. Service task logs go through the managers
 * instead.
 */

import type { LogEvent, LogsRequest } from '../api/backend.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import { SwarmError } from '../lib/errors.ts'
import { emptyLogLine } from '../proto/gen/logs.ts'

export async function* readStandaloneLogs(
  runtime: Pick<Runtime, 'logs'>,
  id: string,
  request: LogsRequest,
): AsyncGenerator<LogEvent, void> {
  try {
    for await (const piece of runtime.logs(id, request))
      yield { kind: 'line', nodeId: '', taskId: id, line: { ...emptyLogLine, ...piece } }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    yield { kind: 'gap', message: error.message }
  }
}
