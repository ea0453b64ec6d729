/** Converts a volume that the managers know to its row of the dashboard's overview. */
import { formatBytes, formatMilliseconds } from '../../lib/amount.ts'
import type { View } from '../../manager/store/view.ts'
import {
  emptyBackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { VolumeRow } from '../../rules/api/overview.ts'
import { describeVolume } from '../shape/volumes/volume-status.ts'

export function volumeToRow(view: View, volume: SwarmVolume, wallMs: number): VolumeRow {
  const ids = new Set([
    ...volume.users.map(({ serviceId }) => serviceId),
    ...volume.otherServiceIds,
  ])
  const services = [...ids].flatMap((id) => view.services.get(id) ?? [])
  const { Nodes: _unread, ...status } = describeVolume(
    view,
    { volume, nodeIds: [], services },
    wallMs,
  )
  return { ...status, SettingTexts: listSettings(volume.settings ?? emptyVolumeSettings) }
}

function listSettings(settings: VolumeSettings): VolumeRow['SettingTexts'] {
  const { sizeBytes, standbys, intervalMs, maxLossMs, singleWriter, backup } = settings
  const { everyMs, atMs, timezone, timeoutMs, exclude, checkEveryMs, keep, stop, command } =
    backup ?? emptyBackupSettings
  const duration = (ms = 0): string =>
    ms === 0 ? '' : formatMilliseconds(ms).replace(/(?<=[hm])(?:0m)?0s$/, '')
  const time = `${new Date(atMs).toISOString().slice(11, 16)} ${timezone || 'UTC'}`
  const kept = (['last', 'hourly', 'daily', 'weekly', 'monthly'] as const).flatMap((rule) =>
    keep?.[rule] ? [`${keep[rule]} ${rule}`] : [],
  )
  return Object.entries({
    Size: sizeBytes === 0 ? '' : formatBytes(sizeBytes),
    Mirrors: String(settings.mirrors || ''),
    Standbys: String(standbys || ''),
    Interval: duration(intervalMs),
    'Max loss': duration(maxLossMs),
    'Single writer': String(singleWriter ?? ''),
    Checkpoints: String(settings.checkpoints ?? ''),
    'Backup to': backup?.destination?.repository ?? '',
    'Backup interval': everyMs === 0 ? '' : `${duration(everyMs)}, from ${time}`,
    'Backups kept': backup === undefined ? '' : kept.join(', ') || 'all',
    'Backup method': stop ? 'with the tasks stopped' : command.length > 0 ? 'after a command' : '',
    'Backup timeout': duration(timeoutMs),
    'Backup excludes': exclude.join(', '),
    'Check interval': checkEveryMs === 0 ? 'never' : duration(checkEveryMs),
  }).filter(([, value]) => value !== '')
}
