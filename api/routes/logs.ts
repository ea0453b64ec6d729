/**
 * Streams service, task and container logs to clients. The lines come from the nodes that run the
 * tasks. This file encodes them in Docker's format, adding timestamps and other details on request.
 */

import { FRAME_HEADER_BYTES, STREAMS } from '../../lib/docker/frames.ts'
import { NODE_ID_LABEL, SERVICE_ID_LABEL, TASK_ID_LABEL } from '../../lib/docker/labels.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { type Line, NEWLINE, splitLines } from '../../lib/lines.ts'
import type { Task } from '../../proto/gen/objects.ts'
import {
  formatTag,
  listAttributes,
  type NameTest,
  newNameTest,
} from '../../rules/log-attributes.ts'
import { isUnreadable } from '../../rules/log-driver.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { showTask } from '../access/hidden-values.ts'
import type { LogEvent, LogsRequest } from '../backend.ts'
import { frame, streamType, writeHeader } from '../containers/frame.ts'
import { findStandalone } from '../containers/standalone-task.ts'
import { isSet } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, type Route, readView } from '../route.ts'
import { withNames } from '../swarm/named-ids.ts'
import { parseTime, setTimer } from '../time.ts'
import { findContainer } from './containers/containers.ts'
import { findService } from './swarm/services.ts'
import { findTask } from './swarm/tasks.ts'

/** How long to wait after the `until` time for delayed log lines from nodes, in milliseconds. */
const LATE_LINES_MS = 1_000
/** Every line repeats the details, so a batch of short lines can grow a lot. It is sent in parts. */
const PREFIXES_BYTES_MAX = 262_144

export const logRoutes: readonly Route[] = [
  { method: 'GET', path: '/services/:id/logs', answer: showServiceLogs },
  { method: 'GET', path: '/tasks/:id/logs', answer: showTaskLogs },
  { method: 'GET', path: '/containers/:id/logs', answer: showContainerLogs },
]

type Subject = Pick<LogsRequest, 'serviceId'> & {
  readonly tasks: readonly Task[]
  /**
   * The service ID to include in each log line's details. Undefined for container logs, whose
   * details contain no IDs.
   */
  readonly ownerId: string | undefined
  /**
   * Whether the output comes from a terminal. If so, stdout and stderr are merged, as in Docker.
   */
  readonly hasTerminal: boolean
}

async function showServiceLogs(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await readView(api, ask)
  const { id, spec } = findService(view, ask.params['id'] ?? '')
  const hasTerminal = spec?.task?.container?.tty ?? false
  const tasks = [...view.tasks.by('service', id)]
  return showLogs(api, ask, { tasks, serviceId: id, ownerId: id, hasTerminal })
}

async function showTaskLogs(api: Api, ask: ApiRequest): Promise<Answer> {
  const task = findTask(await readView(api, ask), ask.params['id'] ?? '')
  return showLogsOf(api, ask, task, task.serviceId)
}

async function showContainerLogs(api: Api, ask: ApiRequest): Promise<Answer> {
  return showLogsOf(api, ask, await findContainer(api, ask.params['id'] ?? ''), undefined)
}

export type PastOutput = (signal: AbortSignal) => AsyncIterable<Uint8Array>

/**
 * Returns a function that reads a container's output so far, for a client that attaches. Throws if
 * the container's log driver keeps no output.
 */
export function readPastOutput(
  api: Api,
  task: Task,
  wanted: { readonly hasStdout: boolean; readonly hasStderr: boolean; readonly isFramed: boolean },
): PastOutput {
  const { hasStdout: stdout, hasStderr: stderr, isFramed } = wanted
  const request = {
    taskIds: listReadable([task]),
    serviceId: '',
    follow: false,
    stdout,
    stderr,
    tail: -1,
    sinceMs: 0,
    untilMs: 0,
  }
  const format = { ownerId: undefined, isFramed, hasTime: false, hasDetails: false }
  return (signal) => streamLogs(api, { ...request, signal }, { ...format, tasks: new Map() })
}

function showLogsOf(
  api: Api,
  ask: ApiRequest,
  task: Task,
  ownerId: string | undefined,
): Promise<Answer> {
  const hasTerminal = task.spec?.container?.tty ?? false
  return showLogs(api, ask, { tasks: [task], serviceId: '', ownerId, hasTerminal })
}

async function showLogs(
  api: Api,
  ask: ApiRequest,
  { tasks, serviceId, ownerId, hasTerminal }: Subject,
): Promise<Answer> {
  const { query, version } = ask
  const extent = readExtent(api, query, ownerId === undefined)
  const wanted = {
    ...extent,
    taskIds: listReadable(tasks),
    serviceId,
    follow: extent.follow && !tasks.some((task) => isStandaloneId(task.id) && isDown(api, task)),
    stdout: isSet(query, 'stdout'),
    stderr: isSet(query, 'stderr'),
  }
  if (!wanted.stdout && !wanted.stderr)
    throw refusal('Bad parameters: you must choose at least one stream')
  await api.backend.checkLogs?.(wanted)
  const format = {
    ownerId,
    isFramed: !hasTerminal,
    hasTime: isSet(query, 'timestamps'),
    hasDetails: isSet(query, 'details'),
    tasks: new Map(
      isSet(query, 'details') ? tasks.map((task) => [task.id, showTask(ask.caller, task)]) : [],
    ),
  }
  return {
    kind: 'stream',
    contentType: streamType(version, !hasTerminal),
    open: (signal) => streamLogs(api, { ...wanted, signal }, format),
  }
}

/** Reads the parameters that say which part of a log is wanted. */
export function readExtent(
  api: Api,
  query: URLSearchParams,
  isOfContainer: boolean,
): Pick<LogsRequest, 'follow' | 'tail' | 'sinceMs' | 'untilMs'> {
  const untilMs = parseTime(query.get('until') ?? '', 'until') ?? 0
  return {
    untilMs,
    follow: isSet(query, 'follow') && (untilMs === 0 || untilMs > api.wallMs()),
    tail: parseTail(query.get('tail') ?? '', isOfContainer),
    sinceMs: parseTime(query.get('since') ?? '', 'since') ?? 0,
  }
}

type Format = {
  readonly ownerId: string | undefined
  readonly isFramed: boolean
  readonly hasTime: boolean
  readonly hasDetails: boolean
  /** The tasks whose log options add `NAME=VALUE` attributes to their lines, by task ID. */
  readonly tasks: ReadonlyMap<string, Task>
}

/** Returns the IDs of the tasks whose log driver stores lines. Throws if no task's does. */
export function listReadable(tasks: readonly Task[]): readonly string[] {
  const readable = tasks.filter(
    ({ spec, logDriver }) => !isUnreadable(spec?.logDriver ?? logDriver),
  )
  if (readable.length > 0 || tasks.length === 0) return readable.map(({ id }) => id)
  throw new SwarmError(
    'unimplemented',
    'configured logging driver does not support reading: nodes do not store output when the log driver is none or the cache-disabled option is set',
  )
}

async function* streamLogs(
  api: Api,
  request: LogsRequest,
  format: Format,
): AsyncGenerator<Uint8Array> {
  const gaps: string[] = []
  const findAttributes = newAttributeFinder(format.tasks, gaps)
  for await (const event of readEvents(api, request)) {
    if (event.kind === 'gap') gaps.push(event.message)
    else yield* formatLines(event, format, findAttributes(event.taskId))
  }
  // The warning about missing log lines is sent as an error, and Docker clients stop reading at the
  // first error. The warning therefore comes at the end of the stream.
  if (gaps.length === 0) return
  const reasons = await withNames(api.backend, gaps.join(', '))
  const warning = Buffer.from(
    `Error grabbing logs: warning: incomplete log stream. some logs could not be retrieved for the following reasons: ${reasons}\n`,
  )
  yield format.isFramed ? frame(STREAMS.error, warning) : warning
}

export function readEvents(api: Api, request: LogsRequest): AsyncIterable<LogEvent> {
  return request.follow && request.untilMs > 0
    ? followUntil(api, request)
    : api.backend.logs(request)
}

/**
 * Follows logs up to the `until` time. The nodes never end their streams, so a timer ends the read.
 * The timer is off while a line is being sent, so that a slow client gets all lines.
 */
async function* followUntil(api: Api, request: LogsRequest): AsyncGenerator<LogEvent> {
  const over = new AbortController()
  const signal = AbortSignal.any([request.signal, over.signal])
  const startTimer = (): NodeJS.Timeout | undefined =>
    setTimer(() => over.abort(), Math.max(0, request.untilMs - api.wallMs()) + LATE_LINES_MS)
  let timer = startTimer()
  try {
    for await (const event of api.backend.logs({ ...request, signal })) {
      clearTimeout(timer)
      yield event
      timer = startTimer()
    }
  } finally {
    clearTimeout(timer)
  }
}

/**
 * Converts a batch of log lines to Docker's format. This is a hot path that can see hundreds of
 * thousands of lines per second.
 */
export function* formatLines(
  { line, nodeId, taskId }: Extract<LogEvent, { kind: 'line' }>,
  format: Omit<Format, 'tasks'>,
  attributes: readonly string[],
): Generator<Uint8Array> {
  const time = format.hasTime ? `${formatNanoTime(line.timestampMs, line.timestampNs)} ` : ''
  const ids =
    format.ownerId === undefined
      ? []
      : [
          `${NODE_ID_LABEL}=${nodeId}`,
          `${SERVICE_ID_LABEL}=${format.ownerId}`,
          `${TASK_ID_LABEL}=${taskId}`,
        ]
  const texts = [...attributes, ...ids].sort()
  const details = format.hasDetails ? `${texts.join(',')} ` : ''
  const prefix = Buffer.from(time + details)
  const lines = splitLines(line.text)
  const step = Math.ceil(PREFIXES_BYTES_MAX / (prefix.length + 1))
  const stream = format.isFramed ? STREAMS[line.stream] : undefined
  for (let at = 0; at < lines.length; at += step)
    yield encodeLines(lines.slice(at, at + step), prefix, stream)
}

/** Without a `stream`, the lines get no frame headers. */
function encodeLines(
  lines: readonly Line[],
  prefix: Uint8Array,
  stream: (typeof STREAMS)[keyof typeof STREAMS] | undefined,
): Uint8Array {
  const sumBytes = lines.reduce((sum, { data }) => sum + data.length, 0)
  const headBytes = stream === undefined ? 0 : FRAME_HEADER_BYTES
  const frames = Buffer.alloc(sumBytes + lines.length * (headBytes + prefix.length + 1))
  let at = 0
  for (const { data, partial } of lines) {
    const length = prefix.length + data.length + (partial ? 0 : 1)
    if (stream !== undefined) writeHeader(frames, at, { stream, length })
    frames.set(prefix, at + headBytes)
    frames.set(data, at + headBytes + prefix.length)
    at += headBytes + length
    if (!partial) frames.writeUInt8(NEWLINE, at - 1)
  }
  return frames.subarray(0, at)
}

/**
 * Formats a timestamp with nanosecond precision. `ms` is the wall-clock time in milliseconds, and
 * `ns` is the remainder in nanoseconds.
 */
function formatNanoTime(ms: number, ns: number): string {
  return `${new Date(ms).toISOString().slice(0, -1)}${String(ns).padStart(6, '0')}Z`
}

/**
 * Returns a function that finds a task's attributes. It computes them at the task's first line, so
 * that many tasks do not block the thread at once. If that fails, it adds the reason to `gaps`.
 */
export function newAttributeFinder(
  tasks: Format['tasks'],
  gaps: string[],
): (taskId: string) => readonly string[] {
  const test = newNameTest()
  const known = new Map<string, readonly string[]>()
  return (taskId) => {
    const task = tasks.get(taskId)
    try {
      if (task !== undefined && !known.has(taskId)) known.set(taskId, attributesOf(task, test))
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      known.set(taskId, [])
      const gap = `details are missing: ${error.message}`
      if (!gaps.includes(gap)) gaps.push(gap)
    }
    return known.get(taskId) ?? []
  }
}

/**
 * Returns the attributes that Docker's log drivers store with each log line. The
 * `tag` attribute is included only if the task's log options set `tag`.
 */
function attributesOf(task: Task, test: NameTest): readonly string[] {
  const { id, nodeId, slot, spec, serviceAnnotations } = task
  const options = (spec?.logDriver ?? task.logDriver)?.options ?? new Map<string, string>()
  const {
    image = '',
    env = [],
    labels = new Map(),
    command = [],
    args = [],
  } = spec?.container ?? {}
  const origin = {
    containerId: id,
    imageId: '',
    imageName: image,
    createdMs: 0,
    hostname: nodeId,
    containerName: `${serviceAnnotations?.name ?? ''}.${slot === 0 ? nodeId : slot}.${id}`,
    command: [...command, ...args].join(' '),
    env,
    labels,
  }
  const tag = formatTag(options, origin, '')
  const attributes = [
    ...listAttributes(options, origin, test),
    ...(tag === '' ? [] : [['tag', tag]]),
  ]
  return attributes.map(([name = '', value = '']) => encodeDetail(name, value))
}

export function encodeDetail(name: string, value: string): string {
  const encode = (text: string): string =>
    encodeURIComponent(text.toWellFormed()).replaceAll('%20', '+')
  return `${encode(name)}=${encode(value)}`
}

/**
 * Parses the `tail` parameter into the number of log lines to send, or -1 for all lines. As in
 * Docker, container logs treat an invalid value as "all". Service and task logs reject it.
 */
function parseTail(text: string, isOfContainer: boolean): number {
  const lines = Number(text)
  if (/^\d+$/.test(text) && Number.isSafeInteger(lines)) return lines
  if (text === '' || text === 'all' || isOfContainer) return -1
  throw refusal('tail value must be a positive integer or "all"')
}

/** Whether this is a standalone container that writes nothing until a user starts it. */
function isDown(api: Api, task: Task): boolean {
  const container = findStandalone(api, task)
  const state = container && (container.status?.state ?? 'created')
  return state === 'created' || state === 'exited'
}
