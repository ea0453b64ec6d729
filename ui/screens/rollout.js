/** Shows a service's update or rollback as a timeline of each slot's old and new task. */
import { nowMs } from '../data/cluster.js'
import { html } from '../html.js'
import { nameOfNode } from '../model/cluster-state.js'
import { formatDuration, shortImageBeside } from '../model/format.js'
import { describeTask, statusOfRollout, statusOfTask } from '../model/status.js'
import { listSegments, listSlots } from '../model/timeline.js'
import { Ago, Badge } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState, Task } from '../model/cluster-state.js' */
/** @import { TabProps } from './service.js' */

const PHASES = {
  preparing: { tone: 'starting', text: 'pulling and starting' },
  health: { tone: 'waiting', text: 'waiting for health' },
  running: { tone: 'running', text: 'running' },
}
/** How long a rollout's slot table stays visible after the rollout completes. */
const RECENT_MS = 3_600_000
const SLOTS_SHOWN = 20

/** @param {TabProps} props */
export function Rollout({ state, service, tasks }) {
  const { Rollout: rollout, Desired, Image, PreviousImage } = service
  if (rollout === undefined) return undefined
  const { Started, Completed, UpToDate, Message, IsPlain, Revision, Commit } = rollout
  const status = statusOfRollout(rollout)
  const endMs = Math.max(Completed || nowMs.value, Started + 1)
  const done = Math.min(UpToDate, Desired)
  return html`
    <${Section} title="Rollout">
      <div class="card rollout">
        <div class="row">
          <span role="status"><${Badge} ...${status} /></span>
          <strong>${done} of ${Desired} up to date</strong>
          <span>revision ${Revision}${Commit && html`, commit <code title=${Commit}>${Commit.slice(0, 7)}</code>`}</span>
          ${PreviousImage !== '' && PreviousImage !== Image && html`<code>${shortImageBeside(PreviousImage, Image)} → ${shortImageBeside(Image, PreviousImage)}</code>`}
          <span class="muted end">started <${Ago} ms=${Started} />${Completed > 0 && `, took ${formatDuration(Completed - Started)}`}</span>
        </div>
        <span class="bar"><i class=${status.tone} style=${{ width: `${(100 * done) / (Desired || 1)}%` }} /></span>
        ${!IsPlain && html`<p class="muted">${Message}</p>`}
        ${nowMs.value - endMs < RECENT_MS && html`<${Slots} ...${{ state, tasks, endMs }} startMs=${Started} />`}
      </div>
    <//>`
}

/** @param {{ state: ClusterState, tasks: Task[], startMs: number, endMs: number }} props */
function Slots({ state, tasks, startMs, endMs }) {
  const all = listSlots(tasks, startMs).map((slot) => ({ ...slot, ID: slot.key }))
  // The table cannot show every slot of a large service, so slots that are being replaced take
  // priority.
  const busy = all.filter(({ next }) => next && next.State !== 'running')
  const shown = new Set([...new Set([...busy, ...all])].slice(0, SLOTS_SHOWN))
  /** @param {Task | undefined} task */
  const lane = (task) => html`<${Lane} ...${{ task, startMs, endMs }} />`
  return html`
    ${table({
      label: 'Slots',
      rows: all.filter((slot) => shown.has(slot)),
      columns: [
        {
          title: 'Slot',
          width: 7,
          show: ({ key }) => (state.nodes.has(key) ? nameOfNode(state, key) : key),
        },
        { title: 'Old task', width: 18, show: ({ old }) => old && showTask(state, old) },
        {
          title: 'New task',
          width: 38,
          show: ({ next }) =>
            next
              ? html`${showTask(state, next)} <span class="muted">${describeTask(next)}</span>`
              : html`<span class="muted">waits for its turn</span>`,
        },
        {
          title: `Timeline (${formatDuration(endMs - startMs)})`,
          show: ({ old, next }) => [lane(old), lane(next)],
        },
      ],
    })}
    <p class="legend">
      ${all.length > shown.size && html`<span>${shown.size} of ${all.length} slots</span>`}
      <span><i class="swatch stopped" />old task</span>
      ${Object.values(PHASES).map(({ tone, text }) => html`<span><i class="swatch ${tone}" />${text}</span>`)}
    </p>`
}

/** @param {ClusterState} state @param {Task} task */
function showTask(state, task) {
  return html`<${Badge} ...${statusOfTask(task, state.nodes.get(task.Node))} /> ${nameOfNode(state, task.Node)}`
}

/** @param {{ task: Task | undefined, startMs: number, endMs: number }} props */
function Lane({ task, startMs, endMs }) {
  /** @param {number} ms */
  const percent = (ms) => `${(100 * ms) / (endMs - startMs)}%`
  const segments = (task ? listSegments(task, startMs, endMs) : []).map(
    ({ phase, fromMs, toMs }) => ({
      tone: task?.IsOld ? 'stopped' : PHASES[phase].tone,
      text: `${PHASES[phase].text} for ${formatDuration(toMs - fromMs)}`,
      style: { left: percent(fromMs - startMs), width: percent(toMs - fromMs) },
    }),
  )
  return html`
    <span class="lane" role="img" aria-label=${segments.map(({ text }) => text).join(', ') || 'no task'}>
      ${segments.map(({ tone, text, style }) => html`<i class=${tone} title=${text} style=${style} />`)}
    </span>`
}
