/**
 * Formats what each volume would lose if its home died now, and how far back its backups go. The
 * daemon writes the sentences. `doctor` and `volume status` print them.
 */
import { type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import type { Paint } from '../text/colour.ts'
import { wrap } from '../text/wrap.ts'

const SHOWN_MAX = 20
/** The kinds of protection, the worst first. */
const ORDER: readonly string[] = ['partial', 'none', 'unknown', 'standby', 'backup', 'both']
const GAPS: ReadonlyMap<string, string> = new Map([
  ['partial', 'a mount that misses data'],
  ['none', 'no standby or backup'],
  ['unknown', 'unknown protection'],
  ['standby', 'no backup'],
])

export function listOutlookLines(volume: Json): readonly (readonly [string, string])[] {
  return [
    ['If the home dies now', textAt(volume, 'Outlook', 'IfHomeDies')],
    ['Going back', textAt(volume, 'Outlook', 'GoingBack')],
  ]
}

/** Returns whether the volume has a home or a service. Other volumes belong to their nodes. */
export function isOfSwarm(volume: Json): boolean {
  return textAt(volume, 'Home', 'NodeID') !== '' || listAt(volume, 'Users').length > 0
}

/** Returns the section of `doctor`, with the volumes that have the most to lose. */
export function formatOutlooks(volumes: readonly Json[], paint: Paint, columns: number): string {
  const lossOf = (volume: Json): number => numberAt(volume, 'Outlook', 'Loss')
  const sorted = volumes.toSorted((a, b) => rankOf(a) - rankOf(b) || lossOf(b) - lossOf(a))
  const indent = (text: string, by: string): readonly string[] =>
    wrap(text, columns - by.length).map((line) => by + paint(line))
  const more = `and ${volumes.length - SHOWN_MAX} more: see 'tsswarm volume status' or 'tsswarm doctor --json'`
  return [
    'volumes',
    ...sorted.slice(0, SHOWN_MAX).flatMap((volume) => {
      const home = textAt(volume, 'Home', 'Node')
      const colour = GAPS.has(protectionOf(volume)) ? 'yellow' : undefined
      return [
        `  ${paint(`${textAt(volume, 'Name')}${home && ` on ${home}`}`, colour)}`,
        ...listOutlookLines(volume).flatMap(([question, answer]) =>
          indent(`${question}: ${answer || 'this manager is too old to say'}`, '    '),
        ),
      ]
    }),
    ...(volumes.length > SHOWN_MAX ? indent(more, '  ') : []),
  ].join('\n')
}

/** Returns texts such as `2 volumes have no backup`. */
export function listGaps(volumes: readonly Json[]): readonly string[] {
  return [...GAPS].flatMap(([protection, gap]) => {
    const count = volumes.filter((volume) => protectionOf(volume) === protection).length
    return count === 0 ? [] : `${count} ${count === 1 ? 'volume has' : 'volumes have'} ${gap}`
  })
}

function protectionOf(volume: Json): string {
  return textAt(volume, 'Outlook', 'Protection') || 'unknown'
}

function rankOf(volume: Json): number {
  const rank = ORDER.indexOf(protectionOf(volume))
  return rank < 0 ? ORDER.length : rank
}
