/**
 * Connects clients to a container's main process (`docker attach`). The process keeps running when
 * a client disconnects (docs/exec.md). This file also handles requests to resize the terminal and
 * to wait for the exit code.
 */

import { addAbortListener } from 'node:events'
import { PassThrough } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import type { StandaloneWait } from '../../../engine/standalone/model/requests.ts'
import { checkDetachKeys, DetachKeys } from '../../../lib/docker/detach-keys.ts'
import { ignoreNotFound, refusal, SwarmError } from '../../../lib/errors.ts'
import { type ContainerAttach, emptyContainerAttach } from '../../../proto/gen/container-streams.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { emptyContainerSpec } from '../../../proto/gen/specs.ts'
import { emptyStandaloneStatus, type StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { AttachedClient, follow } from '../../containers/attached-client.ts'
import { requestOnce } from '../../containers/container-messages.ts'
import { emitContainerEvent } from '../../containers/emit-event.ts'
import { streamType } from '../../containers/frame.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import { toHttpError } from '../../errors.ts'
import { getSize, isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import {
  type Answer,
  type Api,
  done,
  encodeJsonLine,
  type Route,
  type Takeover,
  type TakeoverRoute,
} from '../../route.ts'
import { containerState } from '../../shape/container.ts'
import { type PastOutput, readPastOutput } from '../logs.ts'
import { findContainer, getRunning } from './containers.ts'

const PATH = '/containers/:id/attach'
/** The first API version (1.28) that sends binary messages over a WebSocket instead of text. */
const BINARY_VERSION = 128
/**
 * The first API version (1.42) in which the client of a WebSocket chooses its streams. Older
 * versions always attach stdin, stdout and stderr.
 */
const CHOICE_VERSION = 142

/** How long to wait for a process's exit code to appear in the cluster state, in milliseconds. */
const EXIT_CODE_WAIT_MS = 10_000
const POLL_MS = 50
const REMOVAL_POLL_MS = 1_000

export const attachRoutes: readonly Route[] = [
  { method: 'POST', path: PATH, answer: attachReader },
  { method: 'GET', path: `${PATH}/ws`, answer: refusePlainRequest },
  { method: 'POST', path: '/containers/:id/resize', answer: resizeContainer },
  { method: 'POST', path: '/containers/:id/wait', answer: waitForContainer },
]

export const attachTakeovers: readonly TakeoverRoute[] = [
  { path: PATH, take: upgradeAttach },
  { path: `${PATH}/ws`, isWebSocket: true, take: takeWebSocket },
]

/**
 * Handles an attach request without a connection upgrade. The client gets the process's output but
 * cannot send input.
 */
async function attachReader(api: Api, ask: ApiRequest): Promise<Answer> {
  const { contentType, run } = await upgradeAttach(api, ask)
  if (isSet(ask.query, 'stdin'))
    throw refusal(
      'input needs a dedicated connection: send the headers "Connection: Upgrade" and "Upgrade: tcp"',
    )
  return {
    kind: 'stream',
    contentType,
    open: (signal) => {
      const output = new PassThrough()
      addAbortListener(signal, () => output.destroy())
      // The client might be gone before an error occurs. Nobody else handles the error then.
      output.on('error', () => undefined)
      run(output).then(
        () => output.end(),
        (error: Error) => output.destroy(error),
      )
      return output
    },
  }
}

async function refusePlainRequest(api: Api, { params }: ApiRequest): Promise<Answer> {
  await findContainer(api, params['id'] ?? '')
  throw refusal(
    'this path needs a WebSocket: send the headers "Connection: Upgrade" and "Upgrade: websocket"',
  )
}

/** The container streams that the client attaches to, and the output format. */
type Wanted = Pick<ContainerAttach, 'hasInput' | 'hasStdout' | 'hasStderr'> & {
  /** Whether each piece of output has a header that names its stream. */
  readonly isFramed: boolean
}

function readStreams({ query }: ApiRequest): Omit<Wanted, 'isFramed'> {
  return {
    hasInput: isSet(query, 'stdin'),
    hasStdout: isSet(query, 'stdout'),
    hasStderr: isSet(query, 'stderr'),
  }
}

async function upgradeAttach(api: Api, ask: ApiRequest): Promise<Takeover> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const isFramed = task.spec?.container?.tty !== true
  return newTakeover(api, ask, task, { ...readStreams(ask), isFramed })
}

/** Attaches over a WebSocket. As in Docker, the messages do not say which stream they are from. */
async function takeWebSocket(api: Api, ask: ApiRequest): Promise<Takeover> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const { openStdin } = task.spec?.container ?? emptyContainerSpec
  const streams =
    ask.version >= CHOICE_VERSION
      ? readStreams(ask)
      : { hasInput: openStdin, hasStdout: true, hasStderr: true }
  return {
    ...newTakeover(api, ask, task, { ...streams, isFramed: false }),
    isText: ask.version < BINARY_VERSION,
    endsInput: streams.hasInput && openStdin,
  }
}

function newTakeover(api: Api, ask: ApiRequest, task: Task, wanted: Wanted): Takeover {
  const { query, version } = ask
  const { hasStdout, hasStderr, isFramed } = wanted
  const standalone = findStandalone(api, task)
  const detachKeys = query.get('detachKeys') ?? ''
  checkDetachKeys(detachKeys)
  if (standalone !== undefined) checkAttachable(standalone)
  const contentType = streamType(version, isFramed)
  const isRunning = containerState(task) === 'running'
  const isStreamed = isSet(query, 'stream')
  const fromStart = isSet(query, 'logs')
  // When attaching to a running container, the live stream already includes the past output, so
  // that output is not read separately.
  const hasPast = fromStart && (hasStdout || hasStderr) && !(isStreamed && isRunning)
  if (!isStreamed) {
    const past = hasPast ? readPastOutput(api, task, wanted) : undefined
    return {
      contentType,
      run: (connection) =>
        showAll(new AttachedClient(connection, { isFramed, keys: undefined }), past),
    }
  }
  if (standalone === undefined && !isRunning)
    throw new SwarmError('already-exists', `container ${task.id} is not running`)
  const { tty, openStdin } = task.spec?.container ?? emptyContainerSpec
  // If a standalone container was created without `--interactive`, the client's input is ignored,
  // as in Docker.
  const hasInput = wanted.hasInput && (standalone === undefined || openStdin)
  if (hasInput && !openStdin)
    throw new SwarmError(
      'failed-precondition',
      `container ${task.id} takes no input: its service has no ContainerSpec.OpenStdin`,
    )
  const attach = {
    ...emptyContainerAttach,
    taskId: task.id,
    hasInput,
    hasStdout,
    hasStderr,
    fromStart,
  }
  const hasRun = (standalone?.status?.runs ?? 0) > 0
  return {
    contentType,
    run: async (connection) => {
      emitContainerEvent(api, task.id, 'attach')
      const keys = hasInput && tty ? new DetachKeys(detachKeys) : undefined
      const client = new AttachedClient(connection, { isFramed, keys })
      const following = { attach, client, signal: client.gone }
      const show = async (): Promise<unknown> => {
        if (standalone === undefined) return followTask(api, task, following)
        if (hasPast && hasRun) await showAll(client, readPastOutput(api, task, wanted))
        return followStandalone(api, task, { ...following, standalone })
      }
      const ended = show().catch((error: unknown) => {
        if (client.gone.aborted) return undefined
        const { message } = toHttpError(error, api.log)
        return client.writeOutput('stderr', Buffer.from(`${message}\r\n`))
      })
      await Promise.race([ended, client.left])
      if (client.isDetached) emitContainerEvent(api, task.id, 'detach')
    },
  }
}

function checkAttachable({ name, status = emptyStandaloneStatus }: StandaloneContainer): void {
  if (status.state === 'paused')
    throw new SwarmError(
      'already-exists',
      `container ${name} is paused, unpause the container before attach`,
    )
  if (status.state === 'restarting')
    throw new SwarmError(
      'already-exists',
      `container ${name} is restarting, wait until the container is running`,
    )
}

async function showAll(client: AttachedClient, output: PastOutput | undefined): Promise<void> {
  for await (const data of output?.(client.gone) ?? []) await client.showFormatted(data)
}

type FollowOptions = {
  readonly attach: ContainerAttach
  readonly client: AttachedClient | undefined
  /** This signal is aborted when the client no longer needs the result. */
  readonly signal: AbortSignal
}

/**
 * Attaches the client to a standalone container. If the container is not running, waits for it to
 * start, because Docker clients attach first and then start the container.
 */
async function followStandalone(
  api: Api,
  task: Task,
  { standalone, ...following }: FollowOptions & { readonly standalone: StandaloneContainer },
): Promise<number> {
  const { state, runs } = standalone.status ?? emptyStandaloneStatus
  const isOn = state === 'running' || state === 'paused'
  const { standalone: containers } = api.backend
  const visit = await containers
    .waitForStart(task.id, isOn ? runs - 1 : runs, following.signal)
    .catch(ignoreNotFound)
  // The container was removed before it started. The client's separate request to start it will
  // fail and explain why, so no error is needed here.
  if (visit === undefined) return 0
  const { startedMs, end } = visit
  const inputOnce = standalone.options?.inputOnce === true && task.spec?.container?.tty !== true
  const attach = { ...following.attach, inputOnce, sinceMs: isOn ? 0 : startedMs }
  try {
    return await followTask(api, task, { ...following, attach })
  } finally {
    end()
  }
}

/**
 * Attaches the client to a container's process, waits for the process to exit, and returns its exit
 * code.
 */
async function followTask(
  api: Api,
  task: Task,
  { attach, client, signal }: FollowOptions,
): Promise<number> {
  const stream = await api.backend.openContainer(task.nodeId)
  const onGone = (): void => stream.close()
  signal.addEventListener('abort', onGone, { once: true })
  try {
    if (signal.aborted) onGone()
    await stream.send({ body: { kind: 'attach', attach } })
    return await follow(stream, { client, onStarted: () => undefined })
  } finally {
    signal.removeEventListener('abort', onGone)
    stream.close()
  }
}

async function resizeContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const size = getSize(ask.query)
  const { id: taskId, nodeId } = await getRunning(api, ask.params['id'] ?? '')
  // To resize the terminal, send the container's node an attach request with the new size. Only the
  // size is needed, so the stream is closed as soon as the node answers.
  await requestOnce(api, nodeId, {
    kind: 'attach',
    attach: { ...emptyContainerAttach, taskId, size },
  })
  const { height, width } = size
  emitContainerEvent(api, taskId, 'resize', { height: String(height), width: String(width) })
  return done()
}

async function waitForContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const condition = parseCondition(ask.query.get('condition') ?? '')
  const task = await findContainer(api, ask.params['id'] ?? '')
  if (findStandalone(api, task) !== undefined) return waitForStandalone(api, task.id, condition)
  const isRunning = containerState(task) === 'running'
  if (!isRunning && condition === 'next-exit')
    throw new SwarmError('already-exists', `container ${task.id} is not running and will never run`)
  const attach = { ...emptyContainerAttach, taskId: task.id }
  return {
    kind: 'stream',
    contentType: 'application/json',
    open: async function* (signal) {
      const exitCode = isRunning
        ? await followTask(api, task, { attach, client: undefined, signal }).catch(
            (error: unknown) => findExitCode(api, task.id, { error, signal }),
          )
        : (task.status?.container?.exitCode ?? 0)
      if (condition === 'removed') await untilRemoved(api, task.id, signal)
      yield encodeJsonLine({ StatusCode: exitCode })
    },
  }
}

async function untilRemoved(api: Api, taskId: string, signal: AbortSignal): Promise<void> {
  while ((await findContainer(api, taskId).catch(ignoreNotFound)) !== undefined)
    await delay(REMOVAL_POLL_MS, undefined, { signal })
}

function parseCondition(given: string): StandaloneWait {
  const condition = (['not-running', 'next-exit', 'removed'] as const).find(
    (each) => each === (given || 'not-running'),
  )
  if (condition === undefined) throw refusal(`invalid condition: "${given}"`)
  return condition
}

function waitForStandalone(api: Api, id: string, condition: StandaloneWait): Answer {
  const over = new AbortController()
  // Start waiting for the container's exit before sending the reply headers. Otherwise the
  // container could exit in between, and the server would miss it.
  const ended = api.backend.standalone.wait(id, condition, over.signal)
  ended.catch(() => undefined)
  return {
    kind: 'stream',
    contentType: 'application/json',
    open: async function* (signal) {
      addAbortListener(signal, () => over.abort())
      const { exitCode } = await ended
      yield encodeJsonLine({ StatusCode: exitCode })
    },
  }
}

/**
 * Returns the exit code of a task that ended before the server could attach to its container. The
 * task's node reports the exit code to the managers, so this function polls the task's status. If
 * the exit does not show up in time, the function throws `error`, the error from the failed attach.
 */
async function findExitCode(
  api: Api,
  taskId: string,
  { error, signal }: { readonly error: unknown; readonly signal: AbortSignal },
): Promise<number> {
  for (let waitedMs = 0; waitedMs < EXIT_CODE_WAIT_MS && !signal.aborted; waitedMs += POLL_MS) {
    const task = await findContainer(api, taskId)
    if (containerState(task) !== 'running') return task.status?.container?.exitCode ?? 0
    await delay(POLL_MS, undefined, { signal })
  }
  throw error
}
