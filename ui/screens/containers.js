/** Lists the standalone containers of the nodes. The containers of services appear as their tasks. */
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { compareText } from '../model/cluster-state.js'
import { statusOfContainer } from '../model/containers.js'
import { shortImage } from '../model/format.js'
import { href } from '../router.js'
import { Ago, Badge, Empty, Heading, Loading } from '../widgets/basics.js'
import { portLink } from '../widgets/details.js'
import { DialogButton } from '../widgets/dialog.js'
import { NODE_COLUMN, useNodeRows } from '../widgets/node-lists.js'
import { table } from '../widgets/table.js'
import { listRowActions, RunDialog } from './container-actions.js'

/** @import { ClusterState, Node } from '../model/cluster-state.js' */
/** @typedef {{ IP?: string, PublicPort?: number, PrivatePort: number, Type: string }} Port */
/** @typedef {{ Id: string, Names: string[], Image: string, Created: number, State: string, Status: string, ExitCode: number, Health: { Status: string }, Ports: Port[] }} Summary */

const FILTERS = new URLSearchParams({ all: '1', exitcode: '1', filters: '{"is-task":["false"]}' })
const REFRESH_MS = 10_000

/** @param {{ state: ClusterState }} props */
export function ContainersScreen({ state }) {
  const { rows, chosen, reload, warnings, tools } = useNodeRows(state, {
    noun: 'containers',
    request: `GET /containers/json?${FILTERS}`,
    toRows,
    everyMs: REFRESH_MS,
  })
  const list = () => {
    if (rows === undefined) return html`<${Loading} />`
    if (rows.length === 0 && !chosen)
      return html`<${Empty} title="No standalone containers" words=${['run', '--detach', 'IMAGE']}>Such a container stays on its node, and is not replaced if the node fails.<//>`
    return table({
      label: 'Containers',
      rows: rows.toSorted((a, b) => compareText(a.name, b.name)),
      hasFilter: true,
      tools,
      columns: [
        {
          title: 'Name',
          value: ({ name }) => name,
          show: ({ name, node }) =>
            html`<a href=${href('containers', `${node.ID}/${name}`)}>${name}</a>`,
        },
        {
          title: 'State',
          width: 12,
          value: ({ status }) => status.word,
          show: ({ status }) => html`<${Badge} ...${status} />`,
        },
        NODE_COLUMN,
        {
          title: 'Image',
          value: ({ Image }) => Image,
          show: ({ Image }) => html`<code title=${Image}>${shortImage(Image)}</code>`,
        },
        { title: 'Ports', width: 12, show: ({ node, Ports }) => showPorts(node, Ports) },
        {
          title: 'Created',
          width: 10,
          value: ({ Created }) => Created,
          show: ({ Created }) => html`<${Ago} ms=${Created * 1_000} />`,
        },
        { title: '', width: 18, show: (container) => listRowActions(container, reload) },
      ],
    })
  }
  return html`
    <${Heading} title="Containers" summary="Standalone containers, which belong to no service">
      ${may('container:create') && html`<${DialogButton} label="Run container" look="primary" dialog=${RunDialog} state=${state} />`}
    <//>
    ${warnings}
    ${list()}`
}

/** @param {Summary[]} containers @param {Node} node */
function toRows(containers, node) {
  return containers.map((each) => {
    const status = statusOfContainer(each.State, each.ExitCode, each.Health.Status === 'unhealthy')
    return { ...each, ID: each.Id, name: each.Names[0]?.slice(1) ?? each.Id, node, status }
  })
}

/** Shows each published port once, although IPv4 and IPv6 both list it. @param {Node} node @param {Port[]} ports */
export function showPorts(node, ports) {
  const published = ports.filter(({ PublicPort }) => PublicPort)
  const byNumber = Map.groupBy(published, ({ PublicPort, Type }) => `${PublicPort}/${Type}`)
  return [...byNumber.values()].flatMap((same) =>
    same.slice(0, 1).map(({ IP = '', PublicPort = 0, PrivatePort, Type }) => {
      const isEverywhere = IP === '0.0.0.0' || IP === '::'
      const port = { Published: PublicPort, Target: PrivatePort, Protocol: Type }
      return portLink(port, isEverywhere ? node.Address : undefined)
    }),
  )
}
