/**
 * Chooses which counters of one HAProxy worker to read. A row for each task of each route is too much
 * for every reading. So it reads the frontends first, the backends only if those have changed, and the
 * servers only of the backends that have changed. `usage.ts` turns the rows into counts.
 *
 * A response can begin without a change in its frontend or backend. A row that stands still is
 * therefore followed up all the same, after pauses that double.
 */
import { BACKEND, type Counters, findCounters, type Rows } from './usage.ts'

const [FRONTENDS, BACKENDS, BACKENDS_AND_SERVERS] = [1, 2, 6]
/** Each request changes one of these columns when it begins, and when it ends. */
const WATCHED = /^(?:scur|stot|req_tot|hrsp_\w+)$/
/** A command for a single backend costs about as much as the rows of this many more. */
const COMMAND_COST = 4

/** Holds a row's last text. The numbers say in which reading it changed, and in which it is due. */
type Mark = { readonly text: string; readonly changedAt: number; readonly dueAt: number }
type Row = {
  readonly name: string
  readonly text: string
  readonly isOpen: boolean
  readonly isUsed: boolean
}

/** Yields commands, and takes their answers. It returns undefined if the worker has not answered. */
export type Reading = Generator<string, Counters | undefined, string>

export class StatReader {
  #count = 0
  #frontends: Mark | undefined
  readonly #backends = new Map<string, Mark>()
  /** The first reading in which a backend with open requests is due. */
  #dueAt = Infinity;

  /** Returns the counters of the backends that may have changed since the last complete reading. */
  *read(): Reading {
    const at = ++this.#count
    const frontends = findRows(yield formatCommand('-1', FRONTENDS))
    if (frontends === undefined) return undefined
    const text = frontends.map((row) => row.text).join()
    const mark = findNextMark(this.#frontends, { text, isOpen: true }, at)
    if (mark === undefined && at < this.#dueAt) return new Map()
    const backends = findRows(yield formatCommand('-1', BACKENDS))
    if (backends === undefined) return undefined
    // Only the backends of routes have `_` in their names.
    const routed = backends.filter(({ name }) => name.includes('_'))
    const due = routed.flatMap((row) => {
      const next = row.isUsed ? findNextMark(this.#backends.get(row.name), row, at) : undefined
      return next === undefined ? [] : [[row.name, next] as const]
    })
    const names = due.length * COMMAND_COST > routed.length ? ['-1'] : due.map(([name]) => name)
    const counters: [string, Rows][] = []
    for (const name of names) {
      const found = findCounters(yield formatCommand(name, BACKENDS_AND_SERVERS))
      if (found === undefined) return undefined
      counters.push(...found)
    }
    const read = new Map(counters)
    // An answer that was cut off lacks the backend's row, which comes last.
    if (!due.every(([name]) => read.get(name)?.has(BACKEND))) return undefined
    this.#frontends = mark ?? this.#frontends
    for (const [name, next] of due) this.#backends.set(name, next)
    this.#dueAt = Math.min(...[...this.#backends.values()].map(({ dueAt }) => dueAt))
    return read
  }
}

function formatCommand(proxy: string, type: number): string {
  return `show stat ${proxy} ${type} -1`
}

/** Returns undefined unless the row must be followed up in the reading `at`. */
function findNextMark(
  last: Mark | undefined,
  { text, isOpen }: Pick<Row, 'text' | 'isOpen'>,
  at: number,
): Mark | undefined {
  const isSame = last?.text === text
  if (isSame && at < last.dueAt) return undefined
  const changedAt = isSame ? last.changedAt : at
  return { text, changedAt, dueAt: isOpen ? at + Math.max(1, at - changedAt) : Infinity }
}

/** Returns undefined if the worker has not answered. A row that was cut off looks changed. */
function findRows(answer: string): readonly Row[] | undefined {
  if (!answer.startsWith('# pxname')) return undefined
  const [head = '', ...lines] = answer.trimEnd().split('\n')
  const columns = head.split(',')
  const watched = columns.flatMap((name, at) => (WATCHED.test(name) ? at : []))
  const [open, total] = [columns.indexOf('scur'), columns.indexOf('stot')]
  const length = Math.max(0, ...watched) + 1
  return lines.map((line) => {
    const fields = line.split(',', length)
    const text = watched.map((at) => fields[at]).join()
    return {
      name: fields[0] ?? '',
      text,
      isOpen: fields[open] !== '0',
      isUsed: Number(fields[total]) > 0,
    }
  })
}
