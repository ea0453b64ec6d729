/**
 * Reads the two lists of a merge: the client's offer, and the sums in the volume. Both come from
 * users, so they are read line by line, and the daemon's other work goes on in between.
 */
import { setImmediate } from 'node:timers/promises'
import { MIB } from '../../lib/amount.ts'
import { isCode, refusal } from '../../lib/errors.ts'
import type { Pieces } from '../../lib/io/content-sum.ts'
import type { TarPart } from '../../lib/io/tar.ts'
import { parseJsonObject } from '../../lib/json/json.ts'
import { parse } from '../../rules/api/schema.ts'
import { MergeEntry, type MergeOffer, MergeOptions } from '../../rules/api/volume-merges.ts'
import { MERGE_ENTRIES_MAX, parseSum, type Sent, SUMS_FILE } from '../../rules/data/folder-merge.ts'

export const ENTRIES_PER_TURN = 500
const LIST_BYTES_MAX = 64 * MIB
const LINE_BYTES_MAX = 32_768

/** Reads the list at the start of an archive. */
export async function readOffer(parts: AsyncIterator<TarPart>): Promise<MergeOffer> {
  const { done, value } = await parts.next()
  if (done || value.entry.name !== SUMS_FILE)
    throw refusal(`the archive must begin with ${SUMS_FILE}`)
  let options: MergeOptions | undefined
  const Entries: MergeEntry[] = []
  for await (const line of readLines(value.data)) {
    const json = parseJsonObject(line, `a line of ${SUMS_FILE}`)
    if (options === undefined) options = parse(MergeOptions, json)
    else Entries.push(parse(MergeEntry, json))
  }
  return { ...options, Entries }
}

/** A service can change the file, so a damaged one counts as missing. */
export async function readSums(pieces: Pieces): Promise<Map<string, Sent> | undefined> {
  const sums = new Map<string, Sent>()
  try {
    for await (const line of readLines(pieces)) {
      const found = parseSum(line)
      if (found === undefined) return undefined
      sums.set(...found)
    }
  } catch (error) {
    if (isCode(error, 'invalid-argument')) return undefined
    throw error
  }
  return sums.size > 0 ? sums : undefined
}

async function* readLines(pieces: Pieces): AsyncGenerator<string> {
  const tooLarge = refusal(
    `a merge has at most ${MERGE_ENTRIES_MAX} files, in a list of ${LIST_BYTES_MAX} bytes with one in each line`,
  )
  let [rest, bytes, count] = [Buffer.alloc(0), 0, 0]
  for await (const piece of pieces) {
    bytes += piece.length
    rest = Buffer.concat([rest, piece])
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      if (end > LINE_BYTES_MAX || count++ > MERGE_ENTRIES_MAX) throw tooLarge
      yield rest.toString('utf8', 0, end)
      rest = rest.subarray(end + 1)
      if (count % ENTRIES_PER_TURN === 0) await setImmediate()
    }
    if (rest.length > LINE_BYTES_MAX || bytes > LIST_BYTES_MAX) throw tooLarge
  }
  if (rest.length > 0) throw refusal(`the last line of ${SUMS_FILE} has no end`)
}
