/** The task table on the service and node screens. */
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { compareText, nameOfNode, nameOfTask, pathOf } from '../model/cluster-state.js'
import { describeTask, isPresent, statusOfTask } from '../model/status.js'
import { href } from '../router.js'
import { nodeLink } from '../widgets/details.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState, Task } from '../model/cluster-state.js' */

/**
 * Sorts tasks by name. Within a slot, the current task comes before older ones.
 * @param {ClusterState} state @param {readonly Task[]} tasks
 */
export function sortTasks(state, tasks) {
  return tasks
    .map((task) => ({ task, name: nameOfTask(state, task), rank: isPresent(task) ? 0 : 1 }))
    .sort((a, b) => compareText(a.name, b.name) || a.rank - b.rank || b.task.Since - a.task.Since)
    .map(({ task }) => task)
}

/** @param {{ state: ClusterState, tasks: readonly Task[], on: 'service' | 'node' }} props */
export function TaskTable({ state, tasks, on }) {
  /** @param {Task} task */
  const statusOf = (task) => statusOfTask(task, state.nodes.get(task.Node))
  return table({
    label: 'Tasks',
    rows: sortTasks(state, tasks),
    columns: [
      {
        title: 'Task',
        width: 26,
        value: (task) => nameOfTask(state, task),
        show: (task) => showName(state, task, on),
      },
      { title: 'State', width: 12, status: statusOf },
      ...(on === 'service' ? [nodeColumn(state)] : []),
      { title: 'Since', width: 10, timeMs: ({ Since }) => Since },
      { title: 'Message', value: describeTask },
      { title: '', width: 11, show: (task) => showLinks(state, task) },
    ],
  })
}

/** @param {ClusterState} state @returns {import('../widgets/table.js').Column<Task>} */
function nodeColumn(state) {
  return {
    title: 'Node',
    width: 12,
    value: ({ Node }) => nameOfNode(state, Node),
    show: ({ Node }) => nodeLink(state, Node),
  }
}

/** @param {ClusterState} state @param {Task} task @param {'service' | 'node'} on */
function showName(state, task, on) {
  const service = state.services.get(task.Service)
  const name = nameOfTask(state, task)
  return html`
    ${on === 'node' && service ? html`<a href=${href(...pathOf(service))}>${name}</a>` : name}
    ${' '}<code class="muted" title=${task.ID}>${task.ID.slice(0, 12)}</code>
    ${task.IsOld && html` <span class="tag">${service?.Canary ? 'stable' : 'old'}</span>`}
    ${task.IsCanary && html` <span class="tag">canary</span>`}`
}

/** @param {ClusterState} state @param {Task} task */
function showLinks(state, task) {
  const service = state.services.get(task.Service)
  if (service === undefined || task.Node === '') return undefined
  /** @type {(tab: string, text: string) => unknown} */
  const link = (tab, text) =>
    html`<a href=${`${href(...pathOf(service), tab)}?task=${task.ID}`} aria-label=${`${text} of ${nameOfTask(state, task)}`}>${text}</a>`
  return html`<span class="row end">
    ${may('service:logs', service.Labels) && link('logs', 'Logs')}
    ${task.State === 'running' && may('container:exec', service.Labels) && link('terminal', 'Shell')}
  </span>`
}
