/** Reads the last log lines of a service for a message. A node that does not answer delays it only briefly. */
import { stripVTControlCharacters } from 'node:util'
import type { LogEvent, LogsRequest } from '../../api/backend.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { LOGS_TIMEOUT_MS } from '../../manager/model/notify/destinations.ts'
import { compareAge, getState } from '../../manager/model/task.ts'
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { toLine } from '../../manager/notify/queue.ts'
import type { View } from '../../manager/store/view.ts'
import type { Notice } from '../../proto/gen/notify.ts'
import type { Task } from '../../proto/gen/objects.ts'

const TASKS_MAX = 3
const LINES_MAX = 10
const LINE_LENGTH_MAX = 160
/** A line may have colours, which are removed before it is cut. */
const RAW_LENGTH_MAX = 1_000

export type ReadLogs = (request: LogsRequest) => AsyncIterable<LogEvent>

type Line = { readonly wallMs: number; readonly text: string }
type Tail = { lines: readonly Line[]; isWhole: boolean }

/** Never throws. The lines end at the notice's time, so a repeated delivery has the same ones. */
export async function readLogTail(
  view: View,
  read: ReadLogs,
  { logServiceId, wallMs }: Notice,
  timeoutMs: number = LOGS_TIMEOUT_MS,
): Promise<string> {
  const over = new AbortController()
  const tails = new Map(
    chooseTasks(view, logServiceId).map((task): [Task, Tail] => [
      task,
      { lines: [], isWhole: false },
    ]),
  )
  const range = { follow: false, stdout: true, stderr: true, sinceMs: 0, untilMs: wallMs }
  // One request for all tasks would hold every line back until the slowest node has answered.
  const reads = [...tails].map(async ([{ id }, tail]) => {
    const request = { ...range, taskIds: [id], serviceId: '', tail: LINES_MAX, signal: over.signal }
    await collect(read(request), tail)
  })
  await raceTimeout(Promise.allSettled(reads), timeoutMs)
  const lines = [...tails.values()]
    .flatMap((tail) => tail.lines)
    .sort((a, b) => a.wallMs - b.wallMs)
    .slice(-LINES_MAX)
  const missed = [...tails].flatMap(([{ nodeId }, { isWhole }]) =>
    isWhole ? [] : toLine(nameOfNodeId(view, nodeId), 60),
  )
  over.abort()
  // The bar keeps a line from passing for a part of the message.
  return [
    ...(lines.length > 0 ? ['Last log lines:', ...lines.map(({ text }) => `| ${text}`)] : []),
    ...(missed.length > 0
      ? [`The log on ${[...new Set(missed)].join(', ')} could not be read.`]
      : []),
    ...(lines.length + missed.length === 0 ? ['The tasks have logged nothing.'] : []),
  ].join('\n')
}

/** Returns the newest running tasks. If none runs, it returns those that were started last. */
function chooseTasks(view: View, serviceId: string): readonly Task[] {
  const all = [...view.tasks.by('service', serviceId)].sort((a, b) => compareAge(b, a))
  const running = all.filter((task) => getState(task) === 'running')
  const others = all.filter((task) => ['starting', 'failed', 'complete'].includes(getState(task)))
  return (running.length > 0 ? running : others).slice(0, TASKS_MAX)
}

async function collect(events: AsyncIterable<LogEvent>, tail: Tail): Promise<void> {
  /** The streams whose last line goes on in their next event. Only its start is kept. */
  const unfinished = new Set<string>()
  let hasGap = false
  for await (const event of events) {
    hasGap ||= event.kind === 'gap'
    if (event.kind !== 'line') continue
    const { stream, timestampMs: wallMs, text: bytes } = event.line
    const all = new TextDecoder().decode(bytes).split('\n')
    const added = all
      .slice(unfinished.has(stream) ? 1 : 0)
      .slice(-LINES_MAX - 1)
      .map((raw) => toLine(stripVTControlCharacters(raw.slice(0, RAW_LENGTH_MAX)), LINE_LENGTH_MAX))
      .flatMap((text) => (text === '' ? [] : { wallMs, text }))
    if (all.at(-1) === '') unfinished.delete(stream)
    else unfinished.add(stream)
    tail.lines = [...tail.lines, ...added].slice(-LINES_MAX)
  }
  tail.isWhole = !hasGap
}
