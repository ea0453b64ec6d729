/** The Backups tab of a volume. It lists the backups in the volume's repository, and restores one. */
import { useState } from 'preact/hooks'
import { call } from '../data/api.js'
import { may } from '../data/caller.js'
import { html } from '../html.js'
import { formatBytes, formatTime } from '../model/format.js'
import { href } from '../router.js'
import { Ago, Empty, ErrorBox, Loading, showAge } from '../widgets/basics.js'
import { Facts, Section } from '../widgets/details.js'
import { ActionDialog, DialogButton, rowButton } from '../widgets/dialog.js'
import { Checkbox, Field, SelectField, useForm } from '../widgets/fields.js'
import { usePolled } from '../widgets/loading.js'
import { table } from '../widgets/table.js'
import { change } from './volume-actions.js'
import { BackupSettingsDialog } from './volume-backup-settings.js'

/** @import { VolumeBackupJson } from '../../rules/api/volumes.ts' */
/** @import { ClusterState, Volume } from '../model/cluster-state.js' */
/** @typedef {{ state: ClusterState, volume: Volume }} Props */

const METHODS = {
  snapshot: 'from a snapshot',
  stopped: 'with the tasks stopped',
  live: 'from files that could change',
  unknown: 'unknown',
}
const ORIGINS = {
  'this-volume': '',
  'replaced-data': 'of data that was replaced',
  'other-volume': 'of another volume',
  'other-swarm': 'of another swarm',
}

/** @param {Props} props */
export function BackupsTab(props) {
  const { Settings, SettingTexts, Labels, Outcomes, Backups } = props.volume
  const { Backup } = Settings
  const edit =
    may('data:update', Labels) &&
    may('data:backup', Labels) &&
    (Backup || may('secret:create')) &&
    html`<${DialogButton} label=${Backup ? 'Change settings' : 'Set up backups'} look=${Backup ? '' : 'primary'} dialog=${BackupSettingsDialog} ...${props} />`
  const facts = [
    ...SettingTexts.filter(([name]) => name.startsWith('Backup')),
    ['Password', html`in the secret <code>${Backup?.Destination.PasswordSecret}</code>`],
    ['Next backup', Backups.NextAt && formatTime(Backups.NextAt)],
  ]
  const last = Outcomes.findLast(({ Kind }) => Kind === 'backup' || Kind === 'restore')
  return html`
    ${last?.Error && html`<p class="box failed" role="status"><strong>The last ${last.Kind} has failed:</strong> ${last.Error}</p>`}
    ${last?.Kind === 'restore' && !last.Error && html`<p class="box running" role="status">Backup ${last.Backup?.slice(0, 8)} was restored <${Ago} ms=${Date.parse(last.EndedAt)} />.</p>`}
    <${Section} title="Settings" tools=${edit}>
      ${Backup ? html`<${Facts} facts=${facts} />` : html`<${Empty} title="This volume has no backups">Backups are encrypted, and go to an S3 bucket, an SFTP server or a folder.<//>`}
    <//>
    ${Backup && html`<${BackupList} key=${Backup.Destination.Repository} ...${props} />`}`
}

/** A node has to read the repository for this list, so it is loaded only when it may have changed. @param {Props} props */
function BackupList({ state, volume }) {
  const { Name, Labels, Settings, Backups, Outcomes, Operation } = volume
  const { value, error, reload } = usePolled(
    (signal) => call('GET /volumes/:name/backups', { name: Name }, { signal }),
    [JSON.stringify(Settings.Backup?.Destination), Backups.Count, Outcomes.at(-1)?.ID],
    0,
  )
  // Only the first backup creates the repository, so an error is to be expected until then.
  const isFirst = !Backups.LastAt && value === undefined && error !== ''
  const mayRestore = may('data:update', Labels)
  const list =
    value &&
    table({
      label: 'Backups',
      rows: value.toReversed(),
      columns: [
        { title: 'Made', width: 24, show: ({ CreatedAt }) => formatTime(CreatedAt) },
        { title: 'Age', width: 13, show: ({ CreatedAt }) => showAge(CreatedAt) },
        { title: 'ID', width: 10, show: ({ ID }) => html`<code>${ID.slice(0, 8)}</code>` },
        {
          title: 'Size',
          width: 10,
          show: ({ Size }) =>
            Size === undefined ? html`<span class="muted">unknown</span>` : formatBytes(Size),
        },
        { title: 'Method', show: describeBackup },
        {
          title: '',
          width: 10,
          show: (backup) =>
            mayRestore &&
            rowButton('Restore', backup.ID.slice(0, 8), RestoreDialog, { state, volume, backup }),
        },
      ],
    })
  return html`
    <${Section} title="Backups" tools=${html`<button onClick=${reload}>Refresh</button>`}>
      ${isFirst ? html`<p class="card none muted">${Operation?.Kind === 'backup' ? 'The first backup is under way.' : `The volume has made no backup yet: ${error}`}</p>` : html`<${ErrorBox} error=${error} />`}
      ${list ?? (!error && html`<${Loading} />`)}
    <//>`
}

/** @param {VolumeBackupJson} backup */
function describeBackup(backup) {
  const { Method = 'unknown', Origin = 'this-volume', Revision, OneInstant } = backup
  const notes = [
    ORIGINS[Origin],
    backup.Empty && 'holds no data',
    Revision && `revision ${Revision}`,
    backup.Set && `with its stack, ${OneInstant ? 'at' : 'but not at'} one instant`,
  ].filter(Boolean)
  return html`${METHODS[Method]} ${notes.map((note) => html`<span class="tag">${note}</span>`)}`
}

/** @param {Props & { backup: VolumeBackupJson, onClose: () => void }} props */
function RestoreDialog({ volume, backup, onClose }) {
  const { Name: Source, Home, Usage, Users, Settings } = volume
  const [form, bind] = useForm({ place: 'new', name: `${Source}_restored` })
  const [isAccepted, setAccepted] = useState(false)
  const Replace = form.place === 'same'
  const name = Replace ? Source : form.name.trim()
  const { Method = 'unknown' } = backup
  const isRisky = Method === 'live' || (Method === 'unknown' && Boolean(Settings.Backup?.Command))
  const AllowInconsistent = Replace && isRisky && isAccepted
  const id = backup.ID.slice(0, 8)
  const run = async () => {
    const body = { Source, Backup: backup.ID, Replace, AllowInconsistent }
    await change('POST /volumes/:name/restore', { name, body })
    if (!Replace) location.hash = href('volumes', name)
  }
  const words = [
    ...['volume', 'restore', Source, '--backup', id, ...(Replace ? ['--replace'] : ['--as', name])],
    ...(AllowInconsistent ? ['--allow-inconsistent'] : []),
  ]
  const places = [
    ['new', 'into a new volume'],
    ['same', 'in place of the present data'],
  ]
  const users = [...new Set(Users.map(({ Service }) => Service))].join(', ')
  const present = [Home && ` on ${Home.Node}`, Usage && ` (${formatBytes(Usage.UsedBytes)})`]
  return html`
    <${ActionDialog} title=${`Restore backup ${id} of ${Source}`} verb=${Replace ? 'Replace the data' : 'Restore'} isDestructive=${Replace} ...${{ words, run, onClose }}>
      <p>Made on ${formatTime(backup.CreatedAt)}. Method: ${describeBackup(backup)}</p>
      <${SelectField} label="Restore" options=${places} ...${bind('place')} />
      ${
        Replace
          ? html`<p class="box waiting">The present data of ${Source}${present} is set aside, with everything that was written after this backup. It stays as an old copy, which you can adopt again or discard.${users && ` The tasks of ${users} restart with the data of the backup.`}</p>`
          : html`<${Field} label="Name of the new volume" required ...${bind('name')} /><p class="muted">${Source} and its tasks stay as they are.</p>`
      }
      ${Replace && isRisky && html`<${Checkbox} label="I accept that files were changing during this backup, so a database may be corrupt" required isOn=${isAccepted} onValue=${setAccepted} />`}
    <//>`
}
