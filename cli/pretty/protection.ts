/** Formats the table with which `stack deploy` and `doctor` end (docs/protection.md). */
import type {
  ProtectionJson,
  ServiceProtectionJson,
  WeaknessJson,
} from '../../rules/api/protection.ts'
import { escapeLine } from '../text/control-characters.ts'
import { alignCells, ellipsis, widthOf } from '../text/table.ts'
import { wrap } from '../text/wrap.ts'

const COLUMNS_MAX = 100
const ROWS_MAX = 20
const LISTED_MAX = 10
const OPEN_MAX = 3
const PADDING = 2
const WIDTH_MIN = 10
const HEADER = ['SERVICE', 'SURVIVES A LOST HOST', 'WOULD LOSE', 'BACKUPS', 'OPEN']
const ORDER: readonly string[] = ['no', 'unknown', 'pending', 'yes', 'idle']

/** Returns the rows that the table has room for. If some are left out, the worst stay. */
export function listShownRows({ Services }: ProtectionJson): readonly ServiceProtectionJson[] {
  if (Services.length <= ROWS_MAX) return Services
  const rankOf = ({ Survives, Loses }: ServiceProtectionJson): number =>
    Loses === 'all' ? -1 : ORDER.indexOf(Survives)
  return Services.toSorted((a, b) => rankOf(a) - rankOf(b)).slice(0, ROWS_MAX)
}

/** Returns whether `doctor` must fail. */
export function hasSeriousWeakness(protection: ProtectionJson | undefined): boolean {
  return protection?.Weaknesses.some((each) => each.IsSerious) === true
}

/** Returns escaped lines. Only a command is longer than `columns`, so that it can be copied. */
export function formatProtection(protection: ProtectionJson, columns = COLUMNS_MAX): string[] {
  const { Services, Omitted, Weaknesses, Pending, Notes, API } = protection
  const width = Math.min(columns, COLUMNS_MAX)
  const rows = listShownRows(protection)
  const more = Services.length - rows.length
  const pending = Pending.length > 0 ? [`Being set up: ${formatSome(Pending, LISTED_MAX)}.`] : []
  const api =
    API === undefined ? [] : [[['(the API)'], ['-'], ['-'], ['-'], [URL.parse(API)?.host ?? API]]]
  const remarks = [
    ...(more > 0 ? [`${more} more services are in the output of --json.`] : []),
    ...(Omitted > 0 ? [`${Omitted} more services were not judged: the swarm is too large.`] : []),
    ...pending,
    ...Notes,
    ...(API === undefined
      ? []
      : [`The API is open to the internet at ${API}, for callers with a token.`]),
  ]
  return [
    ...formatTable([HEADER.map((title) => [title]), ...rows.map(toCells), ...api], width),
    ...(remarks.length > 0 ? ['', ...remarks.flatMap((text) => wrap(text, width))] : []),
    ...formatWeaknesses(Weaknesses, width),
  ].map(escapeLine)
}

export function formatSome(texts: readonly string[], max: number): string {
  const more = texts.length > max ? ` and ${texts.length - max} more` : ''
  return texts.slice(0, max).join(', ') + more
}

function toCells(row: ServiceProtectionJson): readonly (readonly string[])[] {
  const { Name, Survival, Loss, Backups, Open } = row
  const more = Open.length > OPEN_MAX ? [`and ${Open.length - OPEN_MAX} more`] : []
  const open = Open.length === 0 ? ['-'] : [...Open.slice(0, OPEN_MAX), ...more]
  return [[Name], [Survival], [Loss], [Backups || '-'], open]
}

/** The names of a stack's services differ at their ends. */
function cutStart(name: string, max: number): string {
  return name.length <= max ? name : `…${name.slice(1 - max)}`
}

/** Narrows the widest column until the table fits. A long cell goes on in the next line. */
function formatTable(rows: readonly (readonly (readonly string[])[])[], width: number): string[] {
  const widths = HEADER.map((_, at) =>
    Math.max(...rows.flatMap((row) => row[at] ?? []).map(widthOf)),
  )
  const room = Math.max(width - PADDING * (HEADER.length - 1), WIDTH_MIN * HEADER.length)
  while (widths.reduce((sum, each) => sum + each) > room) {
    const widest = Math.max(...widths)
    widths[widths.lastIndexOf(widest)] = widest - 1
  }
  const lines = rows.flatMap((row) => {
    const cells = widths.map((max, at) =>
      (row[at] ?? [])
        .flatMap((text) => wrap(text, max))
        .map((line) => (at === 0 ? cutStart : ellipsis)(line, max)),
    )
    const length = Math.max(...cells.map((cell) => cell.length))
    return Array.from({ length }, (_, line) => cells.map((cell) => cell[line] ?? ''))
  })
  return alignCells(lines, { padding: PADDING, widthMin: 0 })
    .split('\n')
    .map((line) => line.trimEnd())
}

/** Weaknesses that one command removes are printed together. */
function formatWeaknesses(weaknesses: readonly WeaknessJson[], width: number): string[] {
  const indent = (mark: string, text: string): readonly string[] =>
    wrap(text, width - mark.length).map((line, at) => (at ? ' '.repeat(mark.length) : mark) + line)
  const groups = [...Map.groupBy(weaknesses, (each) => each.Command || each.Message).values()]
  const shown = groups.slice(0, LISTED_MAX).map((group) => group.slice(0, OPEN_MAX))
  const more = weaknesses.length - shown.flat().length
  const lines = shown.flatMap((group) => [
    ...group.flatMap((each) => indent(each.IsSerious ? '  ! ' : '  - ', each.Message)),
    ...group
      .slice(0, 1)
      .flatMap(({ Command, Compose }) => [
        ...(Command === '' ? [] : [`      ${Command}`]),
        ...(Compose === undefined ? [] : indent('      ', `and in the Compose file, ${Compose}`)),
      ]),
  ])
  if (lines.length === 0) return []
  return ['', 'Risks:', ...lines, ...(more > 0 ? [`  and ${more} more: see --json`] : [])]
}
