/**
 * `tsswarm stack logs` prints the combined logs of a stack's services. Existing lines are sorted by
 * time. With `--follow`, lines are printed as they arrive.
 */

import { STREAMS } from '../../lib/docker/frames.ts'
import {
  NODE_ID_LABEL,
  SERVICE_NAME_LABEL,
  STACK_LABEL,
  TASK_ID_LABEL,
  TASK_NAME_LABEL,
} from '../../lib/docker/labels.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { Invocation } from '../command.ts'
import type { Frame } from '../frames.ts'
import { readLogs } from '../logs/read-logs.ts'
import { splitDetails } from '../service/logs.ts'
import { fetchNames, type Names, taskName } from '../task-table.ts'
import { escapeLine } from '../text/control-characters.ts'

type Line = {
  readonly stream: number
  /**
   * The line's timestamp in RFC 3339 format with nanosecond precision. These strings sort
   * chronologically.
   */
  readonly time: string
  readonly service: string
  readonly task: string
  readonly node: string
  readonly text: string
  /** The name of the task, such as `shop_web.1`, if the task has been removed. */
  readonly removed: string | undefined
}

/**
 * Prints the stack's logs. Without `--follow`, it returns after the last existing line.
 */
export async function printStackLogs(invocation: Invocation): Promise<void> {
  const { args, flags, world, client } = invocation
  const [stack = '', ...names] = args
  const prefixOf = newPrefixes(client, stack)
  const print = async (line: Line): Promise<void> => {
    if (flags.has('json')) {
      const { stream, removed: _, ...parts } = line
      return world.print(
        JSON.stringify({ stream: stream === STREAMS.stderr ? 'stderr' : 'stdout', ...parts }),
      )
    }
    const time = flags.has('timestamps') ? `${line.time} ` : ''
    const text = `${time}${escapeLine(await prefixOf(line))} | ${line.text}\n`
    // Container output is passed through without escaping control characters.
    await world.writeBytes(line.stream === STREAMS.stderr ? 'stderr' : 'stdout', Buffer.from(text))
  }
  await readLogs(invocation, {
    query: { stack, service: names.join(','), details: true, timestamps: true },
    print: (frame) => print(toLine(frame)),
  })
}

function toLine({ stream, data }: Frame): Line {
  const { time, details, text } = splitDetails(data.toString().replace(/\r?\n$/, ''), true)
  const [service = '', task = '', node = '', removed] = [
    SERVICE_NAME_LABEL,
    TASK_ID_LABEL,
    NODE_ID_LABEL,
    TASK_NAME_LABEL,
  ].map((name) => details.get(name))
  return { stream, time, service, task, node, text, removed }
}

/**
 * Returns a function that builds a log line's prefix, such as `shop_web.1@h2`. The function
 * refreshes its name cache when it sees an unknown task.
 */
function newPrefixes(client: Client, stack: string): (line: Line) => Promise<string> {
  const prefixes = new Map<string, string>()
  let width = 0
  const filters = encodeFilters({ label: [`${STACK_LABEL}=${stack}`] })
  let known: Names | undefined
  return async ({ task, node, service, removed }) => {
    if (!prefixes.has(task)) {
      // There can be thousands of removed tasks, so they cause no new lookups.
      const isLookedUp = removed === undefined || known === undefined
      const names = (isLookedUp ? undefined : known) ?? (await fetchNames(client))
      known = names
      for (const each of isLookedUp ? listAt(await client.get('/tasks', { filters })) : []) {
        const nodeId = textAt(each, 'NodeID')
        const host = names.nodes.get(nodeId) ?? nodeId
        prefixes.set(textAt(each, 'ID'), `${taskName(each, names.services)}@${host}`)
      }
      // The managers have removed this task, so its name cannot be looked up.
      if (!prefixes.has(task))
        prefixes.set(task, `${removed ?? service}@${names.nodes.get(node) ?? node}`)
      for (const { length } of prefixes.values()) width = Math.max(width, length)
    }
    return (prefixes.get(task) ?? '').padEnd(width)
  }
}
