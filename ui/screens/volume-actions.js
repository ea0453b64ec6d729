/** The buttons that move a volume, back it up, promote its standby, and cancel its operation. */
import { useState } from 'preact/hooks'
import { call, withLosses } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { nameOfNode, sortByName } from '../model/cluster-state.js'
import { Ago } from '../widgets/basics.js'
import { ActionDialog, DialogButton } from '../widgets/dialog.js'
import { Checkbox, Select } from '../widgets/fields.js'
import { notify } from '../widgets/notices.js'

/** @import { Input } from '../../rules/api/operations.ts' */
/** @import { VolumeChangeKey } from '../../rules/api/volumes.ts' */
/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, volume: Volume }} Props */
/** @typedef {Props & { onClose: () => void }} DialogProps */

/** @param {Props} props */
export function VolumeActions(props) {
  const { volume } = props
  const { Labels, Home, Operation, Settings } = volume
  const mayChange = may('data:update', Labels)
  if (Operation)
    return (
      mayChange &&
      html`<${DialogButton} label="Cancel operation" dialog=${CancelDialog} ...${props} />`
    )
  const isUp = Home?.NodeState === 'ready'
  // The keys keep an open dialog with its button when another button comes or goes.
  return html`
    ${isUp && Settings.Backup && may('data:backup', Labels) && html`<${DialogButton} key="backup" label="Back up" dialog=${BackupDialog} ...${props} />`}
    ${isUp && mayChange && listTargets(props).length > 0 && html`<${DialogButton} key="move" label="Move" dialog=${MoveDialog} ...${props} />`}
    ${isUp && mayChange && volume.Differs && html`<${DialogButton} key="choose" label="Choose the good copy" look="primary" dialog=${ChoiceDialog} ...${props} />`}
    ${mayChange && listCopies(props).length > 0 && html`<${DialogButton} key="promote" label="Promote" look=${isUp ? '' : 'primary'} dialog=${PromoteDialog} ...${props} />`}`
}

/** @param {Props} props */
function listTargets({ state, volume }) {
  return sortByName(state.nodes).filter(
    ({ ID, State, Availability }) =>
      ID !== volume.Home?.NodeID && State === 'ready' && Availability === 'active',
  )
}

/** Returns the standbys that can take over, the newest copy first. @param {Props} props */
function listCopies({ volume }) {
  return volume.Standbys.filter(({ TakenAt, NodeState }) => TakenAt && NodeState === 'ready').sort(
    (a, b) => (a.Age ?? 0) - (b.Age ?? 0),
  )
}

/** @template {VolumeChangeKey} K @param {K} key @param {Input<K>} input */
export async function change(key, input) {
  const { Warnings } = await call(/** @type {VolumeChangeKey} */ (key), input)
  for (const warning of Warnings) notify('waiting', warning)
}

/** @param {DialogProps} props */
function MoveDialog({ state, volume, onClose }) {
  const targets = listTargets({ state, volume })
  const [node, setNode] = useState(targets[0]?.ID ?? '')
  const run = () => change('POST /volumes/:name/move', { name: volume.Name, body: { Node: node } })
  return html`
    <${ActionDialog} title=${`Move ${volume.Name}`} verb="Move" words=${['volume', 'move', volume.Name, nameOfNode(state, node)]} ...${{ run, onClose }}>
      <${Select} label="To node" value=${node} onValue=${setNode} options=${targets.map(({ ID, Name }) => [ID, Name])} />
      <p>The data is copied while the tasks run. They stop for the last copy, and then start on the new node. Other volumes of these tasks move too.</p>
    <//>`
}

/** @param {DialogProps} props */
function BackupDialog({ volume, onClose }) {
  const [StartAgain, setStartAgain] = useState(false)
  const hasFailed = Boolean(volume.Backups.Error)
  const body = StartAgain ? { StartAgain } : {}
  const run = () => change('POST /volumes/:name/backup', { name: volume.Name, body })
  const words = ['volume', 'backup', volume.Name, ...(StartAgain ? ['--start-again'] : [])]
  return html`
    <${ActionDialog} title=${`Back up ${volume.Name}`} verb="Back up" ...${{ words, run, onClose }}>
      <p>The backup uses the settings of the volume. ${volume.Settings.Backup?.Stop ? 'Its tasks are stopped meanwhile.' : 'Its tasks keep running.'}</p>
      ${hasFailed && html`<${Checkbox} label="If the former repository is gone, create a new one" isOn=${StartAgain} onValue=${setStartAgain} />`}
    <//>`
}

/** @param {DialogProps} props */
function PromoteDialog({ state, volume, onClose }) {
  const copies = listCopies({ state, volume })
  const [node, setNode] = useState(copies[0]?.NodeID ?? '')
  const {
    TakenAt = '',
    LossText: Loss,
    Mirror,
  } = volume.Standbys.find(({ NodeID }) => NodeID === node) ?? {}
  const home = volume.Home?.Node ?? ''
  const isUp = volume.Home?.NodeState === 'ready'
  const unknown =
    Mirror?.State === 'in-sync' ? 'only writes that were not synced' : 'all later writes'
  const lost = Loss ? `at most the last ${Loss} of the writes on ${home}` : unknown
  // A move fails if the home goes down now, where a promotion would lose writes unannounced.
  const input = { name: volume.Name, body: { Node: node } }
  /** The dialog states the loss, so its button accepts it. @param {AbortSignal} closed */
  const run = (closed) =>
    isUp
      ? change('POST /volumes/:name/move', input)
      : withLosses([volume.Name], closed, () => change('POST /volumes/:name/promote', input))
  return html`
    <${ActionDialog} title=${`Promote the second copy of ${volume.Name}`} verb="Promote" isDestructive=${!isUp} words=${['volume', 'promote', volume.Name, nameOfNode(state, node)]} ...${{ run, onClose }}>
      <${Select} label="Second copy" value=${node} onValue=${setNode} options=${copies.map(({ NodeID, Node }) => [NodeID, Node])} />
      ${
        isUp
          ? html`<p>${home} is up, so the tasks stop briefly, the rest is copied, and nothing is lost.</p>`
          : html`<p class="box waiting">This copy was made <${Ago} ms=${Date.parse(TakenAt)} />. It lacks ${lost}. Make sure that ${home} is off.</p>`
      }
    <//>`
}

/** @param {DialogProps} props */
function ChoiceDialog({ state, volume, onClose }) {
  const mirrors = volume.Standbys.filter(({ Mirror }) => Mirror?.State === 'differs')
  const ids = [volume.Home?.NodeID ?? '', ...mirrors.map(({ NodeID }) => NodeID)]
  const [node, setNode] = useState(ids[0] ?? '')
  const input = { name: volume.Name, body: { Node: node, Force: true } }
  const run = () => change('POST /volumes/:name/promote', input)
  return html`
    <${ActionDialog} title=${`Choose the good copy of ${volume.Name}`} verb="Keep this copy" isDestructive words=${['volume', 'promote', '--force', volume.Name, nameOfNode(state, node)]} ...${{ run, onClose }}>
      <p>Check the data with your application's tools first. They read the copy on ${volume.Home?.Node}.</p>
      <${Select} label="Good copy" value=${node} onValue=${setNode} options=${ids.map((id) => [id, nameOfNode(state, id)])} />
      <p>The other copy takes its blocks. If you choose the mirror, the tasks restart there.</p>
    <//>`
}

/** @param {DialogProps} props */
function CancelDialog({ volume, onClose }) {
  const run = () => change('POST /volumes/:name/cancel', { name: volume.Name, body: {} })
  return html`
    <${ActionDialog} title=${`Cancel the operation on ${volume.Name}`} verb="Cancel operation" words=${['volume', 'cancel', volume.Name]} ...${{ run, onClose }}>
      <p>The volume stays as it was, and stopped tasks start again.</p>
    <//>`
}
