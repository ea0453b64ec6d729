/** Lists volumes. Each volume is local to one node, so the manager has to query the nodes. */
import { useState } from 'preact/hooks'
import { ask, messageOf } from '../data/api.js'
import { html } from '../html.js'
import { compareText, nameOfNode, sortByName } from '../model/cluster-state.js'
import { readQuery } from '../router.js'
import { Ago, Empty, Loading } from '../widgets/basics.js'
import { nodeLink } from '../widgets/details.js'
import { QuerySelect } from '../widgets/fields.js'
import { useLoaded } from '../widgets/loading.js'
import { table } from '../widgets/table.js'
import { removeButton, usersColumn } from './resource-columns.js'

/** @import { ClusterState, Node } from '../model/cluster-state.js' */
/** @typedef {{ Name: string, CreatedAt: string, Labels: Record<string, string>, Options: Record<string, string> }} Volume */

/**
 * In a cluster with up to this many nodes, all nodes are queried for their volumes. In a larger
 * one, the user picks a node.
 */
const NODES_MAX = 20

/** @param {{ state: ClusterState }} props */
export function Volumes({ state }) {
  const [round, setRound] = useState(0)
  const reload = () => setRound(round + 1)
  const nodes = sortByName(state.nodes).filter(({ State }) => State === 'ready')
  const isSmall = nodes.length <= NODES_MAX
  const chosen = nodes.find(({ ID }) => ID === readQuery('node'))
  const asked = chosen ? [chosen] : nodes.slice(0, isSmall ? undefined : 1)
  const { value } = useLoaded(
    (signal) => Promise.all(asked.map((node) => readVolumes(node, signal))),
    [asked.map(({ ID }) => ID).join(), round],
  )
  if (value === undefined) return html`<${Loading} />`
  const rows = value.flatMap(({ volumes }) => volumes).sort((a, b) => compareText(a.Name, b.Name))
  const errors = value.map(({ error }) => error && html`<p class="box waiting">${error}</p>`)
  if (rows.length === 0 && isSmall && !chosen)
    return html`${errors}<${Empty} title="No volumes" words=${['volume', 'create', 'NAME']}>A volume keeps the files of a container on its node.<//>`
  const options = [
    ...(isSmall ? [['', 'all nodes']] : []),
    ...nodes.map(({ ID, Name }) => [ID, Name]),
  ]
  return html`
    ${errors}
    ${table({
      label: 'Volumes',
      rows,
      hasFilter: true,
      tools: html`<${QuerySelect} name="node" label="Node" options=${options} /><button onClick=${reload}>Refresh</button>`,
      columns: [
        { title: 'Name', value: ({ Name }) => Name },
        {
          title: 'Node',
          width: 14,
          value: ({ node }) => nameOfNode(state, node),
          show: ({ node }) => nodeLink(state, node),
        },
        usersColumn(
          state,
          ({ Volumes }) => Volumes,
          (/** @type {Volume} */ { Name }) => Name,
        ),
        { title: 'Type', width: 10, value: ({ Options }) => Options['type'] ?? 'local' },
        {
          title: 'Created',
          width: 12,
          value: ({ CreatedAt }) => Date.parse(CreatedAt),
          show: ({ CreatedAt }) => html`<${Ago} ms=${Date.parse(CreatedAt)} />`,
        },
        {
          title: '',
          width: 10,
          show: (volume) =>
            removeButton('volume', volume, { node: volume.node, onRemoved: reload }),
        },
      ],
    })}`
}

/** @param {Node} node @param {AbortSignal} signal */
async function readVolumes({ ID: node, Name }, signal) {
  try {
    /** @type {{ Volumes: Volume[] }} */
    const { Volumes } = await ask('GET /volumes', { node, signal })
    return {
      volumes: Volumes.map((volume) => ({ ...volume, node, ID: `${node}/${volume.Name}` })),
      error: '',
    }
  } catch (error) {
    return { volumes: [], error: `Cannot list the volumes of ${Name}: ${messageOf(error)}` }
  }
}
