/**
 * Formats what each volume would lose if its home died now, and how far back its backups go. The
 * daemon writes the sentences. `doctor` and `volume status` print them.
 */
import type { ServiceProtectionJson } from '../../rules/api/protection.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Paint } from '../text/colour.ts'
import { wrap } from '../text/wrap.ts'

export type JudgedVolume = Pick<VolumeStatus, 'Name' | 'Home' | 'Outlook' | 'Users'>

const SHOWN_MAX = 20
/** The kinds of protection, the worst first. */
const ORDER: readonly string[] = ['partial', 'none', 'unknown', 'standby', 'backup', 'both']
const GAPS: ReadonlyMap<string, string> = new Map([
  ['partial', 'a mount that misses data'],
  ['none', 'no second copy or safe backup'],
  ['unknown', 'unknown protection'],
  ['standby', 'no safe backup'],
])

export function listOutlookLines(volume: JudgedVolume): readonly (readonly [string, string])[] {
  return [
    ['If the home dies now', volume.Outlook?.IfHomeDies ?? ''],
    ['Going back', volume.Outlook?.GoingBack ?? ''],
  ]
}

/** Returns whether the volume has a home or a service. Other volumes belong to their nodes. */
export function isOfSwarm(volume: VolumeStatus): boolean {
  return volume.Home !== undefined || volume.Users.length > 0
}

/** Returns the volumes about which these rows of the table of services leave something to say. */
export function listUntold(
  volumes: readonly JudgedVolume[],
  rows: readonly ServiceProtectionJson[],
): readonly JudgedVolume[] {
  return volumes.filter((volume) => {
    const own = rows.filter(({ ID }) => volume.Users.some(({ ServiceID }) => ServiceID === ID))
    const protection = protectionOf(volume)
    // Only this section says how the data of a service that does not survive comes back.
    const isPlain = ['none', 'exempt'].includes(protection)
    return protection === 'partial' || !own.some(({ Survives }) => isPlain || Survives === 'yes')
  })
}

/** Returns the section of `doctor`, with the volumes that have the most to lose. */
export function formatOutlooks(
  volumes: readonly JudgedVolume[],
  paint: Paint,
  columns: number,
): string {
  const lossOf = (volume: JudgedVolume): number => volume.Outlook?.Loss ?? 0
  const sorted = volumes.toSorted((a, b) => rankOf(a) - rankOf(b) || lossOf(b) - lossOf(a))
  const indent = (text: string, by: string): readonly string[] =>
    wrap(text, columns - by.length).map((line) => by + paint(line))
  const more = `and ${volumes.length - SHOWN_MAX} more: see 'tsswarm volume status' or 'tsswarm doctor --json'`
  return [
    'volumes',
    ...sorted.slice(0, SHOWN_MAX).flatMap((volume) => {
      const home = volume.Home?.Node ?? ''
      const colour = GAPS.has(protectionOf(volume)) ? 'yellow' : undefined
      return [
        `  ${paint(`${volume.Name}${home && ` on ${home}`}`, colour)}`,
        ...listOutlookLines(volume).flatMap(([question, answer]) =>
          indent(`${question}: ${answer}`, '    '),
        ),
      ]
    }),
    ...(volumes.length > SHOWN_MAX ? indent(more, '  ') : []),
  ].join('\n')
}

/** Returns texts such as `2 volumes have no safe backup`. A backup on the volume's own disk is not safe. */
export function listGaps(volumes: readonly JudgedVolume[]): readonly string[] {
  return [...GAPS].flatMap(([protection, gap]) => {
    const count = volumes.filter((volume) => protectionOf(volume) === protection).length
    return count === 0 ? [] : `${count} ${count === 1 ? 'volume has' : 'volumes have'} ${gap}`
  })
}

function protectionOf(volume: JudgedVolume): string {
  return volume.Outlook?.Protection || 'unknown'
}

function rankOf(volume: JudgedVolume): number {
  const rank = ORDER.indexOf(protectionOf(volume))
  return rank < 0 ? ORDER.length : rank
}
