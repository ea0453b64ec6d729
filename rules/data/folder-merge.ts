/**
 * Decides which files of a project's folder go into its volume (docs/folders.md). It is a three-way
 * merge of the user's file, the volume's file, and the sum of the file that was sent last. Those sums
 * are in the volume, so they stay with its data through moves, failovers and restores.
 */

import { sha256 } from '../../lib/crypto.ts'
import { MERGE_LABEL } from '../../lib/docker/labels.ts'
import { parseJson, textsAt } from '../../lib/json/json.ts'
import { INNER_PATH } from '../../lib/linux-paths.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import type { MergeOffer } from '../api/volume-merges.ts'

export const SUMS_FILE = '.tsswarm-upload'
export const MERGE_ENTRIES_MAX = 200_000
/** This is the sum of a path that does not exist. */
export const ABSENT = '-'
export const FOLDER = 'folder'
/** This is the stamp of a sent file that the folder no longer has. */
export const GONE = 'gone'

export type Sent = {
  readonly sum: string
  readonly stamp: string
  /** Only a file of settings has this. It is deleted when the folder no longer has it. */
  readonly path?: string | undefined
}

/** `record` means that both sides have the same contents already. */
export type Verdict = 'write' | 'record' | 'conflict'

/** A web server might serve the file of sums, so it names no file of data. */
export function keyOfPath(path: string): string {
  return sha256(new TextEncoder().encode(path)).subarray(0, 12).toHex()
}

export function formatSums(sums: ReadonlyMap<string, Sent>): string {
  const lines = Array.from(sums, ([key, { sum, stamp, path = '' }]) => [key, sum, stamp, path])
  return lines.map((line) => `${JSON.stringify(line)}\n`).join('')
}

/** Returns undefined if the line is damaged. */
export function parseSum(line: string): readonly [key: string, sent: Sent] | undefined {
  const [key, sum, stamp, path] = textsAt(parseJson(line))
  if (!key || !sum || !stamp || (path && !INNER_PATH.test(path))) return undefined
  return [key, { sum, stamp, path: path || undefined }]
}

export function formatOffer({ Entries, ...options }: MergeOffer): string {
  return [options, ...Entries].map((line) => `${JSON.stringify(line)}\n`).join('')
}

/** A file's sum ends with its permissions. A service may change those without changing the file. */
export function splitSum(sum: string): { readonly contents: string; readonly access: string } {
  const [contents = '', access = ''] = sum.split(':')
  return { contents, access }
}

/** Returns the sum of an offered file, or undefined if the client must compute it. */
export function findOfferedSum(
  { Sum, Stamp }: { readonly Sum?: string | undefined; readonly Stamp: string },
  sent?: Sent,
): string | undefined {
  return Sum ?? (Stamp === sent?.stamp ? sent.sum : undefined)
}

/**
 * Judges a file that differs from the one that was sent. `sent` is undefined if the volume got an
 * upload whose sums are unknown. Nobody can tell then which side has changed a file.
 */
export function judgeFile(
  sums: { readonly offered: string; readonly sent: string | undefined; readonly found: string },
  overwrites = false,
): Verdict {
  const [offered, found] = [splitSum(sums.offered).contents, splitSum(sums.found).contents]
  const isUntouched = sums.sent !== undefined && splitSum(sums.sent).contents === found
  // The service may have put files into the folder.
  if (found === FOLDER && offered !== FOLDER) return offered === ABSENT ? 'write' : 'conflict'
  if (isUntouched) return 'write'
  if (found === offered) return 'record'
  return overwrites ? 'write' : 'conflict'
}

/** Returns the names of the services that got merged files between two versions of a stack. */
export function listMerged(
  before: readonly ServiceSpec[],
  after: readonly ServiceSpec[],
): readonly string[] {
  const labelOf = (spec: ServiceSpec) => spec.task?.container?.labels.get(MERGE_LABEL)
  const former = new Map(before.map((spec) => [nameOfSpec(spec), labelOf(spec)]))
  return after
    .filter((spec) => labelOf(spec) !== undefined && labelOf(spec) !== former.get(nameOfSpec(spec)))
    .map(nameOfSpec)
}
