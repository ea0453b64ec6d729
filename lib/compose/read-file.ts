/**
 * Reads a Compose project's files through a caller-provided function. Each file is parsed only
 * once.
 */

import { SwarmError } from '../errors.ts'
import { decodeText } from '../text-file.ts'
import { type Budget, FILE_BYTES_MAX } from './budget.ts'
import { withoutKey } from './faults/all-faults.ts'
import type { ForeignVariables } from './faults/foreign-variables.ts'
import { showPath } from './host-path.ts'
import type { Interpolation } from './interpolate.ts'
import type { Node, Path } from './node.ts'
import { parseYaml } from './parse-yaml.ts'
import type { Environment } from './resolve-environment.ts'
import { listRewritten } from './scalar.ts'

/** Returns the content of a file, or undefined if the file does not exist. */
export type FileReader = (path: string) => Uint8Array | undefined

/** The variables that a stack stores, by the path of their env file (docs/stack-settings.md). */
export type StoredEnv = ReadonlyMap<string, Environment>

/** The state shared across all files while a project is loading. */
export type LoadContext = {
  readonly read: FileReader
  /** The paths are absolute. Each file's stored variables override its own, and it may be missing. */
  readonly stored: StoredEnv
  /** For the stored variables that another token has written, its name in place of the value. */
  readonly authors: StoredEnv
  readonly foreign: ForeignVariables
  readonly budget: Budget
  /** Warnings about values that the user probably forgot to provide, such as unset variables. */
  readonly notices: Set<string>
  /** The variables that are used without a value or a default. */
  readonly unset: Set<string>
  /** In messages, paths are shown relative to this folder. */
  readonly shownFrom: string
  readonly home: string | undefined
  /**
   * Whether the whole project was passed as one string, for example by a browser. Such a project
   * must not refer to other files or to relative paths.
   */
  readonly isSelfContained: boolean
  readonly parsed: Map<string, readonly Node[]>
  /** The keys that are left out of all files, because they were refused (`all-faults.ts`). */
  readonly skipped: readonly Path[]
}

/**
 * Each time a file is read, this many extra characters count toward the Compose project's size
 * limit. Otherwise, tiny files could include each other a huge number of times.
 */
const LOAD_COST = 5000

/** Returns the contents of a file. Throws if it does not exist, is too large or is not text. */
export function readText(path: string, loading: LoadContext): string {
  const name = showPath(path, loading.shownFrom)
  const bytes = loading.read(path)
  if (bytes === undefined) throw new SwarmError('not-found', `${name}: there is no such file`)
  if (bytes.length > FILE_BYTES_MAX) {
    const limit = FILE_BYTES_MAX / 1024 / 1024
    throw new SwarmError('invalid-argument', `${name} is too large: the limit is ${limit} MiB`)
  }
  loading.budget.spendText(bytes.length)
  return decodeText(bytes, name)
}

/** Returns the YAML documents in a file. Empty documents are left out. */
export function readDocuments(path: string, loading: LoadContext): readonly Node[] {
  loading.budget.spendText(LOAD_COST)
  const known = loading.parsed.get(path)
  for (const document of known ?? []) loading.budget.spendTree(document)
  if (known !== undefined) return known
  const name = showPath(path, loading.shownFrom)
  const documents = parseYaml(readText(path, loading), name, loading.budget).map((document) =>
    loading.skipped.reduce(withoutKey, document),
  )
  for (const document of documents)
    for (const notice of listRewritten(document)) {
      loading.budget.spendText(notice.length)
      loading.notices.add(notice)
    }
  loading.parsed.set(path, documents)
  return documents
}

/** Returns an env file's variables with the stored ones in their place, and notes what that changes. */
export function withStored(
  own: Environment,
  stored: Environment | undefined,
  loading: LoadContext,
): Environment {
  const names = listOverridden(own, stored ?? new Map())
  if (names !== '') loading.notices.add(`stored variables override those of an env file: ${names}`)
  return new Map([...own, ...(stored ?? [])])
}

/** Returns the names to which `strong` gives other values, as a text. */
export function listOverridden(weak: Environment, strong: Environment): string {
  const names = [...weak].filter(([name, value]) => (strong.get(name) ?? value) !== value)
  return names.map(([name]) => name).join(', ')
}

export function newSubstitution(environment: Environment, loading: LoadContext): Interpolation {
  return {
    foreign: loading.foreign,
    lookup: (name) => environment.get(name),
    budget: loading.budget,
    onMissing: (name) => {
      loading.unset.add(name)
      loading.notices.add(`the variable ${name} is not set: using an empty string`)
    },
  }
}
