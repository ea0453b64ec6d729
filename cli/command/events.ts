/**
 * `tsswarm events` prints events in the format of `docker events`. If the connection to a manager
 * is lost, the stream resumes after the last event, on the same manager or another one. If none of
 * the managers has the missed events any more, the command reports a gap.
 *
 * By default the command shows task events instead of container events, because task events also
 * explain why a container is missing. `--filter type=…` selects other events.
 */

import { defined } from '../../lib/assert.ts'
import { isCode } from '../../lib/errors.ts'
import { type Json, labelsAt, listAt, numberAt, parseJson, textAt } from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { CommandSpec, Flags, Invocation } from '../command.ts'
import { type Filters, filterFlag, readFilters } from '../filters.ts'
import { readLines } from '../frames.ts'
import { untilInterrupted } from '../interrupt.ts'
import { UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { expandEscapes } from '../text/list.ts'
import { compileTemplate } from '../text/template.ts'
import { parseTimestamp } from '../text/units.ts'

const TYPES = [
  'cluster',
  'config',
  'data',
  'node',
  'registry',
  'secret',
  'service',
  'stack',
  'task',
]
const RETRY_DELAY_MS = 1_000

export const eventsCommand: CommandSpec = {
  name: 'events',
  summary: 'Stream events from the swarm',
  args: '',
  flags: [
    filterFlag('type, event, service, node, config, secret, container, volume or label'),
    {
      flags: '--since <TIME>',
      help: 'Show events since a timestamp, a relative time (10m) or an EventID',
    },
    { flags: '--until <TIME>', help: 'Show events until this time, then exit' },
    { flags: '--format <FORMAT>', help: 'Output format: json or a Go template' },
  ],
  examples: [
    'tsswarm events --since 10m --filter service=web',
    "tsswarm events --filter type=task --format '{{.Actor.ID}} {{.Action}}'",
  ],
  run: follow,
}

async function follow({ flags, world, client }: Invocation): Promise<void> {
  const format = newFormat(flags)
  const filters = encodeFilters(withTypes(readFilters(flags)))
  const until = parseTimestamp(flags.text('until'), 'until', world.nowMs())
  let since = parseTimestamp(flags.text('since'), 'since', world.nowMs())
  const managers = new Managers(client)
  /**
   * The deadline for reconnecting. It is set each time a working connection ends. Until then it is
   * 0, so the first connection attempt is not retried.
   */
  let untilMs = 0
  await untilInterrupted(world, async (signal) => {
    while (!signal.aborted) {
      let hasBegun = false
      try {
        await managers.discover()
        const chunks = managers.current.stream('/events', {
          query: { since, until, filters },
          signal,
          onBegin: (headers) => {
            hasBegun = true
            since ??= headers.get('event-id')
          },
        })
        for await (const { data } of readLines(chunks)) {
          const event = parseJson(data.toString('utf8'))
          world.print(format(event))
          since = extensionsOf<'event'>(event).EventID || since
        }
        if (until !== undefined) return
      } catch (error) {
        if (signal.aborted) return
        const isLost = isCode(error, 'unavailable')
        if (!isLost || (!hasBegun && world.nowMs() > untilMs)) throw error
      }
      if (hasBegun) untilMs = world.nowMs() + UNAVAILABLE_MAX_MS
      await world.sleep(RETRY_DELAY_MS, signal)
      managers.next()
    }
  })
}

/**
 * The manager that streams the events, and the other managers to fail over to. Failover works only
 * over TCP, and uses the same port and certificates for all managers.
 */
class Managers {
  #clients: readonly Client[]
  #index = 0

  constructor(client: Client) {
    this.#clients = [client]
  }

  get current(): Client {
    return defined(
      this.#clients[this.#index % this.#clients.length],
      'there is at least one client',
    )
  }

  next(): void {
    this.#index++
  }

  /**
   * Updates the list of managers to fail over to, by asking the manager that is currently in use.
   * Throws if that request fails.
   */
  async discover(): Promise<void> {
    const { current } = this
    if (current.at('') === undefined) return
    const info = await current.get('/info')
    const others = listAt(info, 'Swarm', 'RemoteManagers').flatMap((manager) => {
      const hostname = /^\[?(.+?)\]?:\d+$/.exec(textAt(manager, 'Addr'))?.[1]
      return hostname === undefined ? [] : [current.at(hostname)]
    })
    const known = new Map([current, ...others].flatMap((each) => (each ? [[each.host, each]] : [])))
    this.#clients = [...known.values()]
    this.#index = 0
  }
}

/**
 * Limits the output to the default event types: cluster, config, data, node, secret, service and
 * task. This limit is not added if the user filters by type or container.
 */
function withTypes(filters: Filters): Filters {
  const isOpen = filters['type'] === undefined && filters['container'] === undefined
  return isOpen ? { ...filters, type: TYPES } : filters
}

/**
 * Returns an event formatter. The default format matches `docker events`: time, type, action, ID
 * and attributes.
 */
function newFormat(flags: Flags): (event: Json) => string {
  const format = flags.text('format')
  if (flags.has('json') || format === 'json') return (event) => JSON.stringify(event)
  if (format === undefined) return formatEvent
  const template = compileTemplate(expandEscapes(format), { isStrict: true })
  // The fields of an event, with the names that Docker's templates use.
  return (event) =>
    template({
      Type: textAt(event, 'Type'),
      Action: textAt(event, 'Action'),
      Actor: {
        ID: textAt(event, 'Actor', 'ID'),
        Attributes: Object.fromEntries(labelsAt(event, 'Actor', 'Attributes')),
      },
      Scope: textAt(event, 'scope'),
      Time: numberAt(event, 'time'),
      TimeNano: numberAt(event, 'timeNano'),
      EventID: extensionsOf<'event'>(event).EventID ?? '',
    })
}

function formatEvent(event: Json): string {
  const time = new Date(numberAt(event, 'timeNano') / 1e6).toISOString()
  const words = [textAt(event, 'Type'), textAt(event, 'Action'), textAt(event, 'Actor', 'ID')]
  const attributes = [...labelsAt(event, 'Actor', 'Attributes')]
    .map(([key, value]) => `${key}=${value}`)
    .sort()
    .join(', ')
  return `${time} ${words.join(' ')} (${attributes})`
}
