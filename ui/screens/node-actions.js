/** The buttons that change a node's availability and labels. */
import { useState } from 'preact/hooks'
import { ask, send } from '../data/api.js'
import { html } from '../html.js'
import { plural } from '../model/format.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { Field } from '../widgets/fields.js'

/** @import { ClusterState, Node, Task } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, node: Node, tasks: Task[] }} Props */
/** @typedef {{ Availability: string, Labels?: Record<string, string> }} Spec */

const VERBS = { pause: 'Pause', drain: 'Drain', active: 'Activate' }

/** @param {Props} props */
export function NodeActions(props) {
  const others = Object.entries(VERBS).filter(([wanted]) => wanted !== props.node.Availability)
  return html`
    <${DialogButton} label="Labels" dialog=${LabelsDialog} node=${props.node} />
    ${others.map(([wanted, verb]) => html`<${DialogButton} key=${wanted} label=${verb} look=${wanted === 'active' ? 'primary' : ''} dialog=${AvailabilityDialog} ...${{ ...props, wanted, verb }} />`)}`
}

/** @param {string} id @param {(spec: Spec) => Spec} edit */
async function updateNode(id, edit) {
  /** @type {{ Version: { Index: number }, Spec: Spec }} */
  const { Version, Spec } = await ask(`GET /nodes/${id}`)
  await send(`POST /nodes/${id}/update?version=${Version.Index}`, { body: edit(Spec) })
}

/** @param {Props & { wanted: string, verb: string, onClose: () => void }} props */
function AvailabilityDialog({ state, node, tasks, wanted, verb, onClose }) {
  const run = () => updateNode(node.ID, (spec) => ({ ...spec, Availability: wanted }))
  const services = [...Map.groupBy(tasks, ({ Service }) => state.services.get(Service))]
  const isLast = ![...state.nodes.values()].some(
    ({ ID, State, Availability }) =>
      ID !== node.ID && State === 'ready' && Availability === 'active',
  )
  return html`
    <${ActionDialog} title=${`${verb} ${node.Name}`} words=${['node', 'update', '--availability', wanted, node.Name]} ...${{ verb, run, onClose }}>
      ${wanted === 'active' && html`<p>The node will accept new tasks again.</p>`}
      ${wanted === 'pause' && html`<p>The node will keep its tasks, but accept no new ones.</p>`}
      ${
        wanted === 'drain' &&
        html`
          <p>The node will give up its tasks and accept no new ones.</p>
          ${isLast && html`<p class="box waiting">No other node is active, so the tasks cannot run elsewhere.</p>`}
          <ul class="plan">
            ${services.map(([service, own]) => html`<li><span><strong>${service?.Name}</strong>: ${plural(own.length, 'task')} would ${service?.Mode.startsWith('global') ? 'stop' : 'move'}</span></li>`)}
          </ul>`
      }
    <//>`
}

/** @param {{ node: Node, onClose: () => void }} props */
function LabelsDialog({ node, onClose }) {
  const [before] = useState(() => Object.entries(node.Labels).map((label) => label.join('=')))
  // The editor shows one label per line, so labels that contain a line break are left out and stay
  // unchanged.
  const editable = before.filter((label) => !/[\r\n]/.test(label))
  const [text, setText] = useState(editable.join('\n'))
  const lines = text.split('\n').filter((line) => line.trim() !== '')
  /** @param {string} line */
  const keyOf = (line) => line.split('=')[0] ?? ''
  const added = lines.filter((line) => !editable.includes(line))
  const removed = editable.map(keyOf).filter((key) => !lines.map(keyOf).includes(key))
  const run = () =>
    updateNode(node.ID, (spec) => {
      const kept = Object.entries(spec.Labels ?? {}).filter(([key]) => !removed.includes(key))
      const changed = added.map((line) => [keyOf(line), line.slice(keyOf(line).length + 1)])
      return { ...spec, Labels: Object.fromEntries([...kept, ...changed]) }
    })
  const words = [
    ...['node', 'update', ...added.flatMap((line) => ['--label-add', line])],
    ...[...removed.flatMap((key) => ['--label-rm', key]), node.Name],
  ]
  return html`
    <${ActionDialog} title=${`Labels of ${node.Name}`} verb="Save" ...${{ words, run, onClose }}>
      <${Field} label="Labels" hint="one key=value per line" rows=${6} value=${text} onValue=${setText} />
      <p class="muted">Tasks whose constraints no longer match move to other nodes.</p>
    <//>`
}
