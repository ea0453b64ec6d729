/**
 * Shows which node runs which tasks: one column for each node, with a cell for each task. In a
 * large cluster, each node is a small tile instead, and the tiles are grouped. A service that the
 * user selects or hovers over is highlighted on all nodes.
 */
import { signal } from '@preact/signals'
import { useEffect } from 'preact/hooks'
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { compareText, nameOfTask, pathOf, sortByName } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { isPresent, roleOf, statusOfNode, statusOfTask, TONES } from '../model/status.js'
import { href, readQuery } from '../router.js'
import { Badge, Empty, Meter } from '../widgets/basics.js'
import { QuerySelect } from '../widgets/fields.js'
import { Icon } from '../widgets/icon.js'
import { describeTones, TaskBar } from '../widgets/task-bar.js'

/** @import { ClusterState, Node, Service, Task } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, node: Node | undefined, tasks: Task[], chosen: string }} NodeProps */

const COLUMNS_MAX = 50
const CELLS_MAX = 30

/** The ID of the service that is hovered over or has the keyboard focus. */
const pointed = signal('')

/** @param {{ state: ClusterState }} props */
export function NodeMap({ state }) {
  useEffect(() => () => point(''), [])
  const nodes = sortByName(state.nodes)
  const services = sortByName(state.services)
  const selected = services.find(({ Name }) => Name === readQuery('service'))
  const chosen = (state.services.has(pointed.value) ? pointed.value : selected?.ID) ?? ''
  // If the user is not allowed to see a task's node, the task is listed with the unassigned tasks.
  const byNode = Map.groupBy([...state.tasks.values()].filter(isPresent), ({ Node }) =>
    state.nodes.has(Node) ? Node : '',
  )
  /** @type {(component: unknown, node?: Node) => unknown} */
  const show = (component, node) =>
    html`<${component} key=${node?.ID} state=${state} node=${node} tasks=${byNode.get(node?.ID ?? '') ?? []} chosen=${chosen} />`
  const isLarge = nodes.length > COLUMNS_MAX
  const labels = [...new Set(nodes.flatMap(({ Labels }) => Object.keys(Labels)))].sort()
  return html`
    <div class="toolbar">
      <h2>Nodes</h2>
      <${QuerySelect} name="service" label="Highlight" options=${[['', 'no service'], ...services.map(({ Name }) => [Name, Name])]} />
      ${isLarge && html`<${QuerySelect} name="group" label="Group by" options=${[['', 'role'], ...labels.map((label) => [label, label])]} />`}
      <span class="legend" aria-hidden="true">
        ${TONES.map((tone) => html`<span><i class="cell ${tone}"><${Icon} name=${tone} /></i>${tone}</span>`)}
      </span>
    </div>
    <div class="columns">
      ${!isLarge && nodes.map((node) => show(Column, node))}
      ${byNode.has('') && show(Column)}
    </div>
    ${
      isLarge &&
      groupNodes(nodes, readQuery('group')).map(
        ([name, members]) => html`
          <section key=${name}>
            <h3 class="group">${name} <span class="muted">${plural(members.length, 'node')}, ${plural(members.flatMap(({ ID }) => byNode.get(ID) ?? []).length, 'task')}</span></h3>
            <div class="tiles">${members.map((node) => show(Tile, node))}</div>
          </section>`,
      )
    }
    ${services.length === 0 && html`<${Empty} title="No services yet" words=${['service', 'create', '--name', 'web', '--publish', '8080:80', 'nginx:alpine']}>The tasks of your services appear on their nodes.<//>`}`
}

/** @param {Node[]} nodes @param {string} label */
function groupNodes(nodes, label) {
  const groups = Map.groupBy(nodes, ({ Role, Labels }) => {
    if (label === '') return `${Role}s`
    return Object.hasOwn(Labels, label) ? `${label}=${Labels[label]}` : `without ${label}`
  })
  return [...groups].sort(([a], [b]) => compareText(a, b))
}

/** @param {string} serviceId */
function point(serviceId) {
  pointed.value = serviceId
}

/** @param {NodeProps} props */
function Column({ state, node, tasks, chosen }) {
  const groups = [...Map.groupBy(tasks, ({ Service }) => state.services.get(Service))]
  groups.sort(([a], [b]) => compareText(a?.Name ?? '', b?.Name ?? ''))
  const used = node && usage.value.Nodes[node.ID]
  return html`
    <section class="card column ${node ? '' : 'unplaced'}" aria-label=${node?.Name ?? 'Without a node'}>
      <header>
        ${
          node
            ? html`
              <h3><a href=${href('nodes', node.ID)}>${node.Name}</a> <span class="muted">${roleOf(node)}</span></h3>
              <${Badge} ...${statusOfNode(node)} />
              <${Meter} kind="Cpu" used=${used?.Cpu} total=${node.Cpus} />
              <${Meter} kind="Memory" used=${used?.Memory} total=${node.Memory} />`
            : html`<h3>Without a node</h3>`
        }
      </header>
      <ul>
        ${groups.map(([service, own]) => service && html`<${Cells} key=${service.ID} ...${{ state, node, service, chosen }} tasks=${own} />`)}
        ${groups.length === 0 && html`<li class="muted none">No tasks</li>`}
      </ul>
    </section>`
}

/** @param {NodeProps & { service: Service }} props */
function Cells({ state, node, service, tasks, chosen }) {
  const cells = tasks
    .toSorted((a, b) => a.Slot - b.Slot)
    .map((task) => ({ task, ...statusOfTask(task, node) }))
  const [enter, leave] = [() => point(service.ID), () => point('')]
  return html`
    <li class=${chosen && (chosen === service.ID ? 'chosen' : 'dimmed')}>
      <a href=${href(...pathOf(service))} aria-label=${`${service.Name}: ${describeTones(cells.map(({ tone }) => tone))}`}
        onMouseEnter=${enter} onFocus=${enter} onMouseLeave=${leave} onBlur=${leave}>
        <span>${service.Name}</span>
        <span class="cells">
          ${cells.slice(0, CELLS_MAX).map(({ task, tone, word }) => html`<i key=${task.ID} class="cell ${tone}" title=${`${nameOfTask(state, task)}: ${task.Err ?? word}`}><${Icon} name=${tone} /></i>`)}
          ${cells.length > CELLS_MAX && `+${cells.length - CELLS_MAX}`}
        </span>
      </a>
    </li>`
}

/** @param {NodeProps & { node: Node }} props */
function Tile({ node, tasks, chosen }) {
  const shown = chosen ? tasks.filter(({ Service }) => Service === chosen) : tasks
  const tones = shown.map((task) => statusOfTask(task, node).tone)
  const status = statusOfNode(node)
  const used = usage.value.Nodes[node.ID]
  /** @type {(part: number, total: number) => string} */
  const percent = (part, total) => `${Math.min(100, Math.round((100 * part) / (total || 1)))}%`
  return html`
    <a class="card tile ${chosen && (shown.length > 0 ? 'chosen' : 'dimmed')}" href=${href('nodes', node.ID)}>
      <span class="row"><strong>${node.Name}</strong>${status.tone !== 'running' && html`<${Badge} ...${status} />`}</span>
      <${TaskBar} tones=${tones} />
      <span>${describeTones(tones)}</span>
      <span class="muted">CPU ${used ? percent(used.Cpu, node.Cpus) : '–'} · Memory ${used ? percent(used.Memory, node.Memory) : '–'}</span>
    </a>`
}
