/**
 * Copies files to and from containers as tar archives (`docker cp` and `docker export`), and lists
 * a container's changed files (`docker diff`). The data is streamed with backpressure and never
 * stored on this node. The container's node locates the files and decides which ones are writable.
 */

import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import type {
  FileChange,
  FileStat,
  FromContainer,
  ToContainer,
} from '../../../proto/gen/container-streams.ts'
import type { ContainerStream } from '../../backend.ts'
import { isBytes } from '../../body.ts'
import { nextMessage, outputOf, sendArchive } from '../../containers/container-messages.ts'
import { emitContainerEvent } from '../../containers/emit-event.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import { isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, type Route } from '../../route.ts'
import { formatTime } from '../../shape/objects.ts'
import { findContainer, getRunning } from './containers.ts'

const PATH = '/containers/:id/archive'

export const archiveRoutes: readonly Route[] = [
  { method: 'GET', path: '/containers/:id/export', answer: exportContainer },
  { method: 'GET', path: '/containers/:id/changes', answer: listChanges, isPatient: true },
  { method: 'HEAD', path: PATH, answer: findFile },
  { method: 'GET', path: PATH, answer: readFiles },
  { method: 'PUT', path: PATH, answer: writeFiles, isPatient: true, isStreamed: true },
]

/** The kinds of file change. Docker's API encodes each kind as its index in this list. */
const KINDS: readonly FileChange['kind'][] = ['modified', 'added', 'deleted']
const STAT_HEADER = 'X-Docker-Container-Path-Stat'
/**
 * These constants convert Linux's file mode bits (type and permissions) to the bits of Go's
 * `os.FileMode`, which Docker's clients expect.
 */
const TYPE_MASK = 0o170000
const TYPES: ReadonlyMap<number, number> = new Map([
  [0o040000, 2 ** 31],
  [0o120000, 2 ** 27],
  [0o010000, 2 ** 25],
  [0o140000, 2 ** 24],
  [0o060000, 2 ** 26],
  [0o020000, 2 ** 26 + 2 ** 21],
])
const BITS = [
  [0o4000, 2 ** 23],
  [0o2000, 2 ** 22],
  [0o1000, 2 ** 20],
] as const

async function exportContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const stream = await api.backend.openContainer(task.nodeId)
  emitContainerEvent(api, task.id, 'export')
  await stream.send({ body: { kind: 'exportContainer', exportContainer: { taskId: task.id } } })
  const messages = stream[Symbol.asyncIterator]()
  return {
    kind: 'stream',
    contentType: 'application/octet-stream',
    open: (signal) => outputOf(stream, messages, signal),
  }
}

async function listChanges(api: Api, ask: ApiRequest): Promise<Answer> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const stream = await api.backend.openContainer(task.nodeId)
  const found: FileChange[] = []
  try {
    await stream.send({ body: { kind: 'readChanges', readChanges: { taskId: task.id } } })
    const messages = stream[Symbol.asyncIterator]()
    for (;;) {
      const body = await nextMessage(messages)
      if (body?.kind === 'exit') break
      if (body?.kind === 'changes') found.push(...body.changes.changes)
    }
  } finally {
    stream.close()
  }
  return json(found.map(({ path, kind }) => ({ Path: path, Kind: KINDS.indexOf(kind) })))
}

async function findFile(api: Api, ask: ApiRequest): Promise<Answer> {
  const { stream, file } = await openFiles(api, ask, true)
  stream.close()
  return {
    kind: 'text',
    status: 200,
    contentType: 'application/json',
    text: '',
    headers: { [STAT_HEADER]: encodeStat(file) },
  }
}

async function readFiles(api: Api, ask: ApiRequest): Promise<Answer> {
  const { taskId, stream, file, messages } = await openFiles(api, ask, false)
  emitContainerEvent(api, taskId, 'archive-path')
  return {
    kind: 'stream',
    contentType: 'application/x-tar',
    headers: { [STAT_HEADER]: encodeStat(file) },
    open: (signal) => outputOf(stream, messages, signal),
  }
}

async function writeFiles(api: Api, ask: ApiRequest): Promise<Answer> {
  const folder = pathOf(ask)
  if (!isBytes(ask.body)) throw refusal('the body must be a tar archive')
  const found = await findContainer(api, ask.params['id'] ?? '')
  // A service container accepts copied files only while it is running. A standalone container
  // accepts them even before it starts.
  const task = findStandalone(api, found) === undefined ? await getRunning(api, found.id) : found
  const stream = await api.backend.openContainer(task.nodeId)
  try {
    const rules = { replacesKinds: mayReplaceKinds(ask), isForUser: isSet(ask.query, 'copyUIDGID') }
    await stream.send({
      body: { kind: 'writeFiles', writeFiles: { taskId: task.id, folder, ...rules } },
    })
    await sendArchive(stream, ask.body)
    emitContainerEvent(api, task.id, 'extract-to-dir')
    return done()
  } catch (error) {
    throw toMissingFile(error, ask)
  } finally {
    stream.close()
  }
}

/**
 * Returns whether a copy can overwrite a folder with a file, or the reverse. The default is true,
 * as in Docker. For the `tsswarm` command it is false, so that a typo cannot delete a folder.
 */
function mayReplaceKinds({ query, headers }: ApiRequest): boolean {
  const name = 'noOverwriteDirNonDir'
  const isOwnClient = headers['user-agent'] === 'tsswarm'
  return query.has(name) ? !isSet(query, name) : !isOwnClient
}

/**
 * Gives a "file not found" error the same message as in Docker, because clients show it to users.
 */
function toMissingFile(error: unknown, ask: ApiRequest): unknown {
  if (!isCode(error, 'not-found')) return error
  const message = `Could not find the file ${pathOf(ask)} in container ${ask.params['id']}`
  return new SwarmError('not-found', message, { cause: error })
}

async function openFiles(
  api: Api,
  ask: ApiRequest,
  onlyLook: boolean,
): Promise<{
  readonly taskId: string
  readonly stream: ContainerStream
  readonly messages: AsyncIterator<FromContainer>
  readonly file: FileStat
}> {
  const path = pathOf(ask)
  const task = await findContainer(api, ask.params['id'] ?? '')
  const stream = await api.backend.openContainer(task.nodeId)
  try {
    const order: ToContainer['body'] = {
      kind: 'readFiles',
      readFiles: { taskId: task.id, path, onlyLook, dockerForm: true },
    }
    await stream.send({ body: order })
    const messages = stream[Symbol.asyncIterator]()
    const body = await nextMessage(messages)
    if (body?.kind === 'file') return { taskId: task.id, stream, messages, file: body.file }
    throw new SwarmError('internal', `the node did not return information about ${path}`)
  } catch (error) {
    stream.close()
    throw toMissingFile(error, ask)
  }
}

function pathOf(ask: ApiRequest): string {
  const path = ask.query.get('path') ?? ''
  if (path === '') throw refusal('bad parameter: path cannot be empty')
  return path.startsWith('/') ? path : `/${path}`
}

function encodeStat({ name, sizeBytes, mode, modifiedMs, target }: FileStat): string {
  const bits = BITS.reduce((sum, [linux, go]) => sum + ((mode & linux) === 0 ? 0 : go), 0)
  const stat = {
    name,
    size: sizeBytes,
    mode: (mode & 0o777) + bits + (TYPES.get(mode & TYPE_MASK) ?? 0),
    mtime: formatTime(modifiedMs),
    linkTarget: target,
  }
  return Buffer.from(JSON.stringify(stat)).toString('base64')
}
