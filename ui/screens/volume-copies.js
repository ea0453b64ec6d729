/** Lists the old copies of a volume, with the buttons that adopt or discard one. */
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { showAge } from '../widgets/basics.js'
import { nodeLink, Section } from '../widgets/details.js'
import { ActionDialog, rowButton } from '../widgets/dialog.js'
import { table } from '../widgets/table.js'
import { change } from './volume-actions.js'

/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, volume: Volume, copy: Volume['Copies'][number] }} Props */

/** Shows nothing if there are no copies. @param {{ state: ClusterState, volume: Volume }} props */
export function VolumeCopies({ state, volume }) {
  if (volume.Copies.length === 0) return undefined
  return html`<${Section} title="Old copies">
    ${table({
      label: 'Old copies',
      rows: volume.Copies.map((copy) => ({ ...copy, ID: `${copy.NodeID}/${copy.Epoch}` })),
      columns: [
        { title: 'Copy', width: 12, show: ({ Epoch }) => Epoch },
        { title: 'Node', width: 12, show: ({ NodeID }) => nodeLink(state, NodeID) },
        { title: 'Origin', show: ({ Origin }) => Origin },
        { title: 'Since', width: 12, show: ({ Since }) => showAge(Since) },
        {
          title: 'Kept',
          width: 18,
          show: ({ IsDiscarded, Until }) =>
            IsDiscarded ? 'being deleted' : `until ${Until ? 'it expires' : 'you discard it'}`,
        },
        { title: '', width: 16, show: (copy) => listButtons({ state, volume, copy }) },
      ],
    })}
  <//>`
}

/** @param {Props} props */
function listButtons(props) {
  const { volume, copy } = props
  if (copy.IsDiscarded) return []
  const name = `copy ${copy.Epoch}`
  const canAdopt = copy.IsComplete && !volume.Operation && copy.NodeState === 'ready'
  return [
    canAdopt && may('data:update', volume.Labels) && rowButton('Adopt', name, AdoptDialog, props),
    may('data:delete', volume.Labels) && rowButton('Discard', name, DiscardDialog, props),
  ]
}

/** Returns what both dialogs share. @param {'Adopt' | 'Discard'} verb @param {Props} props */
function describeAction(verb, { volume, copy: { NodeID, Node, Epoch } }) {
  const action = verb === 'Adopt' ? 'adopt' : 'discard'
  return {
    verb,
    title: `${verb} copy ${Epoch} of ${volume.Name}`,
    words: ['volume', action, volume.Name, Node, '--copy', String(Epoch)],
    isDestructive: true,
    run: () =>
      change(`POST /volumes/:name/${action}`, { name: volume.Name, body: { Node: NodeID, Epoch } }),
  }
}

/** @param {Props & { onClose: () => void }} props */
function AdoptDialog(props) {
  return html`
    <${ActionDialog} ...${describeAction('Adopt', props)} onClose=${props.onClose}>
      <p>The tasks restart on ${props.copy.Node} with this copy. The present data is kept aside.</p>
    <//>`
}

/** @param {Props & { onClose: () => void }} props */
function DiscardDialog(props) {
  return html`
    <${ActionDialog} ...${describeAction('Discard', props)} onClose=${props.onClose}>
      <p>This deletes the copy for good, with any writes that only it holds.</p>
    <//>`
}
