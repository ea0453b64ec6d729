/**
 * Reads and searches the logs of services or a stack, including the logs that nodes keep of removed
 * tasks. Docker's routes (`logs.ts`) leave those out, because Docker's client fails on a line whose
 * task it cannot inspect. The lines have the same format, and are always framed.
 */
import { STREAMS } from '../../lib/docker/frames.ts'
import { SERVICE_NAME_LABEL, STACK_LABEL, TASK_NAME_LABEL } from '../../lib/docker/labels.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyKeptSelector } from '../../proto/gen/dispatcher.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { isUnreadable, STORES_NOTHING } from '../../rules/log-driver.ts'
import { showTask } from '../access/hidden-values.ts'
import type { LogsRequest } from '../backend.ts'
import { frame } from '../containers/frame.ts'
import { type Api, type Route, readView } from '../route.ts'
import { serveRaw } from '../serve.ts'
import { withNames } from '../swarm/named-ids.ts'
import {
  encodeDetail,
  formatLines,
  listReadable,
  newAttributeFinder,
  readEvents,
  readExtent,
} from './logs.ts'
import { findService } from './swarm/services.ts'
import { findTask } from './swarm/tasks.ts'

const GREP_BYTES_MAX = 1_024
/** A node remembers the times of this many matches while it looks for the last ones. */
const GREP_TAIL_MAX = 10_000
const NAMES_MAX = 100
const NAME_LENGTH_MAX = 255

/** `names` select the kept logs. They are undefined if only tasks that exist are wanted. */
type Subject = {
  readonly services: readonly Service[]
  readonly tasks: readonly Task[]
  readonly names: readonly string[] | undefined
}
type Wanted = Omit<LogsRequest, 'signal' | 'follow' | 'tail' | 'sinceMs' | 'untilMs'>

export const logSearchRoute: Route = serveRaw('GET /logs', async (api, ask, input) => {
  const { stack = '', service = '', grep = '' } = input
  const references = [...new Set(service.split(',').filter((name) => name !== ''))]
  const extent = readExtent(api, ask.query, false)
  checkInput(stack, references, grep, extent.tail)
  const view = await readView(api, ask)
  const subject = findSubject(view, stack, references)
  await api.backend.checkLogs?.(toRequest(subject, stack, grep))
  // Only the nodes know whether a removed service has existed.
  for (const name of listUnknown(view, subject, stack, references)) {
    const alone = findSubject(view, stack, name === '' ? [] : [name])
    if (alone.tasks.length === 0)
      await requireKept(api, toRequest(alone, stack, ''), describeMissing(stack, name, grep))
  }
  if (stack === '') listReadable(subject.tasks)
  const wanted = { ...extent, ...toRequest(subject, stack, grep) }
  const tasks = subject.tasks.map((task) => showTask(ask.caller, task))
  const format = { hasTime: input.timestamps ?? false, hasDetails: input.details ?? false }
  return {
    kind: 'stream',
    contentType: 'application/vnd.docker.multiplexed-stream',
    open: (signal) => streamSearch(api, { ...wanted, signal }, tasks, format),
  }
})

function checkInput(stack: string, names: readonly string[], grep: string, tail: number): void {
  if (stack === '' && names.length === 0) throw refusal('name a stack or a service')
  if (names.length > NAMES_MAX) throw refusal(`name at most ${NAMES_MAX} services, or only a stack`)
  if ([stack, ...names].some(({ length }) => length > NAME_LENGTH_MAX))
    throw refusal(`the name of a stack or a service has at most ${NAME_LENGTH_MAX} characters`)
  if (grep.includes('\n')) throw refusal('grep has a line break: search for a part of one line')
  if (Buffer.byteLength(grep) > GREP_BYTES_MAX)
    throw refusal(`grep is longer than ${GREP_BYTES_MAX} bytes: search for a part of the text`)
  if (grep !== '' && tail > GREP_TAIL_MAX)
    throw refusal(`with grep, tail is at most ${GREP_TAIL_MAX}: leave it out to get all matches`)
}

function findSubject(view: View, stack: string, references: readonly string[]): Subject {
  const names = new Set<string>()
  const tasks = new Set<Task>()
  for (const reference of references) {
    if (stack !== '') {
      names.add(reference).add(formatServiceName(stack, reference))
      continue
    }
    const service = orMissing(() => findService(view, reference))
    const task = service === undefined ? orMissing(() => findTask(view, reference)) : undefined
    if (task === undefined) names.add(service?.spec?.annotations?.name ?? reference)
    else tasks.add(task)
  }
  if (stack === '' && names.size === 0) return { services: [], tasks: [...tasks], names: undefined }
  const isNamed = (annotations: Task['serviceAnnotations'], serviceId: string): boolean =>
    (stack === '' || annotations?.labels.get(STACK_LABEL) === stack) &&
    (names.size === 0 || names.has(annotations?.name ?? '') || names.has(serviceId))
  const services = [...view.services.list()].filter(({ id, spec }) =>
    isNamed(spec?.annotations, id),
  )
  const ids = new Set(services.map(({ id }) => id))
  // The tasks of a removed service exist until they have stopped.
  for (const task of view.tasks.list())
    if (ids.has(task.serviceId) || isNamed(task.serviceAnnotations, task.serviceId)) tasks.add(task)
  return { services, tasks: [...tasks], names: [...names] }
}

/** Returns the references that name no service. An empty one stands for the whole stack. */
function listUnknown(
  view: View,
  { services }: Subject,
  stack: string,
  references: readonly string[],
): readonly string[] {
  if (references.length === 0) return services.length === 0 ? [''] : []
  if (stack === '') return references.filter((each) => !orMissing(() => findService(view, each)))
  const known = new Set(services.flatMap(({ id, spec }) => [id, spec?.annotations?.name]))
  return references.filter((each) => !known.has(each) && !known.has(formatServiceName(stack, each)))
}

function orMissing<T>(find: () => T): T | undefined {
  try {
    return find()
  } catch (error) {
    if (isCode(error, 'not-found')) return undefined
    throw error
  }
}

function toRequest({ services, tasks, names }: Subject, stack: string, grep: string): Wanted {
  const kept = names && { ...emptyKeptSelector, stack, names }
  return {
    serviceId: '',
    taskIds: tasks.map(({ id }) => id),
    stdout: true,
    stderr: true,
    search: { grep, serviceIds: services.map(({ id }) => id), kept },
  }
}

function describeMissing(stack: string, name: string, grep: string): string {
  if (stack === '') return `no such task or service: ${name}`
  if (name !== '') return `no such service in stack ${stack}: ${name}`
  // In a search, Docker's wording would read as if no line matched.
  return `${grep === '' ? 'nothing found in stack' : 'no such stack'}: ${stack}`
}

/** Throws unless a node keeps a line that the caller may read. */
async function requireKept(api: Api, wanted: Wanted, message: string): Promise<void> {
  const signal = new AbortController().signal
  const anyLine = { ...wanted, follow: false, tail: 1, sinceMs: 0, untilMs: 0, signal }
  const gaps: string[] = []
  for await (const event of api.backend.logs(anyLine)) {
    if (event.kind === 'line') return
    gaps.push(event.message)
  }
  if (gaps.length === 0) throw new SwarmError('not-found', message)
  const reasons = await withNames(api.backend, gaps.join(', '))
  throw new SwarmError('unavailable', `${message}, unless a silent node has its logs: ${reasons}`)
}

async function* streamSearch(
  api: Api,
  request: LogsRequest,
  tasks: Subject['tasks'],
  format: { readonly hasTime: boolean; readonly hasDetails: boolean },
): AsyncGenerator<Uint8Array> {
  const known = new Map(tasks.map((task) => [task.id, task]))
  const unreadable = tasks
    .filter(({ spec, logDriver }) => isUnreadable(spec?.logDriver ?? logDriver))
    .map((task) => `the log driver of ${task.serviceAnnotations?.name} ${STORES_NOTHING}`)
  const gaps = [...new Set(unreadable)]
  const findAttributes = newAttributeFinder(format.hasDetails ? known : new Map(), gaps)
  const takeWarning = async (): Promise<Uint8Array> => {
    const reasons = await withNames(api.backend, gaps.splice(0).join(', '))
    return frame(STREAMS.error, Buffer.from(`warning: some logs are missing: ${reasons}\n`))
  }
  if (request.follow && gaps.length > 0) yield await takeWarning()
  for await (const event of readEvents(api, request)) {
    if (event.kind === 'gap') gaps.push(event.message)
    else {
      const { taskId, origin } = event
      // A follower also gets the lines of tasks that have started later.
      const task = origin ? undefined : (known.get(taskId) ?? (await findLater(api, taskId)))
      if (task !== undefined) known.set(taskId, task)
      const name = origin?.serviceName ?? task?.serviceAnnotations?.name ?? ''
      const attributes = [
        encodeDetail(SERVICE_NAME_LABEL, name),
        ...(origin
          ? [encodeDetail(TASK_NAME_LABEL, `${name}.${origin.place}`)]
          : findAttributes(taskId)),
      ]
      const ownerId = origin?.serviceId ?? task?.serviceId ?? ''
      yield* formatLines(event, { ...format, ownerId, isFramed: true }, attributes)
    }
    if (request.follow && gaps.length > 0) yield await takeWarning()
  }
  if (gaps.length > 0) yield await takeWarning()
}

async function findLater(api: Api, taskId: string): Promise<Task | undefined> {
  return (await api.backend.read('stale')).tasks.get(taskId)
}
