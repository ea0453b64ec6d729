/** Reads the last log lines of a service's failed task, to help explain a failed deployment. */
import { SwarmError } from '../../lib/errors.ts'
import { flagAt, type Json, listAt, textAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters } from '../client.ts'
import { readFrames, readLines } from '../frames.ts'
import { escapeLine } from '../text/control-characters.ts'

const LINES_MAX = 10
/** A stack trace can be this long, and the error stands above it. */
const READ_LINES_MAX = 200
/** The frames of JavaScript, Java and .NET. */
const FRAME = /^\s+at \S/
const LINE_LENGTH_MAX = 500
/** The timeout for reading the task's log. It is short, because the task's node may be down. */
const TIMEOUT_MS = 5_000

/**
 * Returns the last log lines of the most recently failed task. The result is empty if no task has
 * failed or its log cannot be read. `taskIds` limits the search to these tasks.
 */
export async function readLastLines(
  client: Pick<Client, 'get' | 'stream'>,
  serviceId: string,
  taskIds?: readonly string[],
): Promise<readonly string[]> {
  const filters = encodeFilters({ service: [serviceId] })
  const [task] = listAt(await client.get('/tasks', { filters }).catch(ignoreRefusal))
    .filter((each) => ['failed', 'rejected'].includes(textAt(each, 'Status', 'State')))
    .filter((each) => taskIds?.includes(textAt(each, 'ID')) ?? true)
    .toSorted((a, b) => Date.parse(textAt(b, 'UpdatedAt')) - Date.parse(textAt(a, 'UpdatedAt')))
  // A rejected task has no log, and that of an earlier failure would mislead.
  if (textAt(task, 'Status', 'State') !== 'failed') return []
  return readLog(client, textAt(task, 'ID'), task)
}

/** Returns the last log lines of a task, or none if they cannot be read. */
export async function readTaskLines(
  client: Pick<Client, 'get' | 'stream'>,
  id: string,
): Promise<readonly string[]> {
  return readLog(client, id, await client.get(`/tasks/${id}`).catch(ignoreRefusal))
}

async function readLog(
  client: Pick<Client, 'stream'>,
  id: string,
  task: Json,
): Promise<readonly string[]> {
  const lines: string[] = []
  try {
    const query = { stdout: '1', stderr: '1', tail: String(READ_LINES_MAX) }
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    const chunks = client.stream(`/tasks/${id}/logs`, { query, signal })
    const read = flagAt(task, 'Spec', 'ContainerSpec', 'TTY') ? readLines : readFrames
    for await (const { data } of read(chunks))
      lines.push(data.toString().trimEnd().slice(0, LINE_LENGTH_MAX))
  } catch (error) {
    ignoreRefusal(error)
  }
  return lines
    .filter((line, at) => line !== '' && !(FRAME.test(line) && FRAME.test(lines[at - 1] ?? '')))
    .slice(-LINES_MAX)
    .map(escapeLine)
}

function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof SwarmError)) throw error
  return undefined
}
