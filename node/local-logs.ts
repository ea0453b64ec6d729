/**
 * Reads the log of a container on this node: one from `docker run`, or a worker's own task. A manager
 * collects the logs of tasks from all nodes instead (`logs/log-broker.ts`).
 */

import type { LogEvent, LogsRequest } from '../api/backend.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import { SwarmError } from '../lib/errors.ts'
import { emptyLogLine } from '../proto/gen/logs.ts'

export async function* readLocalLogs(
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
