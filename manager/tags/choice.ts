/** Chooses the image that a followed service should run, from the answers of its registry. */
import { type CodedNote, newNote } from '../../rules/reasons/codes.ts'
import { findFailure, formatImage } from '../model/following/tag-failures.ts'
import { formatSource, type TagSettings } from '../model/following/tag-settings.ts'
import { type Followed, isBusy } from '../model/following/tag-status.ts'
import { listSuccessors, type VersionRange } from '../model/following/tag-versions.ts'
import { findPastRun } from '../model/history/past-run.ts'
import type { View } from '../store/view.ts'
import type { Answers, Reading } from './lookups.ts'

export type Read = <K extends keyof Answers>(kind: K, image: string) => Reading<Answers[K]>

export type Choice =
  | Exclude<Reading<never>, { readonly kind: 'known' }>
  | { readonly kind: 'stay'; readonly note: CodedNote }
  | { readonly kind: 'deploy'; readonly image: string }

/** If the highest tags of a range have failed, a check goes down through at most this many. */
const CANDIDATES_MAX = 5

/** A list can have thousands of tags, and is read every second. */
const successors = new WeakMap<readonly string[], WeakMap<TagSettings, readonly string[]>>()

export function chooseImage(
  view: View,
  { service, settings, following }: Followed,
  read: Read,
): Choice {
  if (findPastRun(view, service) !== undefined)
    return {
      kind: 'stay',
      note: newNote(
        'the service has ended, and a new image would run it again: deploy it yourself',
      ),
    }
  const { name, repository, range } = settings
  const listed = range && read('tags', repository)
  if (listed !== undefined && listed.kind !== 'known') return listed
  const tags = range && listed ? listCandidates(listed.value, range, settings) : [settings.tag]
  if (tags.length === 0)
    return {
      kind: 'stay',
      note: newNote(`no tag of ${formatSource(settings)} can replace ${settings.tag}`),
    }
  let note: CodedNote | undefined
  for (const tag of tags) {
    const digest = read('digest', `${repository}:${tag}`)
    if (digest.kind !== 'known') return digest
    if (digest.value === settings.digest) break
    const image = `${name}:${tag}@${digest.value}`
    const failure = findFailure(following, digest.value)
    if (failure === undefined)
      return isBusy(view, service)
        ? {
            kind: 'stay',
            note: newNote(`${formatImage(image)} waits for the end of the present update`, [
              'held-by-update',
            ]),
          }
        : { kind: 'deploy', image }
    note ??= newNote(`${formatImage(image)} is not tried again: ${failure.reason}`, [
      'held-by-failure',
    ])
  }
  return { kind: 'stay', note: note ?? newNote('') }
}

function listCandidates(
  tags: readonly string[],
  range: VersionRange,
  settings: TagSettings,
): readonly string[] {
  const known = successors.get(tags) ?? new WeakMap<TagSettings, readonly string[]>()
  const found =
    known.get(settings) ?? listSuccessors(tags, range, settings.tag).slice(0, CANDIDATES_MAX)
  successors.set(tags, known.set(settings, found))
  return found
}
