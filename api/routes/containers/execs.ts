/**
 * Runs commands in containers (`docker exec`, see docs/exec.md). A client creates a command, starts
 * it, exchanges data with it, and finally asks for its exit code.
 *
 * If a command fails to start, the error message is sent as the command's output, as in Docker.
 * Docker clients would not display it otherwise.
 */

import { addAbortListener } from 'node:events'
import { PassThrough } from 'node:stream'
import { json as readJson } from 'node:stream/consumers'
import { checkDetachKeys, DetachKeys } from '../../../lib/docker/detach-keys.ts'
import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import { isObject, textAt } from '../../../lib/json/json.ts'
import { checkMay, checkUnscoped } from '../../../manager/model/access/access.ts'
import { checkGrants } from '../../../manager/model/access/grants.ts'
import type { ContainerExec } from '../../../proto/gen/container-streams.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { Input } from '../../../rules/api/operations.ts'
import { parseSignal } from '../../../rules/signal.ts'
import { isStandaloneId } from '../../../rules/standalone-id.ts'
import type { ContainerStream } from '../../backend.ts'
import { AttachedClient, follow } from '../../containers/attached-client.ts'
import { requestOnce } from '../../containers/container-messages.ts'
import { emitContainerEvent } from '../../containers/emit-event.ts'
import type { ExecConfig, ExecInstance } from '../../containers/exec-table.ts'
import { streamType } from '../../containers/frame.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import { toHttpError } from '../../errors.ts'
import { getFromNode } from '../../node-connection.ts'
import { getSize } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import {
  type Answer,
  type Api,
  done,
  json,
  type Route,
  type Takeover,
  type TakeoverRoute,
} from '../../route.ts'
import { serve, serveRaw } from '../../serve.ts'
import { type ExecStart, execConfig, execStart } from '../../shape/exec.ts'
import { findNode } from '../swarm/nodes.ts'
import { getRunning } from './containers.ts'

export const execRoutes: readonly Route[] = [
  { method: 'POST', path: '/containers/:id/exec', answer: createExec },
  { method: 'POST', path: '/exec/:id/start', answer: startExec, isPatient: true },
  { method: 'POST', path: '/exec/:id/resize', answer: resizeExec },
  { method: 'GET', path: '/exec/:id/json', answer: inspectExec },
  serveRaw('POST /containers/:name/exec', createExecOnNode),
  serve('POST /exec/:id/kill', (api, _ask, { id, signal }) => signalExec(api, id, signal)),
]

export const execTakeovers: readonly TakeoverRoute[] = [
  { path: '/exec/:id/start', take: upgradeExec },
  {
    path: '/tsswarm/v1/exec/:id/ws',
    permission: 'container:exec',
    isWebSocket: true,
    // `Tty` normally comes from the body of the request that starts the exec. A WebSocket handshake
    // has no body, so use the value from the request that created the exec.
    take: (api, ask) => {
      const { config } = api.execs.get(ask.params['id'] ?? '')
      return upgradeExec(api, { ...ask, body: { Tty: config.isTerminal } })
    },
  },
]

/** The exit codes that Docker uses for commands that could not be started. */
const EXIT_CODES: ReadonlyMap<string, number> = new Map([
  ['not-found', 127],
  ['permission-denied', 126],
])
const FAILED_EXIT_CODE = 125
const INSPECT_MS = 20_000

function readConfig(ask: ApiRequest): ExecConfig {
  const config = execConfig.read(ask.body ?? {}, '')
  if (config.args.length === 0) throw refusal('No exec command specified')
  checkDetachKeys(config.detachKeys)
  if (config.isPrivileged) checkGrants(ask.caller, ['privileged'], 'run a privileged command')
  return config
}

async function createExec(api: Api, ask: ApiRequest): Promise<Answer> {
  const config = readConfig(ask)
  const task = await getRunning(api, ask.params['id'] ?? '')
  if (findStandalone(api, task)?.status?.state === 'paused')
    throw new SwarmError(
      'already-exists',
      `Container ${task.id} is paused, unpause the container before exec`,
    )
  if (config.user !== '') await checkUser(api, task, config.user)
  const { id } = api.execs.create({ taskId: task.id, nodeId: task.nodeId, config })
  emitContainerEvent(api, task.id, `exec_create: ${config.args.join(' ')}`, { execID: id })
  return json({ Id: id }, 201)
}

/**
 * A browser cannot ask for a WebSocket to be forwarded to another node. This manager therefore
 * keeps the command, and reaches the container in the same way as that of a task.
 */
async function createExecOnNode(
  api: Api,
  ask: ApiRequest,
  { name, node }: Input<'POST /containers/:name/exec'>,
): Promise<Answer> {
  // The node is asked with an administrator's rights, so its own checks are repeated here.
  checkUnscoped(ask.caller, 'enter a standalone container')
  checkMay(ask.caller, 'container:read')
  checkGrants(ask.caller, ['privileged'], `enter container ${name}`)
  const config = readConfig(ask)
  const ownId = api.backend.local().nodeId
  const nodeId = node ? findNode(await api.backend.read('stale'), node).id : ownId
  const taskId =
    nodeId === ownId ? (await getRunning(api, name)).id : await getRunningId(api, nodeId, name)
  if (!isStandaloneId(taskId))
    throw new SwarmError('not-found', `No such standalone container: ${name}`)
  if (nodeId === ownId) return createExec(api, { ...ask, params: { id: taskId } })
  return json({ Id: api.execs.create({ taskId, nodeId, config }).id }, 201)
}

/** Returns the full ID of a container on another node. Throws unless the container is running. */
async function getRunningId(api: Api, nodeId: string, name: string): Promise<string> {
  const path = `/containers/${encodeURIComponent(name)}/json`
  const reply = await getFromNode(api, nodeId, { path, signal: AbortSignal.timeout(INSPECT_MS) })
  const body = await readJson(reply)
  const found = isObject(body) ? body : {}
  if (reply.statusCode !== 200)
    throw new SwarmError(
      reply.statusCode === 404 ? 'not-found' : 'unavailable',
      textAt(found, 'message'),
    )
  if (textAt(found, 'State', 'Status') === 'running') return textAt(found, 'Id')
  throw new SwarmError('already-exists', `container ${name} is not running`)
}

async function checkUser(api: Api, { id: taskId, nodeId }: Task, user: string): Promise<void> {
  try {
    await requestOnce(api, nodeId, { kind: 'checkUser', checkUser: { taskId, user } })
  } catch (error) {
    // The node may be out of reach. The start then reports the fault.
    if (!(error instanceof SwarmError) || isCode(error, 'invalid-argument')) throw error
  }
}

/**
 * Starts an exec command without upgrading the connection to a two-way stream, so the command gets
 * no input. The reply contains the command's output, or is empty in detached mode.
 */
async function startExec(api: Api, ask: ApiRequest): Promise<Answer> {
  const exec = api.execs.get(ask.params['id'] ?? '')
  const start = execStart.read(ask.body ?? {}, '')
  if (start.isDetached) {
    api.execs.begin(exec)
    await new Promise<void>((resolve, reject) => {
      run(api, exec, { start, onStarted: resolve }).then(resolve, reject)
    })
    return done()
  }
  if (exec.config.hasInput)
    throw refusal(
      'a command with input needs a dedicated connection: send the headers "Connection: Upgrade" and "Upgrade: tcp"',
    )
  api.execs.begin(exec)
  const isFramed = !start.isTerminal
  return {
    kind: 'stream',
    contentType: streamType(ask.version, isFramed),
    open: (signal) => {
      // Output that arrives after a detach or a disconnect must not raise an unhandled error.
      const output = new PassThrough().on('error', () => undefined)
      addAbortListener(signal, () => output.destroy())
      const client = new AttachedClient(output, { isFramed, keys: undefined })
      runAttached(api, exec, { start, client }).then(
        () => output.end(),
        (error: Error) => output.destroy(error),
      )
      return output
    },
  }
}

async function upgradeExec(api: Api, ask: ApiRequest): Promise<Takeover> {
  const exec = api.execs.get(ask.params['id'] ?? '')
  const start = execStart.read(ask.body ?? {}, '')
  if (start.isDetached) throw refusal('a detached command cannot use an upgraded connection')
  api.execs.begin(exec)
  const isFramed = !start.isTerminal
  const { hasInput, isTerminal, detachKeys } = exec.config
  const keys = hasInput && isTerminal ? new DetachKeys(detachKeys) : undefined
  return {
    contentType: streamType(ask.version, isFramed),
    run: (connection) =>
      runAttached(api, exec, {
        start,
        client: new AttachedClient(connection, { isFramed, keys }),
      }),
  }
}

async function resizeExec(api: Api, ask: ApiRequest): Promise<Answer> {
  const exec = api.execs.get(ask.params['id'] ?? '')
  if (exec.stream === undefined)
    throw new SwarmError('already-exists', `exec command ${exec.id} is not running`)
  await exec.stream.send({ body: { kind: 'resize', resize: getSize(ask.query) } })
  return done()
}

/**
 * Sends a signal to an exec command. This is a tsswarm extension, because Docker's API cannot
 * signal an exec command. Without it, Ctrl-C would not stop a command that has no terminal.
 */
async function signalExec(api: Api, id: string, signal: string | undefined): Promise<void> {
  const exec = api.execs.get(id)
  const number = parseSignal(signal || 'SIGKILL')
  if (exec.stream === undefined)
    throw new SwarmError('already-exists', `exec command ${exec.id} is not running`)
  await exec.stream.send({ body: { kind: 'signal', signal: { number } } })
}

async function inspectExec(api: Api, ask: ApiRequest): Promise<Answer> {
  const { id, taskId, config, state, exitCode, pid } = api.execs.get(ask.params['id'] ?? '')
  const [entrypoint = '', ...args] = config.args
  return json({
    ID: id,
    Running: state === 'running',
    ExitCode: exitCode ?? null,
    ProcessConfig: {
      tty: config.isTerminal,
      entrypoint,
      arguments: args,
      privileged: config.isPrivileged,
      user: config.user,
    },
    OpenStdin: config.hasInput,
    OpenStderr: config.hasErrors,
    OpenStdout: config.hasOutput,
    CanRemove: state === 'ended',
    ContainerID: taskId,
    DetachKeys: config.detachKeys,
    Pid: pid,
  })
}

type Run = {
  readonly start: ExecStart
  readonly client?: AttachedClient
  readonly onStarted?: () => void
}

/**
 * Connects the client to the command, and waits until the client has received all output. If the
 * command could not be started, the output contains the reason.
 */
async function runAttached(
  api: Api,
  exec: ExecInstance,
  { start, client }: Required<Omit<Run, 'onStarted'>>,
): Promise<void> {
  const ended = run(api, exec, { start, client }).catch((error: unknown) => {
    if (client.gone.aborted) return undefined
    return client.writeOutput('stderr', Buffer.from(`${toHttpError(error, api.log).message}\r\n`))
  })
  // Wait until the command ends or the user detaches. Detaching closes the connection but leaves
  // the command running.
  await Promise.race([ended, client.left])
}

/**
 * Runs the command to completion and stores its exit code. Throws if the command fails to start.
 */
async function run(api: Api, exec: ExecInstance, { start, client, onStarted }: Run): Promise<void> {
  let stream: ContainerStream | undefined
  let exitCode = FAILED_EXIT_CODE
  try {
    stream = await api.backend.openContainer(exec.nodeId)
    exec.stream = stream
    client?.closeOnDisconnect(stream)
    await stream.send({ body: { kind: 'exec', exec: toContainerExec(exec, start) } })
    exitCode = await follow(stream, {
      client,
      onStarted: (pid) => {
        exec.pid = pid
        const command = exec.config.args.join(' ')
        emitContainerEvent(api, exec.taskId, `exec_start: ${command}`, { execID: exec.id })
        onStarted?.()
      },
    })
  } catch (error) {
    if (error instanceof SwarmError) exitCode = EXIT_CODES.get(error.code) ?? FAILED_EXIT_CODE
    throw error
  } finally {
    api.execs.end(exec, exitCode)
    const ended = { execID: exec.id, exitCode: String(exitCode) }
    emitContainerEvent(api, exec.taskId, 'exec_die', ended)
    stream?.close()
  }
}

function toContainerExec({ taskId, config }: ExecInstance, start: ExecStart): ContainerExec {
  const [height = 0, width = 0] = start.size.length > 0 ? start.size : config.size
  return {
    taskId,
    args: config.args,
    env: config.env,
    user: config.user,
    directory: config.directory,
    privileged: config.isPrivileged,
    terminal: config.isTerminal,
    size: { width, height },
    hasInput: config.hasInput && !start.isDetached,
    hasOutput: (config.hasOutput || config.hasErrors) && !start.isDetached,
    detached: start.isDetached,
  }
}
