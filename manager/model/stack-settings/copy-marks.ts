/**
 * Finds the copies of other stacks' data that a service reaches (docs/contributing/preview-data.md).
 * A copy's mark is stored on its volume, so it outlasts the preview. The mark says which grants the
 * copy needs, and which password visitors need. `requests/stack-settings/private-copies.ts` changes it.
 */
import { COPY_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../../../proto/gen/specs.ts'
import type { PreviewData } from '../../../proto/gen/stack-settings.ts'
import {
  emptyPreviewCopy,
  type PreviewCopy,
  type SwarmVolume,
  type VolumeRestore,
} from '../../../proto/gen/volumes.ts'
import { mayExpandTo } from '../../../rules/volume-mounts.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { findPatternStart, includesStack, listStacksOfName } from '../access/stack-patterns.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { findCurrentStatus } from '../update-status.ts'
import { findVolume } from '../volumes/homes.ts'
import { findPreview, listPrefixes, listPreviews } from './previews.ts'

export type Mark = Pick<PreviewCopy, 'source' | 'earlierSources' | 'passwordHash' | 'isPublic'>

const TABLES = ['stackSettings', 'volumes', 'nodes'] as const
const getMarks = newDerived(TABLES, readMarks)
/** Remembers the copies of each stack, because many services ask for them. */
const getKnownNames = newDerived(
  ['services', ...TABLES],
  () => new Map<string, readonly string[]>(),
)

/** No password has this hash. */
export const LOCKED: string = `$5$locked$${'.'.repeat(43)}`

/** A copy of the previous release has no hash, and stays open until a user gives it a password. */
export function isPrivate({ passwordHash, isPublic }: Mark): boolean {
  return !isPublic && passwordHash !== ''
}

export function listSources({ source, earlierSources }: Mark): readonly string[] {
  return [source, ...earlierSources]
}

export function listCopiedFrom(volume: SwarmVolume | undefined): readonly string[] {
  return volume?.previewCopy ? listSources(volume.previewCopy) : []
}

/** Returns the stacks whose copied data the volume may get from a backup. */
export function listAllowedSources(volume: SwarmVolume): readonly string[] {
  const stack = volume.labels.get(STACK_LABEL)
  return [...listCopiedFrom(volume), ...(stack === undefined ? [] : [stack])]
}

export function toGrants(marks: readonly Mark[]): readonly string[] {
  return marks.flatMap(listSources).map((source) => `data-from=${source}`)
}

/** Returns the data that the volume of this name is a copy of, or is about to become one. */
export function findDataOfName(view: View, name: string): PreviewData | undefined {
  return listPrefixes(name)
    .map((stack) => findPreview(view, stack)?.data)
    .find((data) => data?.copies.some((copy) => copy.name === name))
}

export function findMark(view: View, name: string): Mark | undefined {
  const volume = findVolume(view, name)
  return (
    volume?.previewCopy ??
    findDataOfName(view, name) ??
    (volume ? undefined : findNodeMark(view, name))
  )
}

/** A swarm that was restored from an older backup learns of a copy only from its node. */
export function findNodeMark(view: View, name: string): PreviewCopy | undefined {
  for (const { description } of view.nodes.list()) {
    const sources = description?.volumeSupport?.copySources.get(name)
    if (sources) return newLockedMark(sources.split(','))
  }
  return undefined
}

/** Nobody knows the password of a copy that the swarm has forgotten. */
function newLockedMark([source, ...earlierSources]: readonly string[]): PreviewCopy | undefined {
  if (source === undefined) return undefined
  return { ...emptyPreviewCopy, source, earlierSources, passwordHash: LOCKED, isReleased: true }
}

/**
 * Returns the volume with the mark of the one whose data it gets. Data that goes home needs none.
 * A stack's own data gets a mark if it arrives under a name that a preview has, or may get.
 */
export function withMarkOf(
  view: View,
  volume: SwarmVolume,
  { sourceName, dataFrom }: VolumeRestore,
): SwarmVolume {
  const source = findVolume(view, sourceName)
  const owner = source ? source.labels.get(STACK_LABEL) : listPrefixes(sourceName)[0]
  const inherited = findMark(view, sourceName)
  const mayLeak =
    owner !== undefined && !inherited && volume.name !== sourceName && !findPreview(view, owner)
  const preview = mayLeak ? findPreviewOfName(view, volume.name, owner) : undefined
  const isCopy = mayLeak && (preview !== undefined || isOfUnknownStack(view, volume.name, owner))
  const sources = isCopy ? [...dataFrom, owner] : dataFrom
  const marked = withMark(view, withMark(view, volume, newLockedMark(sources)), inherited)
  if (owner === undefined || !listCopiedFrom(marked).includes(owner)) return marked
  // A new volume has the labels of its source, whose stack would get the password of the copy.
  const labels = new Map(marked.labels)
  if (labels.get(STACK_LABEL) === owner) labels.delete(STACK_LABEL)
  if (preview !== undefined) labels.getOrInsert(STACK_LABEL, preview)
  return { ...marked, labels }
}

/**
 * Returns the preview that has this name, or that a token without access to `owner` could deploy.
 * Any token with a pattern may be meant for previews, unless an ordinary stack runs under that name.
 */
function findPreviewOfName(view: View, name: string, owner: string): string | undefined {
  const ofTokens = [...view.tokens.list()]
    .filter(({ stacks }) => !includesStack(stacks, owner))
    .flatMap(({ stacks, previewsOnly }) =>
      listStacksOfName(previewsOnly ? stacks : stacks.filter(findPatternStart), name),
    )
    .filter((stack) => listStackServices(view, stack).length === 0)
  return listPrefixes(name).findLast((stack) => findPreview(view, stack)) ?? ofTokens[0]
}

/** A later token may deploy the stack that has this name. */
function isOfUnknownStack(view: View, name: string, owner: string): boolean {
  const stacks = listPrefixes(name)
  const isKnown = (stack: string): boolean =>
    stack === owner || listStackServices(view, stack).length > 0
  return stacks.length > 0 && !stacks.some(isKnown)
}

function withMark(view: View, volume: SwarmVolume, mark: Mark | undefined): SwarmVolume {
  const own = volume.previewCopy
  const stack = findVolume(view, volume.name)?.labels.get(STACK_LABEL)
  const added = (mark ? listSources(mark) : []).filter((each) => each !== stack)
  const [source, ...earlierSources] = new Set([...(own ? listSources(own) : []), ...added])
  if (mark === undefined || source === undefined || added.length === 0) return volume
  const { passwordHash, isPublic } = own && isPrivate(own) ? own : mark
  const base = own ?? { ...emptyPreviewCopy, isReleased: true }
  return { ...volume, previewCopy: { ...base, source, earlierSources, passwordHash, isPublic } }
}

export function getCopies(view: View): Copies {
  return new Copies(view)
}

function readMarks(view: View): ReadonlyMap<string, Mark> {
  const names = [
    ...[...view.volumes.by('copied', 'copied')].map(({ name }) => name),
    ...listPreviews(view).flatMap(({ preview }) => preview.data?.copies.map((c) => c.name) ?? []),
    ...[...view.nodes.list()].flatMap((node) => [
      ...(node.description?.volumeSupport?.copySources.keys() ?? []),
    ]),
  ]
  return new Map(
    [...new Set(names)].flatMap((name) => {
      const mark = findMark(view, name)
      return mark === undefined ? [] : [[name, mark] as const]
    }),
  )
}

/** Answers from the present state of a view, so it must not be kept. */
class Copies {
  readonly #view: View
  readonly #marks: ReadonlyMap<string, Mark>

  constructor(view: View) {
    this.#view = view
    this.#marks = getMarks(view)
  }

  get isEmpty(): boolean {
    return this.#marks.size === 0
  }

  /** Returns the names of the copies that the stack owns or mounts. */
  listNames(stack: string): readonly string[] {
    if (this.isEmpty) return []
    return getKnownNames(this.#view).getOrInsertComputed(stack, () => [
      ...new Set([
        ...(findPreview(this.#view, stack)?.data?.copies.map(({ name }) => name) ?? []),
        ...[...this.#view.volumes.by('copied', 'copied')]
          .filter(({ labels, isForgotten }) => !isForgotten && labels.get(STACK_LABEL) === stack)
          .map(({ name }) => name),
        ...listStackServices(this.#view, stack).flatMap(({ spec }) =>
          this.#listMounted(spec?.task),
        ),
      ]),
    ])
  }

  ofStack(stack: string | undefined): readonly Mark[] {
    if (stack === undefined) return []
    // A plan has not chosen its copies.
    const data = findPreview(this.#view, stack)?.data
    return [...(data?.copies.length === 0 ? [data] : []), ...this.#toMarks(this.listNames(stack))]
  }

  /**
   * A task reaches the copies that it mounts, and those of the stacks whose networks or secrets it
   * uses. A copied database still has production's password.
   */
  ofTask(task: TaskSpec | undefined): readonly Mark[] {
    const used = [
      ...(task?.networks ?? []).map(({ target }) => this.#view.networks.get(target)),
      ...(task?.container?.secrets ?? []).map(({ id }) => this.#view.secrets.get(id)),
    ]
    const stacks = new Set(used.map((each) => each?.spec?.annotations?.labels.get(STACK_LABEL)))
    const ofStacks = [...stacks].flatMap((stack) => this.ofStack(stack))
    return [...this.#toMarks(this.#listMounted(task)), ...ofStacks]
  }

  ofSpec({ spec }: Pick<Service, 'spec'>): readonly Mark[] {
    return [...this.ofStack(findStackName({ spec })), ...this.ofTask(spec?.task)]
  }

  /** The tasks of the previous spec get requests until an update has replaced them. */
  ofService(service: Service): readonly Mark[] {
    const state = findCurrentStatus(service)?.state
    const isOver = state === 'completed' || state === 'rollback-completed'
    return [...this.ofSpec(service), ...(isOver ? [] : this.ofTask(service.previousSpec?.task))]
  }

  #toMarks(names: readonly string[]): readonly Mark[] {
    return names.flatMap((name) => this.#marks.get(name) ?? [])
  }

  #listMounted(task: TaskSpec | undefined): readonly string[] {
    return (task?.container?.mounts ?? []).flatMap(({ type, source }) => {
      if (type !== 'volume') return []
      if (!source.includes('{{')) return this.#marks.has(source) ? source : []
      // A template can yield any name that begins with its fixed part. Without one, a token with a
      // scope needs a grant for the mount, and any other token could mount the source's volume.
      if (source.startsWith('{{')) return []
      return [...this.#marks.keys()].filter((name) => mayExpandTo(source, name))
    })
  }
}

/** Returns the task as its node gets it. The node keeps its log for longer than the copies exist. */
export function withCopyLabel(view: View, task: Task): Task {
  const { serviceAnnotations: annotations } = task
  const copies = getCopies(view)
  if (copies.isEmpty || annotations === undefined) return task
  const marks = [
    ...copies.ofStack(annotations.labels.get(STACK_LABEL)),
    ...copies.ofTask(task.spec),
  ]
  if (marks.length === 0) return task
  const sources = [...new Set(marks.flatMap(listSources))].join()
  const labels = new Map(annotations.labels).set(COPY_LABEL, sources)
  return { ...task, serviceAnnotations: { ...annotations, labels } }
}

/** Returns the grants that a change of a service with this spec needs. */
export function listReachedGrants(view: View, spec: ServiceSpec | undefined): readonly string[] {
  return toGrants(getCopies(view).ofSpec({ spec }))
}
