/** The list of nodes. */
import { usage } from '../data/usage.js'
import { html } from '../html.js'
import { sortByName } from '../model/cluster-state.js'
import { plural } from '../model/format.js'
import { roleOf, statusOfNode } from '../model/status.js'
import { Heading, Meter } from '../widgets/basics.js'
import { labelTags, nodeLink } from '../widgets/details.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState, Node } from '../model/cluster-state.js' */
/** @import { Column } from '../widgets/table.js' */

/** @param {{ state: ClusterState }} props */
export function NodesScreen({ state }) {
  const rows = sortByName(state.nodes)
  const managers = rows.filter(({ Role }) => Role === 'manager').length
  const running = Map.groupBy(
    [...state.tasks.values()].filter(({ State }) => State === 'running'),
    ({ Node }) => Node,
  )
  /** @param {Node} node */
  const countTasks = ({ ID, State }) => (State === 'down' ? 0 : (running.get(ID)?.length ?? 0))
  return html`
    <${Heading} title="Nodes" summary=${`${plural(managers, 'manager')}, ${plural(rows.length - managers, 'worker')}`} />
    ${table({
      label: 'Nodes',
      rows,
      hasFilter: true,
      columns: [
        { title: 'Name', value: ({ Name }) => Name, show: ({ ID }) => nodeLink(state, ID) },
        { title: 'State', width: 11, status: statusOfNode },
        { title: 'Role', width: 8, value: roleOf },
        {
          title: 'Address',
          width: 12,
          value: ({ Address }) => Address,
          show: ({ Address }) => html`<code>${Address}</code>`,
        },
        { title: 'Version', width: 8, value: ({ Version }) => Version },
        { title: 'Tasks', width: 7, value: countTasks, show: (node) => String(countTasks(node)) },
        loadColumn('CPU', 'Cpu', 'Cpus'),
        loadColumn('Memory', 'Memory', 'Memory'),
        {
          title: 'Labels',
          value: ({ Labels }) =>
            Object.entries(Labels)
              .map((label) => label.join('='))
              .join(' '),
          show: ({ Labels }) => Object.keys(Labels).length > 0 && labelTags(Labels),
        },
      ],
    })}`
}

/** @type {(title: string, kind: 'Cpu' | 'Memory', total: 'Cpus' | 'Memory') => Column<Node>} */
function loadColumn(title, kind, total) {
  const used = usage.value.Nodes
  return {
    title,
    width: kind === 'Cpu' ? 11 : 15,
    value: (node) => (used[node.ID]?.[kind] ?? 0) / (node[total] || 1),
    show: (node) =>
      html`<${Meter} kind=${kind} used=${used[node.ID]?.[kind]} total=${node[total]} />`,
  }
}
