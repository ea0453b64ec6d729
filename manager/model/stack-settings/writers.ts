/**
 * Tells who has written each stored variable of a stack, and its stored Compose file.
 * `requests/stack-settings/authors.ts` checks deployments with their rights.
 */

import type { Stack } from '../../../proto/gen/objects.ts'
import type {
  EnvRevision,
  EnvWriter,
  EnvWriters,
  StoredVariable,
} from '../../../proto/gen/stack-settings.ts'
import { DEFAULT_ENV_FILE } from '../../../rules/stack/stored-env.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { ADMIN, getCaller, NOBODY } from '../access/access.ts'

export type Writer = Omit<EnvWriter, 'positions' | 'removed'>
/** The writers by the key of a variable, also of a removed one. An administrator's has none. */
export type Writers = ReadonlyMap<string, readonly Writer[]>

/** Stands for the removed variables of a writer that are not stored by their keys. */
export const OTHER_KEYS = '…'
const REMOVED_MAX = 20
const ADMINISTRATOR: Writer = { tokenId: '', narrowedTo: '', name: '' }

/** Returns the name under which messages show a variable. It is unique in a revision. */
export function keyOf({ file, name }: Pick<StoredVariable, 'file' | 'name'>): string {
  return file === DEFAULT_ENV_FILE ? name : `${file}:${name}`
}

export function fileOf(key: string): string {
  return key.includes(':') ? key.slice(0, key.lastIndexOf(':')) : DEFAULT_ENV_FILE
}

export function toValues(variables: readonly StoredVariable[]): ReadonlyMap<string, string> {
  return new Map(variables.map((each) => [keyOf(each), each.value]))
}

/** Returns the sender of a request. All administrators count as the same writer. */
export function getSender(view: View, { identity = ADMIN, wallMs }: HandlerContext): Writer {
  const { isAdmin, tokenId, narrowedTo, name } = getCaller(view, identity, wallMs)
  return isAdmin ? ADMINISTRATOR : { tokenId, narrowedTo, name }
}

/** Returns a list with this writer, or an empty one for an administrator. */
export function listLimited(writer: Writer): readonly Writer[] {
  return writer.tokenId === '' && writer.narrowedTo === '' ? [] : [writer]
}

export function readFilesAuthor(view: View, { filesAuthor, history }: Stack): Writer {
  return filesAuthor ?? inferWriter(view, history[0]?.author ?? ADMIN.name)
}

/** Some revisions record only an author's name. The token that has this name now counts. */
export function inferWriter(view: View, name: string): Writer {
  const token = [...view.tokens.list()].find((each) => each.name === name)
  const isAdmin = token === undefined ? name === ADMIN.name : token.role === 'admin'
  return isAdmin ? ADMINISTRATOR : { tokenId: token?.id ?? NOBODY.tokenId, narrowedTo: '', name }
}

/** Returns the writers of the first of these revisions. The others are those before it. */
export function readWriters(view: View, revisions: readonly EnvRevision[]): Writers {
  if (revisions[0]?.writers !== undefined)
    return decodeWriters(revisions[0].variables, revisions[0].writers)
  const known: Known[] = []
  for (const { author, variables, writers } of revisions.toReversed()) {
    const values = toValues(variables)
    known.unshift({
      values,
      writers: writers
        ? decodeWriters(variables, writers)
        : inferWriters(view, author, values, known),
    })
  }
  return known[0]?.writers ?? new Map()
}

type Known = { readonly values: ReadonlyMap<string, string>; readonly writers: Writers }

function decodeWriters(variables: readonly StoredVariable[], { limited }: EnvWriters): Writers {
  const keys = variables.map(keyOf)
  const writers = new Map<string, readonly Writer[]>()
  for (const { tokenId, narrowedTo, name, positions, removed } of limited)
    for (const key of [...positions.flatMap((at) => keys[at] ?? []), ...removed])
      writers.set(key, [...(writers.get(key) ?? []), { tokenId, narrowedTo, name }])
  return writers
}

/** Returns the stored form, which names each writer once. */
export function toEnvWriters(variables: readonly StoredVariable[], writers: Writers): EnvWriters {
  const places = new Map(variables.map((variable, at) => [keyOf(variable), at]))
  const pairs = [...writers].flatMap(([key, own]) => own.map((writer) => ({ writer, key })))
  const groups = Map.groupBy(
    pairs,
    ({ writer }) => `${writer.tokenId} ${writer.narrowedTo} ${writer.name}`,
  )
  const limited = [...groups.values()].flatMap((group) => {
    const keys = [...new Set(group.map(({ key }) => key))]
    const positions = keys.flatMap((key) => places.get(key) ?? []).sort((a, b) => a - b)
    const gone = keys.filter((key) => !places.has(key) && key !== OTHER_KEYS).sort()
    const hasOthers = gone.length > REMOVED_MAX || keys.includes(OTHER_KEYS)
    const removed = [...gone.slice(0, REMOVED_MAX), ...(hasOthers ? [OTHER_KEYS] : [])]
    return group.slice(0, 1).map(({ writer }) => ({ ...writer, positions, removed }))
  })
  return { limited }
}

/** In a revision without writers, a value belongs to whoever brought it in, also before a rollback. */
function inferWriters(
  view: View,
  author: string,
  values: Known['values'],
  older: readonly Known[],
): Writers {
  const own = listLimited(inferWriter(view, author))
  const listWriters = (key: string, value: string): readonly Writer[] => {
    const same = older.find((each) => each.values.get(key) === value)
    const isKept = same !== undefined && same === older[0]
    return [...(same?.writers.get(key) ?? []), ...(isKept ? [] : own)]
  }
  return new Map([...values].map(([key, value]) => [key, listWriters(key, value)]))
}
