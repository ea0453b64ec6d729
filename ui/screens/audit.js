/** Shows the audit log: who did what to which object, and the result. */

import { formatRequest } from '../data/api.js'
import { useNewestRows } from '../data/newest-rows.js'
import { html } from '../html.js'
import { Command } from '../widgets/basics.js'
import { LiveTable } from '../widgets/live-table.js'
import { table } from '../widgets/table.js'

/**
 * @typedef {Omit<import('../../rules/api/access.ts').AuditEntry, 'Node' | 'Role' | 'TokenID' | 'Status'>} Entry
 * @typedef {Entry & { ID: string, timeMs: number }} Row
 */

/** @type {Record<string, string>} */
const TONES = { ok: 'running', denied: 'failed', failed: 'waiting' }

let count = 0

export function AuditLog() {
  const live = useNewestRows('', toRequest, toRow)
  return html`
    <${LiveTable} ...${live} show=${showRows} />
    <${Command} words=${['audit', '--follow']} />`
}

/** @param {Row | undefined} newest */
function toRequest(newest) {
  const since = newest ? ((newest.timeMs + 1) / 1_000).toFixed(3) : ''
  return formatRequest('GET /audit', { follow: true, since })
}

/**
 * Converts a line of the audit stream to a table row. A line with a `Warning` reports that one
 * node's entries are missing.
 * @param {Entry | { Warning: string }} line
 * @returns {Row}
 */
function toRow(line) {
  const ID = String(count++)
  if (!('Warning' in line)) return { ...line, ID, timeMs: Date.parse(line.Time) }
  const blank = { Time: '', User: '', From: '', Action: '', Object: '' }
  return { ...blank, ID, timeMs: Date.now(), Result: 'failed', Reason: line.Warning }
}

/** @param {Row[]} rows */
function showRows(rows) {
  return table({
    label: 'Entries',
    rows,
    hasFilter: true,
    columns: [
      { title: 'User', width: 12, value: ({ User }) => User },
      { title: 'Result', width: 10, status: ({ Result: word }) => ({ tone: TONES[word], word }) },
      { title: 'Object', width: 18, value: (row) => row.Object },
      {
        title: 'Action',
        value: ({ Action }) => Action,
        show: (row) =>
          html`<code>${row.Action} ${row.Command ?? row.Port}</code><p class="muted">${[row.Job && `job ${row.Job}`, row.Person && `person ${row.Person}`, row.AcceptedLosses && `accepts the loss of ${row.AcceptedLosses.join(', ')}`, row.Reason].filter(Boolean).join(': ')}</p>`,
      },
      { title: 'From', width: 15, value: ({ From }) => From },
      { title: 'Time', width: 11, timeMs: ({ timeMs }) => timeMs },
    ],
  })
}
