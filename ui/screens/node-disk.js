/** Shows the room that volumes take on a node's disk, as `tsswarm system df --verbose` does. */
import { useState } from 'preact/hooks'
import { ask } from '../data/api.js'
import { html } from '../html.js'
import { formatBytes } from '../model/format.js'
import { ErrorBox, Loading } from '../widgets/basics.js'
import { Section } from '../widgets/details.js'
import { useLoaded } from '../widgets/loading.js'
import { table } from '../widgets/table.js'

/** @typedef {{ Volumes: { Name: string, UsageData: { Size: number } }[] }} DiskUsage */

/** The node may have to read many files, so it measures only on request. @param {{ nodeId: string }} props */
export function NodeDisk({ nodeId }) {
  const [round, setRound] = useState(0)
  return html`
    <${Section} title="Disk space of volumes" tools=${html`<button onClick=${() => setRound(round + 1)}>Measure</button>`}>
      ${
        round === 0
          ? html`<p class="card none muted">This counts the node's volumes, mirrors, standbys, old copies and checkpoints.</p>`
          : html`<${Sizes} key=${round} nodeId=${nodeId} />`
      }
    <//>`
}

/** @param {{ nodeId: string }} props */
function Sizes({ nodeId }) {
  const { value, error } = useLoaded(
    (signal) =>
      /** @type {Promise<DiskUsage>} */ (
        ask('GET /v1.44/system/df?type=volume', { node: nodeId, signal })
      ),
    [nodeId],
  )
  if (value === undefined)
    return error ? html`<${ErrorBox} error=${error} />` : html`<${Loading} />`
  const rows = value.Volumes.map(({ Name, UsageData }) => ({ ID: Name, bytes: UsageData.Size }))
  const bytes = rows.reduce((sum, row) => sum + row.bytes, 0)
  return table({
    label: 'Disk space of volumes',
    rows: [{ ID: 'All together', bytes }, ...rows.toSorted((a, b) => b.bytes - a.bytes)],
    columns: [
      { title: 'Data', show: ({ ID }) => ID },
      { title: 'Size', width: 14, show: (row) => formatBytes(row.bytes) },
    ],
  })
}
