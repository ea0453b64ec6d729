/** Formats the output of `volume inspect --pretty`. */
import { type Json, labelsAt, textAt } from '../../lib/json/json.ts'
import { formatLines, labelLines } from './lines.ts'

export function formatVolume(volume: Json): string {
  return formatLines([
    ['Name', textAt(volume, 'Name')],
    ['Driver', textAt(volume, 'Driver')],
    ['Mountpoint', textAt(volume, 'Mountpoint')],
    ['Labels', labelLines(labelsAt(volume, 'Labels'))],
    ['Options', labelLines(labelsAt(volume, 'Options'))],
    ['Created at', textAt(volume, 'CreatedAt')],
  ])
}
