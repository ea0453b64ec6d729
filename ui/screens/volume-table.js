/** The table of volumes that have a home, on the screens of volumes, services and nodes. */
import { html } from '../html.js'
import { pathOf } from '../model/cluster-state.js'
import { describeOperation, formatSize, statusOfVolume } from '../model/volumes.js'
import { href } from '../router.js'
import { Badge, showAge } from '../widgets/basics.js'
import { nodeLink, Section } from '../widgets/details.js'
import { table } from '../widgets/table.js'

/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, volumes: readonly Volume[] }} Props */

/** Shows nothing if there are no volumes. @param {Props} props */
export function VolumeSection(props) {
  if (props.volumes.length === 0) return undefined
  return html`<${Section} title="Volumes"><${VolumeTable} ...${props} /><//>`
}

/** @param {Props & { hasFilter?: boolean }} props */
export function VolumeTable({ state, volumes, hasFilter = false }) {
  return table({
    label: 'Volumes',
    rows: volumes,
    hasFilter,
    columns: [
      {
        title: 'Name',
        width: 14,
        value: ({ Name }) => Name,
        show: ({ Name }) => html`<a href=${href('volumes', Name)}>${Name}</a>`,
      },
      {
        title: 'State',
        value: (volume) => statusOfVolume(volume).word,
        show: (volume) => html`
          <${Badge} ...${statusOfVolume(volume)} />
          <${Progress} state=${state} volume=${volume} />
          ${volume.Problems[0] && html`<p class="muted">${volume.Problems[0].Message}</p>`}`,
      },
      {
        title: 'Home',
        width: 9,
        value: ({ Home }) => Home?.Node ?? '',
        show: ({ Home }) => nodeLink(state, Home?.NodeID ?? ''),
      },
      { title: 'Size', width: 11, value: ({ Usage }) => Usage?.UsedBytes ?? 0, show: formatSize },
      {
        title: 'Used by',
        width: 12,
        value: ({ Users }) => Users.map(({ Service }) => Service).join(' '),
        show: (volume) => userLinks(state, volume),
      },
      { title: 'Second copy', width: 12, show: (volume) => showStandbys(state, volume) },
      {
        title: 'Last backup',
        width: 11,
        value: ({ Backups }) => Backups.LastAt ?? '',
        show: showBackup,
      },
      { title: 'At risk', width: 10, value: ({ Outlook }) => Outlook?.AtRisk ?? '' },
    ],
  })
}

/** @param {{ state: ClusterState, volume: Volume }} props */
export function Progress({ state, volume }) {
  if (volume.Operation === undefined) return undefined
  const { StepBytes: Bytes, StepTotalBytes: Total } = volume.Operation
  return html`
    <p class="muted">${describeOperation(state, volume)}</p>
    ${Total > 0 && html`<span class="bar"><i class="starting" style=${{ width: `${Math.min(100, (100 * Bytes) / Total)}%` }} /></span>`}`
}

/** @param {ClusterState} state @param {Volume} volume */
export function userLinks({ services }, { Users }) {
  return Users.flatMap(({ ServiceID }) => services.get(ServiceID) ?? []).map(
    (service) => html`<a class="tag" href=${href(...pathOf(service))}>${service.Name}</a>`,
  )
}

/** @param {ClusterState} state @param {Volume} volume */
export function showStandbys(state, { Standbys }) {
  return Standbys.map(({ NodeID, TakenAt, Mirror }) =>
    Mirror
      ? html`<p>${nodeLink(state, NodeID)}, mirror ${Mirror.Text}</p>`
      : html`<p>${nodeLink(state, NodeID)}, ${TakenAt === undefined ? 'no copy yet' : showAge(TakenAt)}</p>`,
  )
}

/** @param {Volume} volume */
export function showBackup({ Name, Backups: { LastAt }, Settings }) {
  const none = Settings.Backup ? 'none yet' : 'not set up'
  return html`<a href=${href('volumes', Name, 'backups')}>${LastAt ? showAge(LastAt) : none}</a>`
}
