/**
 * Lists, inspects, tags and removes images (`/images`). As in Docker, these are the images on the
 * node that receives the request, whether manager or worker. This file implements Docker's filters
 * and formats, and accesses the images through the `LocalImages` interface. `image-transfers.ts`
 * pulls, pushes and imports images.
 */

import { isBuildStep } from '../../../engine/images/image-removal.ts'
import {
  getNodeImage,
  listMatchingNames,
  type NodeImage,
  type RemovedImages,
  sizeOf,
  UNNAMED,
} from '../../../engine/runtime/node-image.ts'
import {
  formatFamiliar,
  formatReference,
  parseReference,
} from '../../../lib/docker/image-reference.ts'
import { matchesPattern } from '../../../lib/docker/name-pattern.ts'
import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import { PatternBudget, STEP_WORK } from '../../../lib/pattern-budget.ts'
import { isBytes } from '../../body.ts'
import { emitObjectEvent } from '../../containers/emit-event.ts'
import { listPlatforms } from '../../images/platform-query.ts'
import { newNoRouteError } from '../../no-route.ts'
import {
  findFlag,
  getFilters,
  isSet,
  passes,
  passesLabels,
  passesPruneLabels,
} from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, type Route, streamed, whole } from '../../route.ts'
import {
  historyToJson,
  imageSummaryToJson,
  imageToJson,
  listTags,
  variantToJson,
} from '../../shape/image.ts'
import type { JsonObject } from '../../shape/shape.ts'
import { newUntilTest } from '../../time.ts'
import { lineOf, pushImage, withTag } from './image-transfers.ts'

const FILTERS = ['reference', 'dangling', 'label', 'before', 'since', 'until']
/**
 * The API version that introduced each parameter or field (142 means 1.42). As in Docker, a parameter
 * is ignored for older clients.
 */
const SINCE = {
  sharedSize: 142,
  manifestsOfList: 147,
  manifestsOfImage: 148,
  platformsOfRemoval: 150,
  containerCount: 151,
  identity: 154,
  attestations: 155,
} as const
/**
 * The last API version (1.40) in which `GET /images/json` takes an image name in the `filter`
 * parameter. Newer clients put the name in `filters`.
 */
const NAME_FILTER_VERSION_MAX = 140

/**
 * The routes for images. An image's name can contain slashes, so in a path such as
 * `/images/ghcr.io/x/web/json` the last segment is the action and everything before it is the name.
 */
export const imageRoutes: readonly Route[] = [
  { method: 'GET', path: '/images/json', answer: listImages },
  { method: 'GET', path: '/images/get', answer: saveNamed, isPatient: true },
  { method: 'GET', path: '/images/*', answer: readImage },
  { method: 'POST', path: '/images/load', answer: loadImages, isPatient: true, isStreamed: true },
  // Pruning images has no timeout, because deleting the image files one by one can take very long.
  { method: 'POST', path: '/images/prune', answer: pruneImages, isPatient: true },
  { method: 'POST', path: '/images/*', answer: changeImage, isPatient: true },
  { method: 'DELETE', path: '/images/*', answer: removeImage, isPatient: true },
]

async function listImages({ backend, wallMs }: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  const name = ask.version > NAME_FILTER_VERSION_MAX ? '' : (ask.query.get('filter') ?? '')
  const all = await backend.images.list()
  const isAll = isSet(ask.query, 'all')
  const isDangling = findFlag(filters, 'dangling')
  const isOld = newUntilTest(filters, wallMs())
  const createdOf = (name: string): readonly number[] =>
    (filters.get(name) ?? []).map((each) => getNodeImage(all, each).createdMs)
  const before = Math.min(...createdOf('before'))
  const since = Math.max(...createdOf('since'))
  const patterns = [...(filters.get('reference') ?? []), ...(name === '' ? [] : [name])]
  checkPatternWork(all, patterns)
  const images = all.filter(
    (image) =>
      (isAll || !isBuildStep(all, image)) &&
      image.createdMs < before &&
      image.createdMs > since &&
      (isDangling === undefined || isDangling === (listTags(image).length === 0)) &&
      isOld(image.createdMs) &&
      passes(filters, 'reference', (value) => hasMatchingName(image, value)) &&
      (name === '' || hasMatchingName(image, name)) &&
      passesLabels(filters, 'label', image.labels),
  )
  const wantsShared = ask.version >= SINCE.sharedSize && isSet(ask.query, 'shared-size')
  const shared = wantsShared ? listShared(all) : undefined
  const wantsManifests =
    (ask.version >= SINCE.manifestsOfList && isSet(ask.query, 'manifests')) ||
    (ask.version >= SINCE.identity && isSet(ask.query, 'identity'))
  const summaries: JsonObject[] = []
  for (const image of images.toSorted((a, b) => b.createdMs - a.createdMs)) {
    const summary = imageSummaryToJson(withNames(image, patterns), {
      version: ask.version,
      containerCount: ask.version >= SINCE.containerCount ? image.users.length : -1,
      sharedBytes:
        shared === undefined
          ? -1
          : sizeOf({ layers: image.layers.filter(({ chainId }) => shared.has(chainId)) }),
    })
    summaries.push(wantsManifests ? await withManifests(backend, image, summary) : summary)
  }
  return json(summaries)
}

async function withManifests(
  { images }: Api['backend'],
  image: NodeImage,
  fields: JsonObject,
): Promise<JsonObject> {
  const variants = await images.listVariants(image)
  return { ...fields, Manifests: variants.map((variant) => variantToJson(image, variant)) }
}

/**
 * An image can have several names, such as `web:1` and `web:latest`. Returns a copy of the image
 * with only the names that match one of the patterns. Without patterns, all names are kept.
 */
function withNames(image: NodeImage, patterns: readonly string[]): NodeImage {
  if (patterns.length === 0) return image
  const names = image.names.filter(({ name }) =>
    patterns.some((pattern) => matchesName(name, pattern)),
  )
  return { ...image, names }
}

async function changeImage(api: Api, ask: ApiRequest): Promise<Answer> {
  const [, name = '', verb] = /^(.+)\/([^/]+)$/.exec(ask.params['*'] ?? '') ?? []
  if (verb === 'tag') return tagImage(api, ask, name)
  if (verb === 'push') return pushImage(api, ask, name)
  throw newNoRouteError(`/images/${ask.params['*']}`)
}

async function tagImage(api: Api, ask: ApiRequest, name: string): Promise<Answer> {
  const { repo, tag = '' } = Object.fromEntries(ask.query)
  const wanted = parseReference(repo ?? '')
  if (wanted.digest !== undefined) throw refusal('refusing to create a tag with a digest reference')
  // `sha256:TAG` would look like an image's ID.
  if (/^sha256:[^/]*$/.test(formatFamiliar(wanted)))
    throw refusal('refusing to create an ambiguous tag using digest algorithm as name')
  const given = tag === '' ? formatReference(wanted) : withTag(repo ?? '', tag)
  await api.backend.images.tag(name, given)
  const { image } = await api.backend.images.get(given)
  emitImageEvent(api, 'tag', image.id, formatFamiliar(parseReference(given)))
  return done(201)
}

async function removeImage(api: Api, ask: ApiRequest): Promise<Answer> {
  const { backend } = api
  if (ask.version >= SINCE.platformsOfRemoval && (ask.query.get('platforms') ?? '') !== '')
    throw new SwarmError(
      'unimplemented',
      'platforms: single variants cannot be removed, remove the whole image',
    )
  const force = isSet(ask.query, 'force')
  const { image } = await backend.images.get(ask.params['*'] ?? '')
  const keepsSteps = isSet(ask.query, 'noprune')
  const gone = await backend.images.remove(ask.params['*'] ?? '', { force, keepsSteps })
  emitRemovalEvents(api, image, gone)
  return json(removedToJson(gone))
}

/**
 * Removes unused images. Two kinds are exempt: images that this node keeps for services, and images
 * that were loaded from an archive.
 */
async function pruneImages(api: Api, ask: ApiRequest): Promise<Answer> {
  const { backend, wallMs } = api
  const filters = getFilters(ask.query, ['dangling', 'until', 'label', 'label!'])
  const isAnyUnused = findFlag(filters, 'dangling') === false
  const isOld = newUntilTest(filters, wallMs())
  const all = await backend.images.list()
  const unused = all.filter(
    (image) =>
      !isBuildStep(all, image) &&
      image.users.length === 0 &&
      !image.isKept &&
      (isAnyUnused || listTags(image).length === 0) &&
      isOld(image.createdMs) &&
      passesPruneLabels(filters, image.labels),
  )
  const removed: NodeImage[] = []
  const deleted: JsonObject[] = []
  for (const image of unused) {
    try {
      const gone = await backend.images.remove(image.id, { force: true, isCleanUp: true })
      deleted.push(...removedToJson(gone))
      emitRemovalEvents(api, image, gone)
      removed.push(image)
    } catch (error) {
      // Skip images that cannot be removed, for example because a service names one.
      if (!(error instanceof SwarmError)) throw error
    }
  }
  const left = new Set((await backend.images.list()).flatMap(listChainIds))
  const layers = new Map(
    removed.flatMap((image) => image.layers.map((layer) => [layer.chainId, layer])),
  )
  const reclaimed = [...layers.values()].filter(({ chainId }) => !left.has(chainId))
  return json({
    ImagesDeleted: deleted.length === 0 ? null : deleted,
    SpaceReclaimed: sizeOf({ layers: reclaimed }),
  })
}

function removedToJson({ names, ids }: RemovedImages): readonly JsonObject[] {
  return [
    ...names
      .filter(({ name }) => !name.startsWith(`${UNNAMED}@`))
      .map(({ name }) => ({ Untagged: formatFamiliar(parseReference(name)) })),
    ...ids.map((id) => ({ Deleted: id })),
  ]
}

/** Emits an image event. As in Docker, the event's name attribute defaults to the image's ID. */
function emitImageEvent(api: Api, action: string, id: string, name: string = id): void {
  emitObjectEvent(api, 'image', { action, id, attributes: { name } })
}

async function emitNamedEvents(api: Api, action: string, names: readonly string[]): Promise<void> {
  const all = await api.backend.images.list()
  for (const name of names) {
    const image = all.find(
      ({ id, names: own }) => id === name || listMatchingNames(own, name).length > 0,
    )
    if (image !== undefined) emitImageEvent(api, action, image.id)
  }
}

function emitRemovalEvents(api: Api, { id }: NodeImage, { names, ids }: RemovedImages): void {
  for (const _ of names) emitImageEvent(api, 'untag', id)
  for (const each of ids) emitImageEvent(api, 'delete', each)
}

async function readImage(api: Api, ask: ApiRequest): Promise<Answer> {
  const [, name = '', wanted = ''] = /^(.+)\/([^/]+)$/.exec(ask.params['*'] ?? '') ?? []
  switch (wanted) {
    case 'json': {
      const [platform] = listPlatforms(api, ask, 'inspect')
      const wantsManifests = ask.version >= SINCE.manifestsOfImage && isSet(ask.query, 'manifests')
      if (wantsManifests && platform !== undefined)
        throw refusal('conflicting options: give either manifests or platform')
      const { image, details } = await api.backend.images.get(name, platform)
      const fields = imageToJson(image, details, ask.version)
      return json(wantsManifests ? await withManifests(api.backend, image, fields) : fields)
    }
    case 'history': {
      const [platform] = listPlatforms(api, ask, 'history')
      const { image, details } = await api.backend.images.get(name, platform)
      return json(historyToJson(image, details, await api.backend.images.list()))
    }
    case 'get':
      return saveImages(api, ask, [name])
    default:
      if (wanted === 'attestations' && ask.version >= SINCE.attestations)
        throw new SwarmError(
          'unimplemented',
          'a node stores no attestations: read them from the registry with docker buildx imagetools inspect',
        )
      throw newNoRouteError(`/images/${ask.params['*']}`)
  }
}

async function saveNamed(api: Api, ask: ApiRequest): Promise<Answer> {
  const names = ask.query.getAll('names').filter((name) => name !== '')
  if (names.length === 0) throw refusal('names: must be given')
  return saveImages(api, ask, names)
}

async function saveImages(api: Api, ask: ApiRequest, names: readonly string[]): Promise<Answer> {
  const platforms = listPlatforms(api, ask, 'archive')
  const leaving = new AbortController()
  const archive = await api.backend.images.save(names, leaving.signal, platforms)
  await emitNamedEvents(api, 'save', names)
  return streamed(leaving, () => archive, 'application/x-tar')
}

async function loadImages(api: Api, ask: ApiRequest): Promise<Answer> {
  const { backend } = api
  const platforms = listPlatforms(api, ask, 'archive')
  if (!isBytes(ask.body)) throw refusal('the body must be a tar archive')
  const names = await backend.images
    .load(ask.body, new AbortController().signal, { platforms })
    .catch((error: unknown) => {
      const isDamaged = isCode(error, 'data-loss')
      throw isDamaged ? new SwarmError('invalid-argument', error.message, { cause: error }) : error
    })
  await emitNamedEvents(api, 'load', names)
  const lines = names.map((name) =>
    lineOf({ stream: `Loaded image: ${formatFamiliar(parseReference(name))}\n` }),
  )
  return whole(lines.join(''), 'application/json')
}

/** Throws if matching the patterns against the names of all images could take too long. */
function checkPatternWork(images: readonly NodeImage[], patterns: readonly string[]): void {
  const names = images.flatMap((image) => image.names)
  const length = names.reduce((sum, { name }) => sum + name.length, 0)
  const budget = new PatternBudget()
  for (const pattern of patterns) {
    // A star can keep every place in the pattern alive. A name is matched with and without its tag.
    const steps =
      (pattern.includes('*') ? pattern.length : 1) * length + pattern.length * names.length
    budget.spend(2 * STEP_WORK * steps, "invalid filter 'reference'")
  }
}

function hasMatchingName({ names }: NodeImage, pattern: string): boolean {
  return names.some(({ name }) => matchesName(name, pattern))
}

/**
 * Returns whether a name matches the pattern, such as `nginx`, `nginx:1` or `ngi*`. A pattern
 * without a tag matches all tags.
 */
function matchesName(name: string, pattern: string): boolean {
  const shown = formatFamiliar(parseReference(name))
  const [tagged = ''] = shown.split('@', 1)
  const colon = tagged.indexOf(':', tagged.lastIndexOf('/'))
  const repository = colon < 0 ? tagged : tagged.slice(0, colon)
  return [shown, repository].some((each) => matchesPattern(pattern, each))
}

function listChainIds({ layers }: NodeImage): readonly string[] {
  return layers.map(({ chainId }) => chainId)
}

export function listShared(images: readonly NodeImage[]): ReadonlySet<string> {
  const seen = new Set<string>()
  const shared = new Set<string>()
  for (const image of images)
    for (const chainId of new Set(listChainIds(image)))
      (seen.has(chainId) ? shared : seen).add(chainId)
  return shared
}
