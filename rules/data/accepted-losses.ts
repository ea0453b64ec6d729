/**
 * Defines how a user accepts a loss of data: the header that names the volumes, and the one wording
 * of a refusal that asks for it.
 */
import { refusal } from '../../lib/errors.ts'

export const LOSS_HEADER = 'Tsswarm-Accept-Loss'
const TEXTS_MAX = 20

/** `text` says what a step would do, such as "web would start without the data in volume v". */
export type Loss = {
  readonly volume: string
  readonly text: string
  /** Whether services only stop using the volume, which keeps its data. */
  readonly isKept?: boolean
}

export function toLossHeaders(volumes: readonly string[]): Readonly<Record<string, string>> {
  return volumes.length === 0 ? {} : { [LOSS_HEADER]: volumes.map(encodeURIComponent).join(',') }
}

/** Returns the names in the value of the header. */
export function parseLossHeader(value: string): readonly string[] {
  const names = value.split(',').map((name) => name.trim())
  try {
    return [...new Set(names.filter(Boolean).map(decodeURIComponent))]
  } catch {
    throw refusal(`the header ${LOSS_HEADER} is malformed: separate the volumes with commas`)
  }
}

/** Docker's clients show this text too, so it says that the flag belongs to `tsswarm`. */
export function formatLosses(losses: readonly Loss[]): string {
  const texts = new Set(losses.map(({ text }) => text))
  const flags = new Set(losses.map(({ volume }) => `--accept-loss ${quote(volume)}`))
  const shown = [...texts].slice(0, TEXTS_MAX)
  if (texts.size > TEXTS_MAX) shown.push(`${texts.size - TEXTS_MAX} more losses would follow`)
  const comfort = losses.every(({ isKept }) => isKept) ? ', which deletes no volume' : ''
  return `${shown.join('; ')}. To go on anyway, run the tsswarm command with ${[...flags].join(' ')}${comfort}`
}

/** The name of a host's folder can have any character. */
function quote(name: string): string {
  return /^[\w./-]+$/.test(name) ? name : `'${name}'`
}

/** A node decides by itself whether it leaves, so that step cannot pass the managers' gate. */
export function listLeavingLosses(volumes: readonly string[]): readonly Loss[] {
  return volumes.map((volume) => ({
    volume,
    text: `only this node has the newest data of volume ${volume} (first run 'tsswarm volume move ${volume} NODE' on a manager)`,
  }))
}

/** Throws unless the user has accepted each loss. */
export function checkLosses(losses: readonly Loss[], accepted: readonly string[] = []): void {
  const open = losses.filter(({ volume }) => !accepted.includes(volume))
  if (open.length > 0) throw refusal(formatLosses(open), 'failed-precondition')
}
