/** The list of volumes that have a home, and the detail screen of one. `volumes.js` asks the nodes. */
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { sortByName } from '../model/cluster-state.js'
import { formatSize, statusOfVolume } from '../model/volumes.js'
import { Badge, Empty, Heading, showAge } from '../widgets/basics.js'
import { Facts, nodeLink, Section, Tabs } from '../widgets/details.js'
import { table } from '../widgets/table.js'
import { Points } from './points.js'
import { VolumeActions } from './volume-actions.js'
import { BackupsTab } from './volume-backups.js'
import { VolumeCopies } from './volume-copies.js'
import { Progress, showBackup, showStandbys, userLinks, VolumeTable } from './volume-table.js'

/** @import { ClusterState, Volume } from '../model/cluster-state.js' */

const TABS = new Map([
  ['history', HistoryTab],
  ['backups', BackupsTab],
])

/** @param {{ state: ClusterState }} props */
export function VolumesScreen({ state }) {
  const volumes = sortByName(state.volumes)
  const others =
    may('volume:read') && html`<a href="#/resources/volumes">All volumes of each node</a>`
  return html`
    <${Heading} title="Volumes" summary=${others} />
    ${
      volumes.length === 0
        ? html`<${Empty} title="No volume has a home" words=${['volume', 'status']}>A named volume gets a home when a service with one replica uses it.<//>`
        : html`<${VolumeTable} state=${state} volumes=${volumes} hasFilter />`
    }`
}

/** @param {{ state: ClusterState, name: string, tab: string }} props */
export function VolumeScreen({ state, name, tab }) {
  const volume = [...state.volumes.values()].find(({ Name }) => Name === name)
  if (volume === undefined)
    return html`<${Empty} title=${`Volume ${name} has no home`}>It was removed, each node keeps its own copy, or you may not see it.<//>`
  return html`
    <${Heading} title=${name} above=${html`<a href="#/volumes">Volumes</a>`} status=${statusOfVolume(volume)}>
      <${VolumeActions} state=${state} volume=${volume} />
    <//>
    ${volume.Problems.map(
      ({ Severity, Message, Advice }) =>
        html`<p class="box ${Severity === 'warning' ? 'waiting' : 'failed'}"><strong>${Message}</strong>${Advice && `\n${Advice}`}</p>`,
    )}
    ${volume.Operation && html`<section class="card rollout" aria-label="Operation" role="status"><${Progress} state=${state} volume=${volume} /></section>`}
    <${Tabs} path=${['volumes', name]} current=${tab} tabs=${[['', 'Overview'], volume.Home !== undefined && ['history', 'History'], ['backups', 'Backups']]} />
    <${TABS.get(tab) ?? Overview} ...${{ state, volume }} />`
}

/** @param {{ state: ClusterState, volume: Volume }} props */
function HistoryTab({ state, volume }) {
  const { Name: name, Labels: labels } = volume
  return html`<${Points} key=${name} subject=${{ kind: 'volume', name }} volumes=${[volume]} ...${{ state, labels }} />`
}

/** @param {{ state: ClusterState, volume: Volume }} props */
function Overview({ state, volume }) {
  const { CheckedAt, LastAt } = volume.Backups
  const facts = [
    ['Home', nodeLink(state, volume.Home?.NodeID ?? '')],
    ['Size', formatSize(volume)],
    ['Used by', userLinks(state, volume)],
    ['Second copy', showStandbys(state, volume)],
    ['Last backup', showBackup(volume)],
    ['Trial restore', CheckedAt ? showAge(CheckedAt) : LastAt && 'none yet'],
  ]
  const outlook = [
    ['If the home dies now', volume.Outlook?.IfHomeDies],
    ['Going back', volume.Outlook?.GoingBack],
    ['Checkpoints', volume.Checkpoints && `it ${volume.Checkpoints}`],
  ]
  return html`
    <${Facts} facts=${facts} />
    <${Section} title="Outlook"><${Facts} facts=${outlook} /><//>
    <${VolumeCopies} state=${state} volume=${volume} />
    ${volume.SettingTexts.length > 0 && html`<${Section} title="Settings"><${Facts} facts=${volume.SettingTexts} /><//>`}
    <${Section} title="Recent operations">
      ${table({
        label: 'Recent operations',
        rows: volume.Outcomes.toReversed(),
        columns: [
          { title: 'Operation', width: 12, show: ({ Kind }) => Kind },
          {
            title: 'Result',
            width: 12,
            show: ({ Error: Err }) =>
              html`<${Badge} tone=${Err ? 'failed' : 'running'} word=${Err ? 'failed' : 'done'} />`,
          },
          { title: 'Node', width: 12, show: ({ To }) => To.Node },
          { title: 'Cause', width: 12, show: ({ Cause }) => Cause },
          { title: 'Ended', width: 12, show: ({ EndedAt }) => showAge(EndedAt) },
          {
            title: 'Details',
            show: ({ Error: Err, Kind, LossText, UsesMirror }) =>
              Err ||
              (Kind === 'promote' &&
                `lost ${LossText ? `at most ${LossText}` : 'an unknown amount'} of ${UsesMirror ? 'unsynced writes, and any that its home took while it was cut off' : 'writes'}`),
          },
        ],
      })}
    <//>`
}
