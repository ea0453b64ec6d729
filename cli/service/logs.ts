/**
 * Prints the logs of a service or task. Each line is prefixed with its task and node (`web.1.<task
 * id>@node1 | `), and stdout and stderr stay separate.
 */

import { STREAMS } from '../../lib/docker/frames.ts'
import {
  NODE_ID_LABEL,
  SERVICE_ID_LABEL,
  TASK_ID_LABEL,
  TASK_NAME_LABEL,
} from '../../lib/docker/labels.ts'
import { isCode } from '../../lib/errors.ts'
import { flagAt, type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import { NEWLINE } from '../../lib/lines.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { Invocation } from '../command.ts'
import type { Frame } from '../frames.ts'
import { readLogs } from '../logs/read-logs.ts'
import { fetchNames, type Names, taskName } from '../task-table.ts'
import { escapeControls, escapeLine } from '../text/control-characters.ts'
import { shortId } from '../text/table.ts'

/** Prints the log lines. Without `--follow` it returns after the last existing line. */
export async function printLogs(invocation: Invocation): Promise<void> {
  const { args, flags, client } = invocation
  const [ref = ''] = args
  const run = flags.text('run')
  if (run === undefined) return printSource(invocation, ref)
  const { findRunTasks } = await import('../schedule/runs.ts')
  const ids = await findRunTasks(client, ref, run)
  if (flags.has('follow')) await Promise.all(ids.map((id) => printSource(invocation, id)))
  else for (const id of ids) await printSource(invocation, id)
}

async function printSource(invocation: Invocation, ref: string): Promise<void> {
  const { flags, world, client } = invocation
  const source = await findSource(client, ref)
  const isRaw = flags.has('raw')
  const format = isRaw || flags.has('json') ? undefined : newPrefixer(client, source, flags)
  const print = async ({ stream, data }: Frame): Promise<void> => {
    const line = data.toString('utf8').replace(/\r?\n$/, '')
    if (flags.has('json'))
      world.print(
        JSON.stringify(partsOf(line, { stream, isRaw, hasTime: flags.has('timestamps') })),
      )
    else {
      // A long line arrives in several frames, which `--raw` must not separate.
      const isVerbatim = isRaw && !(source?.hasTerminal && data.at(-1) === NEWLINE)
      const shown = isVerbatim ? data : Buffer.from(`${(await format?.(line)) ?? line}\n`)
      // Container output is passed through without escaping control characters.
      await world.writeBytes(stream === STREAMS.stderr ? 'stderr' : 'stdout', shown)
    }
  }
  await readLogs(invocation, { query: { service: source?.id ?? ref, details: !isRaw }, print })
}

type Source = {
  readonly id: string
  readonly serviceId: string
  readonly replicas: number
  readonly hasTerminal: boolean
}

/** Returns undefined if the managers know no such service or task. The nodes may still keep its logs. */
async function findSource(client: Client, ref: string): Promise<Source | undefined> {
  const name = encodeURIComponent(ref)
  const service = await orNotFound(client.get(`/services/${name}`))
  if (service !== undefined) {
    const id = textAt(service, 'ID')
    const replicas = numberAt(service, 'Spec', 'Mode', 'Replicated', 'Replicas')
    const hasTerminal = flagAt(service, 'Spec', 'TaskTemplate', 'ContainerSpec', 'TTY')
    return { id, serviceId: id, replicas, hasTerminal }
  }
  const task = await orNotFound(client.get(`/tasks/${name}`))
  if (task === undefined) return undefined
  const hasTerminal = flagAt(task, 'Spec', 'ContainerSpec', 'TTY')
  const [id, serviceId] = [textAt(task, 'ID'), textAt(task, 'ServiceID')]
  return { id, serviceId, replicas: 1, hasTerminal }
}

async function orNotFound(reply: Promise<Json>): Promise<Json> {
  try {
    return await reply
  } catch (error) {
    if (isCode(error, 'not-found')) return undefined
    throw error
  }
}

/**
 * Splits a log line such as `2026-11-21T12:00:00.000000000Z node=…,task=… text` into its time, its
 * details and its text.
 */
export function splitDetails(
  line: string,
  hasTime: boolean,
): { readonly time: string; readonly details: ReadonlyMap<string, string>; readonly text: string } {
  const timeEnd = hasTime ? line.indexOf(' ') : -1
  const time = hasTime ? line.slice(0, timeEnd) : ''
  const rest = line.slice(timeEnd + 1)
  const end = rest.indexOf(' ')
  const pairs = (end < 0 ? rest : rest.slice(0, end)).split(',').map((pair) => {
    const [key = '', value = ''] = pair.split('=')
    return [decodeURIComponent(key), decodeURIComponent(value)] as const
  })
  return { time, details: new Map(pairs), text: end < 0 ? '' : rest.slice(end + 1) }
}

function partsOf(
  line: string,
  frame: { readonly stream: number; readonly isRaw: boolean; readonly hasTime: boolean },
): Json {
  const stream = frame.stream === STREAMS.stderr ? 'stderr' : 'stdout'
  if (frame.isRaw) return { stream, text: line }
  const { time, details, text } = splitDetails(line, frame.hasTime)
  return {
    stream,
    ...(time === '' ? {} : { time }),
    service: details.get(SERVICE_ID_LABEL),
    task: details.get(TASK_ID_LABEL),
    node: details.get(NODE_ID_LABEL),
    text,
  }
}

/**
 * Returns a function that prefixes a log line with its task and node names. The function refreshes
 * its name cache when it sees an unknown task.
 */
function newPrefixer(
  client: Client,
  source: Source | undefined,
  flags: Invocation['flags'],
): (line: string) => Promise<string> {
  const prefixes = new Map<string, string>()
  const width = String(source?.replicas ?? 1).length
  let names: Names | undefined
  return async (line) => {
    const { time, details, text } = splitDetails(line, flags.has('timestamps'))
    const task = details.get(TASK_ID_LABEL) ?? ''
    const node = details.get(NODE_ID_LABEL) ?? ''
    // Only the line of a removed task has the task's name, such as `web.1`.
    const removed = details.get(TASK_NAME_LABEL)
    if (!prefixes.has(task)) {
      const serviceId = details.get(SERVICE_ID_LABEL) ?? source?.serviceId ?? ''
      names = (removed === undefined ? undefined : names) ?? (await fetchNames(client))
      const place = removed?.slice(removed.lastIndexOf('.') + 1) ?? ''
      const name = flags.has('no-resolve') ? `${serviceId}.${place}` : removed
      const style = { flags, names, width }
      prefixes.set(task, `${task}@${node}`)
      if (removed !== undefined && name !== undefined)
        prefixes.set(task, formatPrefix({ id: task, name, nodeId: node, slot: place }, style))
      else
        for (const [id, prefix] of await listPrefixes(client, serviceId, style))
          prefixes.set(id, prefix)
    }
    const prefix = prefixes.get(task) ?? ''
    const extra = flags.has('details') ? `${formatDetails(details)} ` : ''
    return `${time === '' ? '' : `${time} `}${escapeLine(prefix)}    | ${escapeControls(extra)}${text}`
  }
}

type Style = { readonly flags: Invocation['flags']; readonly names: Names; readonly width: number }

async function listPrefixes(
  client: Client,
  serviceId: string,
  style: Style,
): Promise<ReadonlyMap<string, string>> {
  const filters = encodeFilters({ service: [serviceId] })
  const services = style.flags.has('no-resolve') ? new Map() : style.names.services
  return new Map(
    listAt(await orNotFound(client.get('/tasks', { filters }))).map((task) => {
      const [id, nodeId] = [textAt(task, 'ID'), textAt(task, 'NodeID')]
      const slot = String(numberAt(task, 'Slot'))
      return [id, formatPrefix({ id, nodeId, slot, name: taskName(task, services) }, style)]
    }),
  )
}

function formatPrefix(
  { id, name, nodeId, slot }: Readonly<Record<'id' | 'name' | 'nodeId' | 'slot', string>>,
  { flags, names, width }: Style,
): string {
  const taskId = flags.has('no-trunc') ? id : shortId(id)
  const label = flags.has('no-task-ids') ? name : `${name}.${taskId}`
  const node = (flags.has('no-resolve') ? undefined : names.nodes.get(nodeId)) ?? nodeId
  return `${label}@${node}${' '.repeat(Math.max(0, width - slot.length))}`
}

function formatDetails(details: ReadonlyMap<string, string>): string {
  return [...details]
    .filter(([key]) => !key.startsWith('com.docker.swarm.'))
    .map(([key, value]) => `${key}=${value}`)
    .join(',')
}
