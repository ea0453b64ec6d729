/**
 * Shows what the loss of a host would cost each service, and the weaknesses with their commands
 * (docs/protection.md). The home screen shows the worst of the swarm, and a stack's screen all of its own.
 */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { isAdmin, may } from '../data/caller.js'
import { html } from '../html.js'
import { plural } from '../model/format.js'
import { groupWeaknesses, sortWorstFirst, summarizeSurvival } from '../model/protection.js'
import { Badge, Command, Copyable, ErrorBox, Loading } from '../widgets/basics.js'
import { Section, serviceLink } from '../widgets/details.js'
import { Icon } from '../widgets/icon.js'
import { usePolled } from '../widgets/loading.js'
import { table } from '../widgets/table.js'

/** @import { ServiceProtectionJson } from '../../rules/api/protection.ts' */
/** @import { ClusterState } from '../model/cluster-state.js' */

const SHORT_ROWS = 3
const SHORT_WEAKNESSES = 2
const MESSAGES_SHOWN = 3
/** The manager judges every service for each request, so a large swarm is asked less often. */
const POLL_MS_MIN = 5_000
const POLL_MS_PER_SERVICE = 20
const TONES = {
  yes: 'running',
  no: 'failed',
  pending: 'starting',
  unknown: 'waiting',
  idle: 'stopped',
}

/** @param {{ state: ClusterState, stack?: string }} props */
export function Protection({ state, stack }) {
  const [isOpen, setOpen] = useState(false)
  const { value, error } = usePolled(
    (signal) => call('GET /protection', { stack }, { signal }),
    [stack],
    Math.max(POLL_MS_MIN, stack ? 0 : POLL_MS_PER_SERVICE * state.services.size),
  )
  if (value === undefined)
    return html`<${Section} title="Protection">${error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`}<//>`
  const { Services, Omitted, Pending, Notes } = value
  // A preview has no rows.
  if (stack && Services.length === 0) return undefined
  const groups = groupWeaknesses(value.Weaknesses)
  const canShorten = !stack && (Services.length > SHORT_ROWS || groups.length > SHORT_WEAKNESSES)
  const isShort = canShorten && !isOpen
  const rows = stack ? Services : sortWorstFirst(Services)
  const toggle =
    canShorten &&
    html`<button class="link" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)}>${isOpen ? 'Show only the worst' : 'Show all'}</button>`
  return html`
    <${Section} title="Protection" tools=${toggle}>
      ${error && html`<p class="box waiting" role="status">This table may be out of date: ${error}</p>`}
      <p class="row">
        <${Badge} tone=${value.Production ? 'running' : 'stopped'} word=${`mirrors and checkpoints ${value.Production ? 'on' : 'off'}`} />
        <span>${summarizeSurvival(Services)} ${groups.length > 0 && `There ${value.Weaknesses.length === 1 ? 'is 1 risk' : `are ${value.Weaknesses.length} risks`}.`}</span>
      </p>
      ${rows.length > 0 && protectionTable(state, isShort ? rows.slice(0, SHORT_ROWS) : rows)}
      ${value.API && html`<p>The API is open to the internet at <code>${value.API}</code>, for callers with a token.</p>`}
      ${Omitted > 0 && html`<p class="muted">The swarm is too large, so the table leaves out ${plural(Omitted, 'service')}. The screen of each stack has all of its own.</p>`}
      ${Pending.length > 0 && html`<p class="muted">Being set up: ${joinSome(Pending, ', ')}.</p>`}
      ${groups.length > 0 && html`<${Weaknesses} groups=${isShort ? groups.slice(0, SHORT_WEAKNESSES) : groups} />`}
      ${!isShort && Notes.map((note) => html`<p class="muted">${note}</p>`)}
      ${!stack && may('cluster:read', {}) && html`<${ProductionSettings} isOn=${value.Production} />`}
    <//>`
}

/** @param {ClusterState} state @param {readonly ServiceProtectionJson[]} rows */
function protectionTable({ services }, rows) {
  return table({
    label: 'Protection',
    rows,
    columns: [
      {
        title: 'Service',
        width: 16,
        show: ({ ID, Name }) => {
          const service = services.get(ID)
          return service ? serviceLink(service) : Name
        },
      },
      {
        title: 'Survives a lost host',
        show: ({ Survives, Survival }) =>
          html`<span class="verdict ${TONES[Survives]}"><${Icon} name=${TONES[Survives]} /><span>${Survival}</span></span>`,
      },
      {
        title: 'Would lose',
        width: 16,
        show: ({ Loses, Loss }) =>
          Loses === 'all' ? html`<strong class="error">${Loss}</strong>` : Loss,
      },
      { title: 'Backups', width: 14, show: ({ Backups }) => Backups },
      {
        title: 'Open',
        width: 24,
        show: ({ Open }) => Open.length > 0 && joinSome(Open, '; '),
      },
    ],
  })
}

/** @param {readonly string[]} texts @param {string} separator */
function joinSome(texts, separator) {
  const more = texts.length - MESSAGES_SHOWN
  return texts.slice(0, MESSAGES_SHOWN).join(separator) + (more > 0 ? ` and ${more} more` : '')
}

/** @param {{ groups: ReturnType<typeof groupWeaknesses> }} props */
function Weaknesses({ groups }) {
  return html`<ul class="card problems" aria-label="Risks">
    ${groups.map(({ key, command, messages, changes, isSerious }) => {
      const tone = isSerious ? 'failed' : 'waiting'
      const more = messages.length - MESSAGES_SHOWN
      return html`<li key=${key} class=${tone}>
        <span class="mark"><${Icon} name=${tone} /></span>
        <div class="problem-text section">
          <p class="fix">${isSerious && html`<strong>Serious: </strong>`}${messages.slice(0, MESSAGES_SHOWN).join('\n')}${more > 0 && `\nand ${more} more`}</p>
          ${command && html`<${Copyable} text=${command} what="command" />`}
          ${changes.map((change) => html`<p>And in the Compose file, ${change}</p>`)}
        </div>
      </li>`
    })}
  </ul>`
}

/** A session can neither change these settings nor read the recovery file, so this shows the commands. @param {{ isOn: boolean }} props */
function ProductionSettings({ isOn }) {
  const { value } = usePolled((signal) => call('GET /production', {}, { signal }), [isOn], 0)
  const destination = value?.BackupTo
  return html`
    <details class="more-fields">
      <summary>Mirrors, backups and the recovery file</summary>
      <div class="card padded section">
        <p>${isOn ? 'Each new volume gets a mirror and checkpoints, or the best that the hosts allow.' : 'New volumes get no mirror and no checkpoints. To turn them on:'}</p>
        ${!isOn && html`<${Command} words=${['swarm', 'update', '--production']} />`}
        ${value && html`<p>${destination ? html`The backups go to <code>${destination}</code>.` : 'The swarm has no repository for backups yet.'}</p>`}
        <p>The backups of the swarm hold all of its secrets. ${isAdmin() ? 'You' : 'An administrator'} can therefore choose their repository only on the command line:</p>
        <${Command} words=${['swarm', 'update', '--backup-to', 'REPOSITORY']} />
        <p>That writes the recovery file, which brings everything back after the loss of all hosts. To write it again:</p>
        <${Command} words=${['backup', 'recovery-file']} />
      </div>
    </details>`
}
