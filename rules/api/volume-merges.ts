/** Declares how a deployment brings changed files into the volume of a folder (docs/folders.md). */

import { INNER_PATH } from '../../lib/linux-paths.ts'
import type { Operations } from './operation.ts'
import { about, choice, count, flag, type Infer, matching, object, some, texts } from './schema.ts'

const word = matching(/^[\w.:-]{1,80}$/, 'must be one short word')

export type MergeEntry = Infer<typeof MergeEntry>
export const MergeEntry = object(
  {
    Path: matching(INNER_PATH, 'must be a path in the volume'),
    Stamp: about(word, 'changes whenever the file may have changed'),
  },
  {
    Sum: word,
    Replaces: about(word, 'the sum that counts as sent, whatever the volume has stored'),
    IsHeld: about(flag, 'the file is compared with the one that was sent, but never written'),
    IsInPlace: about(flag, 'a container mounts the file itself, and would not see a new one'),
  },
)

export type MergeOptions = Infer<typeof MergeOptions>
export const MergeOptions = some({
  Upload: about(choice('same', 'other'), "whether these are the files of the volume's upload"),
  AreSettings: about(flag, 'delete these files when a later list lacks them'),
  Overwrites: about(flag, 'replace the files that have changed on both sides'),
})

/** An offer travels as lines of JSON: first its options, and then each entry. */
export type MergeOffer = MergeOptions & { readonly Entries: readonly MergeEntry[] }

export type MergeReply = Infer<typeof MergeReply>
export const MergeReply = object({
  Unsummed: about(texts, 'the paths that need a Sum'),
  Changed: about(texts, 'the paths that only the folder has changed'),
  Conflicts: about(texts, 'the paths that both sides have changed'),
  Held: about(texts, 'the held paths that have changed'),
  Missing: about(count, 'the sent files that the folder has lost since the last merge'),
  IsCurrent: about(flag, 'whether a merge would store nothing'),
})

export const VOLUME_MERGES = {
  'POST /volumes/:name/merge': {
    id: 'mergeIntoVolume',
    permission: 'data:update',
    summary:
      'Compares a folder with its volume, or writes the changed files. The body is a tar archive: a list of the files in lines of JSON, and then the changed ones. An undo needs no body.',
    query: object({
      step: choice('compare', 'write', 'undo'),
      id: about(matching(/^[0-9a-f]{1,64}$/, 'must be hexadecimal'), 'names the write to undo'),
    }),
    reply: MergeReply,
    refusals: {
      400: 'the archive is invalid',
      404: 'there is no such volume, or nothing to undo',
      409: 'a file has changed since the comparison',
    },
    refusesUnknownParameters: true,
    isPatient: true,
    isStreamed: true,
  },
} as const satisfies Operations
