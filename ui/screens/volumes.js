/** Lists volumes. Each volume is local to one node, so the manager has to query the nodes. */
import { html } from '../html.js'
import { compareText } from '../model/cluster-state.js'
import { Empty, Loading } from '../widgets/basics.js'
import { NODE_COLUMN, useNodeRows } from '../widgets/node-lists.js'
import { table } from '../widgets/table.js'
import { removeButton, usersColumn } from './resource-columns.js'

/** @import { ClusterState } from '../model/cluster-state.js' */
/** @typedef {{ Name: string, CreatedAt: string, Labels: Record<string, string>, Options: Record<string, string> }} Volume */

/** @param {{ state: ClusterState }} props */
export function Volumes({ state }) {
  const { rows, chosen, reload, warnings, tools } = useNodeRows(state, {
    noun: 'volumes',
    request: 'GET /volumes',
    toRows: (/** @type {{ Volumes: Volume[] }} */ { Volumes }, node) =>
      Volumes.map((volume) => ({ ...volume, node, ID: `${node.ID}/${volume.Name}` })),
  })
  if (rows === undefined) return html`<${Loading} />`
  if (rows.length === 0 && !chosen)
    return html`${warnings}<${Empty} title="No volumes" words=${['volume', 'create', 'NAME']}>A volume keeps the files of a container on its node.<//>`
  return html`
    ${warnings}
    ${table({
      label: 'Volumes',
      rows: rows.toSorted((a, b) => compareText(a.Name, b.Name)),
      hasFilter: true,
      tools,
      columns: [
        { title: 'Name', value: ({ Name }) => Name },
        NODE_COLUMN,
        usersColumn(
          state,
          ({ Volumes }) => Volumes,
          (/** @type {Volume} */ { Name }) => Name,
        ),
        { title: 'Type', width: 10, value: ({ Options }) => Options['type'] ?? 'local' },
        { title: 'Created', width: 12, timeMs: ({ CreatedAt }) => Date.parse(CreatedAt) },
        {
          title: '',
          width: 10,
          show: (volume) =>
            removeButton('volume', volume, { node: volume.node.ID, onRemoved: reload }),
        },
      ],
    })}`
}
