/** Formats the settings of a volume, for `volume status` and `service inspect --pretty`. */
import { formatBytes, formatDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { at, type Json, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import type { Line } from './lines.ts'

export function listSettingLines(settings: Json): readonly Line[] {
  return [
    ['Per node', String(at(settings, 'PerNode') ?? '')],
    ['Snapshots', String(at(settings, 'Snapshots') ?? '')],
    ['Size', show(formatBytes, at(settings, 'Size'))],
    ['Standbys', show(String, at(settings, 'Standbys'))],
    ['Interval', show(formatDuration, at(settings, 'Interval'))],
    ['Max loss', show(formatDuration, at(settings, 'MaxLoss'))],
    ['Keep old', show(formatDuration, at(settings, 'KeepOld'))],
    ['Single writer', String(at(settings, 'SingleWriter') ?? '')],
    [
      'Backup',
      at(settings, 'Backup') === false ? 'false' : listBackupLines(at(settings, 'Backup')),
    ],
  ]
}

export function listBackupLines(backup: Json): readonly Line[] {
  const zone = textAt(backup, 'Timezone')
  const keep = Object.entries(objectAt(backup, 'Keep'))
  return [
    ['To', textAt(backup, 'Destination', 'Repository')],
    ['Password secret', textAt(backup, 'Destination', 'PasswordSecret')],
    ['Credentials secret', textAt(backup, 'Destination', 'CredentialsSecret')],
    ['Every', show(formatDuration, at(backup, 'Every'))],
    [
      'At',
      show((time) => `${formatTimeOfDay(time)} ${zone || 'UTC'}`, at(backup, 'At') ?? (zone && 0)),
    ],
    [
      'Keep',
      at(backup, 'Keep') === false
        ? 'all'
        : keep.map(([rule, count]) => `${rule.toLowerCase()} ${count}`).join(', '),
    ],
    ['Command', textsAt(backup, 'Command').join(' ')],
    ['Service', textAt(backup, 'Service')],
    ['Stop', String(at(backup, 'Stop') ?? '')],
    ['Timeout', show(formatDuration, at(backup, 'Timeout'))],
    ['Exclude', textsAt(backup, 'Exclude').join(', ')],
    ['Check every', show(formatDuration, at(backup, 'CheckEvery'))],
  ]
}

function show(format: (value: number) => string, value: Json): string {
  return typeof value === 'number' ? format(value) : ''
}

function formatTimeOfDay(nanoseconds: number): string {
  return new Date(nanoseconds / MILLISECOND_NS).toISOString().slice(11, 16)
}
