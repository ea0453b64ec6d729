/** Shows the recent events of the swarm, the newest first. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { isActive } from '../data/activity.js'
import { keepFollowing, readJsonLines, send } from '../data/api.js'
import { html } from '../html.js'
import { pathOf } from '../model/cluster-state.js'
import { describeEvent } from '../model/events.js'
import { href, readQuery } from '../router.js'
import { Ago, Badge, Command, ErrorBox, Heading, Loading } from '../widgets/basics.js'
import { nodeLink } from '../widgets/details.js'
import { QuerySelect } from '../widgets/fields.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @import { SwarmEvent } from '../model/events.js' */
/** @typedef {SwarmEvent & NonNullable<ReturnType<typeof describeEvent>> & { ID: string }} Row */

const TYPES = ['service', 'task', 'node', 'secret', 'config', 'network']
const ROWS_MAX = 2_000
const SHOW_MS = 250

/** @param {{ state: ClusterState }} props */
export function EventsScreen({ state }) {
  const type = TYPES.find((each) => each === readQuery('type'))
  const { rows: live, error } = useEvents(type)
  // New rows would move the row that the user points at.
  const [held, setHeld] = useState(/** @type {Row[] | undefined} */ (undefined))
  /** @param {PointerEvent} event */
  const hold = ({ target, pointerType }) => {
    const isOverRows =
      pointerType === 'mouse' && target instanceof Element && target.closest('tbody')
    setHeld(isOverRows ? (held ?? live) : undefined)
  }
  const rows = held ?? live
  return html`
    <${Heading} title="Events" summary=${held && held !== live ? 'New events appear when the pointer leaves the list.' : 'What has changed in the cluster, the newest first.'} />
    <${ErrorBox} error=${error && `${error}. Reconnecting…`} />
    <div class="section" onPointerOver=${hold} onPointerLeave=${() => setHeld(undefined)}>
      ${
        rows === undefined
          ? html`<${Loading} />`
          : table({
              label: 'Events',
              rows,
              hasFilter: true,
              tools: html`<${QuerySelect} name="type" label="Type" options=${[['', 'all'], ...TYPES.map((each) => [each, each])]} />`,
              columns: [
                {
                  title: 'Object',
                  width: 26,
                  value: ({ Type, Actor }) => `${Type} ${Actor.Attributes['name']}`,
                  show: (row) => showObject(state, row),
                },
                {
                  title: 'Event',
                  width: 16,
                  value: ({ word }) => word,
                  show: ({ tone, word }) => html`<${Badge} ...${{ tone, word }} />`,
                },
                {
                  title: 'Time',
                  width: 11,
                  value: ({ timeNano }) => timeNano,
                  show: ({ timeNano }) => html`<${Ago} ms=${timeNano / 1e6} />`,
                },
                { title: 'Details', value: ({ details }) => details },
              ],
            })
      }
    </div>
    <${Command} words=${['events', '--since', '1h', ...(type ? ['--filter', `type=${type}`] : [])]} />`
}

/** @param {string | undefined} type */
function useEvents(type) {
  const [rows, setRows] = useState(/** @type {Row[] | undefined} */ (undefined))
  const [error, setError] = useState('')
  const known = useRef({ type, rows: /** @type {Row[]} */ ([]) })
  useEffect(() => {
    if (!isActive.value) return undefined
    if (known.current.type !== type) known.current = { type, rows: [] }
    const own = known.current
    const stop = new AbortController()
    const follow = async () => {
      const filters = JSON.stringify({ type: type ? [type] : TYPES, scope: ['swarm'] })
      // The time 1 stands for all events that the manager remembers.
      const query = new URLSearchParams({ filters, since: own.rows[0]?.ID ?? '1' })
      /** @type {AsyncGenerator<SwarmEvent[]>} */
      const stream = readJsonLines(await send(`GET /events?${query}`, { signal: stop.signal }))
      setError('')
      for await (const events of stream) {
        const added = events.flatMap((event) => {
          const described = describeEvent(event)
          return described ? { ...event, ...described, ID: event.EventID } : []
        })
        own.rows = [...added.reverse(), ...own.rows].slice(0, ROWS_MAX)
      }
    }
    void keepFollowing(stop.signal, follow, setError)
    const timer = setInterval(() => setRows(own.rows), SHOW_MS)
    return () => {
      stop.abort()
      clearInterval(timer)
    }
  }, [type, isActive.value])
  return { rows, error }
}

/** @param {ClusterState} state @param {Row} row */
function showObject(state, { Type, Actor: { ID, Attributes } }) {
  const service = state.services.get(Attributes['com.docker.swarm.service.id'] ?? ID)
  const node = Attributes['com.docker.swarm.node.id']
  // The name of a task ends with its ID.
  const name = (Attributes['name'] ?? ID).replace(`.${ID}`, '')
  const link = service
    ? html`<a href=${href(...pathOf(service))}>${name}</a>`
    : state.nodes.has(ID)
      ? nodeLink(state, ID)
      : name
  return html`<span class="muted">${Type}</span> ${link}${node && html` <span class="muted">on</span> ${nodeLink(state, node)}`}`
}
