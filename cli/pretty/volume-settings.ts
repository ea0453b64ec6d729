/** Formats the settings of a volume, for `volume status` and `service inspect --pretty`. */
import { formatBytes, formatDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { at, flagAt, type Json, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import type { Line } from './lines.ts'

export function listSettingLines(settings: Json): readonly Line[] {
  const show = (format: (value: number) => string, ...path: readonly string[]): string => {
    const value = at(settings, ...path)
    return typeof value === 'number' ? format(value) : ''
  }
  const backup = at(settings, 'Backup')
  const keep = Object.entries(objectAt(backup, 'Keep'))
  return [
    ['Per node', flagAt(settings, 'PerNode') ? 'true' : ''],
    ['Snapshots', flagAt(settings, 'Snapshots') ? 'true' : ''],
    ['Size', show(formatBytes, 'Size')],
    ['Standbys', show(String, 'Standbys')],
    ['Interval', show(formatDuration, 'Interval')],
    ['Max loss', show(formatDuration, 'MaxLoss')],
    ['Keep old', show(formatDuration, 'KeepOld')],
    [
      'Backup',
      [
        ['To', textAt(backup, 'Destination', 'Repository')],
        ['Password secret', textAt(backup, 'Destination', 'PasswordSecret')],
        ['Credentials secret', textAt(backup, 'Destination', 'CredentialsSecret')],
        ['Every', show(formatDuration, 'Backup', 'Every')],
        ['At', show(formatTimeOfDay, 'Backup', 'At')],
        ['Keep', keep.map(([rule, count]) => `${rule.toLowerCase()} ${count}`).join(', ')],
        ['Command', textsAt(backup, 'Command').join(' ')],
        ['Service', textAt(backup, 'Service')],
        ['Stop', flagAt(backup, 'Stop') ? 'true' : ''],
      ],
    ],
  ]
}

function formatTimeOfDay(nanoseconds: number): string {
  return `${new Date(nanoseconds / MILLISECOND_NS).toISOString().slice(11, 16)} UTC`
}
