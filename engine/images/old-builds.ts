/**
 * Selects the tags of builds that newer versions have superseded (docs/images.md). `pruner.ts`
 * treats these like pulled images, and spares all other built and loaded tags.
 */
import type { Image } from '../../proto/gen/containerd/images.ts'
import { AIRGAP_LABEL, BUILT_LABEL, STEP_LABEL } from '../containerd/labels.ts'

/** A word of a tag that is a number or the id of a commit. `git describe` puts a `g` before that. */
const VERSION_WORD = /^(?:v?\d+|g?[\da-f]{7,})$/

/** Returns the names of the superseded tags. `records` are all of containerd's image records. */
export function listOldBuilds(records: readonly Image[]): ReadonlySet<string> {
  // The result of `commit` or `import` has no step of a build, and cannot be made again.
  const built = new Map(records.filter(isStep).map((step) => [digestOf(step), step.createdAt]))
  const builtMs = (tag: Image): number => toMs(built.get(digestOf(tag)))
  const tags = records.filter(
    (each) => isOwnTag(each) && each.labels.has(BUILT_LABEL) && built.has(digestOf(each)),
  )
  const series = Map.groupBy(tags, ({ name }) => seriesOf(name))
  return new Set(
    [...series.values()].flatMap((versions) => {
      const newest = versions.reduce((a, b) => (toMs(b.createdAt) > toMs(a.createdAt) ? b : a))
      // The newest tag may be a second name of an older build.
      const last = versions.reduce((a, b) => (builtMs(b) > builtMs(a) ? b : a), newest)
      const kept = [newest, last].map(digestOf)
      const isOld = (each: Image): boolean =>
        toMs(each.updatedAt) < toMs(newest.createdAt) && !kept.includes(digestOf(each))
      return versions.filter(isOld).map(({ name }) => name)
    }),
  )
}

/**
 * Returns whether a record must stay because of the other records of the same image. `due` has the
 * names that are ready for removal.
 */
export function isHeldBy(
  record: Image,
  others: readonly Image[],
  due: Pick<ReadonlySet<string>, 'has'>,
): boolean {
  // The last step takes no space beside a tag, and it is the proof that the tag is a build.
  if (isStep(record)) return others.some(isOwnTag)
  // A task uses an image by its digest, which does not count as a use of the tag.
  const isInUse = (each: Image): boolean => !isOwnTag(each) && !isStep(each) && !due.has(each.name)
  return isOwnTag(record) && others.some(isInUse)
}

export function digestOf({ target }: Image): string {
  return target?.digest ?? ''
}

/** `shop:1.2-alpine` and `shop:2-alpine` are versions of each other, but `shop:2-debian` is not. */
function seriesOf(name: string): string {
  const start = name.lastIndexOf(':') + 1
  const words = name
    .slice(start)
    .replace(/[^._-]+/g, (word) => (VERSION_WORD.test(word) ? '#' : word))
  return name.slice(0, start) + words.replace(/#(?:[._-]#)+/g, '#')
}

function isStep({ labels }: Image): boolean {
  return labels.has(STEP_LABEL)
}

function isOwnTag({ labels }: Image): boolean {
  return labels.has(AIRGAP_LABEL)
}

function toMs(time: Image['createdAt']): number {
  return (time?.seconds ?? 0) * 1_000 + (time?.nanos ?? 0) / 1e6
}
