/** The buttons that move a volume, back it up, promote its standby, and cancel its operation. */
import { useState } from 'preact/hooks'
import { ask } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { nameOfNode, sortByName } from '../model/cluster-state.js'
import { Ago } from '../widgets/basics.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { Select } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'

/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, volume: Volume }} Props */
/** @typedef {Props & { onClose: () => void }} DialogProps */

/** @param {Props} props */
export function VolumeActions(props) {
  const { state, volume } = props
  const { Labels, Home, Operation, HasBackupSettings } = volume
  const mayChange = may('data:update', Labels)
  if (Operation)
    return (
      mayChange &&
      html`<${DialogButton} label="Cancel operation" dialog=${CancelDialog} ...${props} />`
    )
  const isUp = isReady(state, Home)
  // The keys keep an open dialog with its button when another button comes or goes.
  return html`
    ${isUp && HasBackupSettings && may('data:backup', Labels) && html`<${DialogButton} key="backup" label="Back up" dialog=${BackupDialog} ...${props} />`}
    ${isUp && mayChange && listTargets(props).length > 0 && html`<${DialogButton} key="move" label="Move" dialog=${MoveDialog} ...${props} />`}
    ${mayChange && listCopies(props).length > 0 && html`<${DialogButton} key="promote" label="Promote" look=${isUp ? '' : 'primary'} dialog=${PromoteDialog} ...${props} />`}`
}

/** @param {ClusterState} state @param {string} id */
export function isReady({ nodes }, id) {
  return nodes.get(id)?.State === 'ready'
}

/** @param {Props} props */
function listTargets({ state, volume }) {
  return sortByName(state.nodes).filter(
    ({ ID, State, Availability }) =>
      ID !== volume.Home && State === 'ready' && Availability === 'active',
  )
}

/** Returns the standbys that can take over, the newest copy first. @param {Props} props */
function listCopies({ state, volume }) {
  return volume.Standbys.filter(({ Node, Taken }) => Taken > 0 && isReady(state, Node)).sort(
    (a, b) => b.Taken - a.Taken,
  )
}

/** @param {Volume} volume @param {string} action @param {object} body */
export async function change({ Name }, action, body) {
  /** @type {{ Warnings: string[] }} */
  const { Warnings } = await ask(`POST /tsswarm/v1/volumes/${encodeURIComponent(Name)}/${action}`, {
    body,
  })
  for (const warning of Warnings) notify('waiting', warning)
}

/** @param {DialogProps} props */
function MoveDialog({ state, volume, onClose }) {
  const targets = listTargets({ state, volume })
  const [node, setNode] = useState(targets[0]?.ID ?? '')
  const run = () => change(volume, 'move', { Node: node })
  return html`
    <${ActionDialog} title=${`Move ${volume.Name}`} verb="Move" words=${['volume', 'move', volume.Name, nameOfNode(state, node)]} ...${{ run, onClose }}>
      <${Select} label="To node" value=${node} onValue=${setNode} options=${targets.map(({ ID, Name }) => [ID, Name])} />
      <p>The data is copied while the tasks run. They stop for the last copy, and then start on the new node. Other volumes of these tasks move too.</p>
    <//>`
}

/** @param {DialogProps} props */
function BackupDialog({ volume, onClose }) {
  const run = () => change(volume, 'backup', {})
  return html`
    <${ActionDialog} title=${`Back up ${volume.Name}`} verb="Back up" words=${['volume', 'backup', volume.Name]} ...${{ run, onClose }}>
      <p>The backup uses the settings of the volume. ${volume.BackupStops ? 'Its tasks are stopped meanwhile.' : 'Its tasks keep running.'}</p>
    <//>`
}

/** @param {DialogProps} props */
function PromoteDialog({ state, volume, onClose }) {
  const copies = listCopies({ state, volume })
  const [node, setNode] = useState(copies[0]?.Node ?? '')
  const { Taken = 0, Loss = '' } = volume.Standbys.find(({ Node }) => Node === node) ?? {}
  const home = nameOfNode(state, volume.Home)
  const isUp = isReady(state, volume.Home)
  const lost = Loss ? `at most the last ${Loss} of the writes on ${home}` : 'all later writes'
  // A move fails if the home goes down now, where a promotion would lose writes unannounced.
  const run = () => change(volume, isUp ? 'move' : 'promote', { Node: node })
  return html`
    <${ActionDialog} title=${`Promote a standby of ${volume.Name}`} verb="Promote" isDestructive=${!isUp} words=${['volume', 'promote', volume.Name, nameOfNode(state, node)]} ...${{ run, onClose }}>
      <${Select} label="Standby" value=${node} onValue=${setNode} options=${copies.map(({ Node }) => [Node, nameOfNode(state, Node)])} />
      ${
        isUp
          ? html`<p>${home} is up, so the tasks stop briefly, the rest is copied, and nothing is lost.</p>`
          : html`<p class="box waiting">This copy was made <${Ago} ms=${Taken} />. It lacks ${lost}. Make sure that ${home} is off.</p>`
      }
    <//>`
}

/** @param {DialogProps} props */
function CancelDialog({ volume, onClose }) {
  const run = () => change(volume, 'cancel', {})
  return html`
    <${ActionDialog} title=${`Cancel the operation on ${volume.Name}`} verb="Cancel operation" words=${['volume', 'cancel', volume.Name]} ...${{ run, onClose }}>
      <p>The volume stays as it was, and stopped tasks start again.</p>
    <//>`
}
