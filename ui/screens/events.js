/** Shows recent swarm events, newest first. Further tabs show the audit log and the notifications. */
import { may } from '../data/caller.js'
import { useNewestRows } from '../data/newest-rows.js'
import { html } from '../html.js'
import { pathOf } from '../model/cluster-state.js'
import { describeEvent } from '../model/events.js'
import { href, readQuery } from '../router.js'
import { Command, Heading } from '../widgets/basics.js'
import { nodeLink, Tabs } from '../widgets/details.js'
import { QuerySelect } from '../widgets/fields.js'
import { LiveTable } from '../widgets/live-table.js'
import { table } from '../widgets/table.js'
import { AuditLog } from './audit.js'
import { Notifications } from './notifications.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @import { SwarmEvent } from '../model/events.js' */
/** @typedef {SwarmEvent & NonNullable<ReturnType<typeof describeEvent>> & { ID: string }} Row */

const TYPES = [
  'service',
  'stack',
  'task',
  'node',
  'secret',
  'config',
  'network',
  'data',
  'cluster',
  'registry',
]

/** @param {{ state: ClusterState, name: string }} props */
export function EventsScreen({ state, name }) {
  const isAudit = name === 'audit'
  const titles = [
    ['', 'Events'],
    may('audit:read') && ['audit', 'Audit log'],
    may('cluster:read') && ['notifications', 'Notifications'],
  ].filter(Boolean)
  const tabs =
    titles.length > 1 && html`<${Tabs} path=${['events']} current=${name} tabs=${titles} />`
  if (name === 'notifications') return html`<${Notifications} tabs=${tabs} />`
  return html`
    <${Heading} title=${isAudit ? 'Audit log' : 'Events'} />
    ${tabs}
    <${isAudit ? AuditLog : EventLog} state=${state} />`
}

/** @param {{ state: ClusterState }} props */
function EventLog({ state }) {
  const type = TYPES.find((each) => each === readQuery('type'))
  const filters = JSON.stringify({ type: type ? [type] : TYPES, scope: ['swarm'] })
  // The first request uses `since=1`, a timestamp early enough to return every event that the
  // manager has kept.
  const live = useNewestRows(
    filters,
    (newest) => `GET /events?${new URLSearchParams({ filters, since: newest?.ID ?? '1' })}`,
    toRow,
  )
  return html`
    <${LiveTable} ...${live} show=${(/** @type {Row[]} */ rows) => showRows(state, rows)} />
    <${Command} words=${['events', '--since', '1h', ...(type ? ['--filter', `type=${type}`] : [])]} />`
}

/** @param {SwarmEvent} event @returns {Row | []} */
function toRow(event) {
  const described = describeEvent(event)
  return described ? { ...event, ...described, ID: event.EventID } : []
}

/** @param {ClusterState} state @param {Row[]} rows */
function showRows(state, rows) {
  const types = [['', 'all'], ...TYPES.map((each) => [each, each])]
  return table({
    label: 'Events',
    rows,
    hasFilter: true,
    tools: html`<${QuerySelect} name="type" label="Type" options=${types} />`,
    columns: [
      {
        title: 'Object',
        width: 26,
        value: ({ Type, Actor }) => `${Type} ${Actor.Attributes['name']}`,
        show: (row) => showObject(state, row),
      },
      { title: 'Event', width: 16, status: ({ tone, word }) => ({ tone, word }) },
      { title: 'Time', width: 11, timeMs: ({ timeNano }) => timeNano / 1e6 },
      { title: 'Details', value: ({ details }) => details },
    ],
  })
}

/** @param {ClusterState} state @param {Row} row */
function showObject(state, { Type, Actor: { ID, Attributes } }) {
  const service = state.services.get(Attributes['com.docker.swarm.service.id'] ?? ID)
  const node = Attributes['com.docker.swarm.node.id']
  // A task's name ends with its ID, which is stripped for display.
  const name = (Attributes['name'] ?? ID).replace(`.${ID}`, '')
  const link = service
    ? html`<a href=${href(...pathOf(service))}>${name}</a>`
    : state.nodes.has(ID)
      ? nodeLink(state, ID)
      : state.volumes.has(ID)
        ? html`<a href=${href('volumes', name)}>${name}</a>`
        : name
  return html`<span class="muted">${Type}</span> ${link}${node && html` <span class="muted">on</span> ${nodeLink(state, node)}`}`
}
