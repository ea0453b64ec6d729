/**
 * Pulls, pushes and imports images on this node, and searches registries for images. Progress is
 * streamed as JSON lines, which Docker clients render as progress bars.
 */

import type { PullEvent, PullRequest } from '../../../engine/runtime/node-image.ts'
import {
  formatFamiliar,
  formatReference,
  parseReference,
} from '../../../lib/docker/image-reference.ts'
import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import { isBytes } from '../../body.ts'
import { emitObjectEvent } from '../../containers/emit-event.ts'
import { toHttpError } from '../../errors.ts'
import { listPlatforms } from '../../images/platform-query.ts'
import { PullReport } from '../../images/pull-report.ts'
import { beginPush, PushReport } from '../../images/push-report.ts'
import { findTransferAuth } from '../../logins/request-auth.ts'
import { findFlag, getFilters } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route, streamed, whole } from '../../route.ts'
import type { JsonObject } from '../../shape/shape.ts'

const SEARCH_LIMIT = 25
const SEARCH_LIMIT_MAX = 100

export const imageTransferRoutes: readonly Route[] = [
  { method: 'GET', path: '/images/search', answer: searchImages },
  {
    method: 'POST',
    path: '/images/create',
    isPatient: true,
    isStreamed: true,
    answer: (api, ask) =>
      (ask.query.get('fromImage') ?? '') === '' ? importImage(api, ask) : pullImage(api, ask),
  },
]

/**
 * Pulls an image. As in Docker, an error before the first output sets the HTTP status, and a later
 * error is sent as an output line.
 */
async function pullImage(api: Api, ask: ApiRequest): Promise<Answer> {
  const image = getPulled(ask)
  const [platform] = listPlatforms(api, ask, 'create')
  const request = { image, registryAuth: await findAuth(api, ask, image), platform }
  if (!hasTarget(image)) return pullAll(api, request)
  const leaving = new AbortController()
  const events = api.backend.images.pull(request, leaving.signal)
  const pulling = events[Symbol.asyncIterator]()
  const first = await pulling.next().catch(refuseMissing)
  return streamed(leaving, () => reportPull(api, image, first, pulling))
}

async function pullAll(api: Api, request: PullRequest): Promise<Answer> {
  const { image: repository } = request
  const { images } = api.backend
  const leaving = new AbortController()
  const { signal } = leaving
  const tags = await images.listTags(request, signal).catch(refuseMissing)
  if (tags.length === 0)
    throw new SwarmError('not-found', `repository ${repository} has no tags in its registry`)
  const work = async function* (): AsyncGenerator<readonly JsonObject[], void> {
    let isNew = false
    for (const tag of tags) {
      const image = withTag(repository, tag)
      const report = new PullReport(image)
      for await (const event of images.pull({ ...request, image }, signal)) {
        if (event.kind === 'done') {
          isNew ||= event.isNew
          emitTransferEvent(api, 'pull', image)
        }
        // When pulling all tags of a repository, drop the status line that ends each tag's pull.
        // Docker clients expect a single status line for the whole repository.
        yield report.toLines(event).filter((line) => !String(line['status']).startsWith('Status:'))
      }
    }
    const outcome = isNew ? 'Downloaded newer image' : 'Image is up to date'
    yield [{ status: `Status: ${outcome} for ${familiarName(repository)}` }]
  }
  return streamed(leaving, () => reportLines(api, work()))
}

/**
 * Pushes an image to its registry. If the name has no tag, all tags of the repository are pushed.
 * As in Docker, every error is sent as a line of the output.
 */
export async function pushImage(api: Api, ask: ApiRequest, name: string): Promise<Answer> {
  const { images } = api.backend
  const tag = ask.query.get('tag') ?? ''
  const registryAuth = await findAuth(api, ask, name)
  const [platform] = listPlatforms(api, ask, 'push')
  const { registry, repository, digest } = parseReference(name)
  if (digest !== undefined) throw refusal('cannot push a digest reference')
  const leaving = new AbortController()
  const work = async function* (): AsyncGenerator<readonly JsonObject[], void> {
    yield [beginPush(name)]
    const known = (await images.list())
      .flatMap((image) => image.names.map((each) => parseReference(each.name)))
      .filter((each) => each.registry === registry && each.repository === repository)
    const tags = known.flatMap((each) => (each.digest === undefined ? (each.tag ?? []) : []))
    if (tags.length === 0)
      throw new SwarmError(
        'not-found',
        `An image does not exist locally with the tag: ${familiarName(name)}`,
      )
    const wanted = tag === '' && hasTarget(name) ? (parseReference(name).tag ?? '') : tag
    if (wanted !== '' && !tags.includes(wanted))
      throw new SwarmError('not-found', `tag does not exist: ${familiarName(name)}:${wanted}`)
    for (const each of wanted === '' ? tags.toSorted() : [wanted]) {
      const report = new PushReport(each)
      const image = withTag(name, each)
      for await (const event of images.push({ image, registryAuth, platform }, leaving.signal))
        yield report.toLines(event)
      emitTransferEvent(api, 'push', image)
    }
  }
  return streamed(leaving, () => reportLines(api, work()))
}

/**
 * Creates an image from an archive. The request contains either the archive itself or a URL for
 * this node to download.
 */
async function importImage(api: Api, ask: ApiRequest): Promise<Answer> {
  const { fromSrc = '', repo = '', tag = '', message = '' } = Object.fromEntries(ask.query)
  const [platform] = listPlatforms(api, ask, 'create')
  if (fromSrc === '') throw refusal('fromImage or fromSrc must be given')
  const request = {
    name: newImageName(repo, tag),
    comment: message === '' ? `Imported from ${fromSrc}` : message,
    changes: ask.query.getAll('changes').filter((change) => change !== ''),
    platform,
  }
  const leaving = new AbortController()
  const { signal } = leaving
  if (fromSrc === '-') {
    if (!isBytes(ask.body)) throw refusal('the body must be a tar archive')
    const id = await api.backend.images.import(ask.body, request, signal)
    emitObjectEvent(api, 'image', { action: 'import', id, attributes: { name: id } })
    return whole(lineOf({ status: id }), 'application/json')
  }
  const address = fromSrc.includes('://') ? fromSrc : `http://${fromSrc}`
  if (!/^https?:/.test(address) || !URL.canParse(address))
    throw refusal(`fromSrc: "${fromSrc}" is not the URL of a file`)
  const work = async function* (): AsyncGenerator<readonly JsonObject[], void> {
    yield [{ status: `Downloading from ${address}` }]
    const id = await api.backend.images.import(new URL(address), request, signal)
    emitObjectEvent(api, 'image', { action: 'import', id, attributes: { name: id } })
    yield [{ status: id }]
  }
  return streamed(leaving, () => reportLines(api, work()))
}

function emitTransferEvent(api: Api, action: 'pull' | 'push', image: string): void {
  const id = formatFamiliar(parseReference(image))
  emitObjectEvent(api, 'image', { action, id, attributes: { name: familiarName(image) } })
}

async function searchImages({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, ['is-official', 'is-automated', 'stars'])
  const limit = Number(ask.query.get('limit') ?? 0) || SEARCH_LIMIT
  const term = ask.query.get('term') ?? ''
  if (!Number.isInteger(limit) || limit < 1 || limit > SEARCH_LIMIT_MAX)
    throw refusal(
      `limit ${ask.query.get('limit')} is outside the range of [1, ${SEARCH_LIMIT_MAX}]`,
    )
  const stars = (filters.get('stars') ?? []).map((text) => {
    if (/^\d{1,9}$/.test(text)) return Number(text)
    throw refusal(`invalid filter 'stars=${text}'`)
  })
  const isOfficial = findFlag(filters, 'is-official')
  // The `is-automated` filter selects automated builds. Registries no longer offer them, so the
  // result is empty.
  if (findFlag(filters, 'is-automated') === true) return json([])
  const found = await backend.images.search({ term, limit, registryAuth: getAuth(ask) })
  return json(
    found
      .filter((image) => isOfficial === undefined || image.isOfficial === isOfficial)
      .filter((image) => image.stars >= Math.max(0, ...stars))
      .map((image) => ({
        star_count: image.stars,
        is_official: image.isOfficial,
        name: image.name,
        is_automated: false,
        description: image.description,
      })),
  )
}

async function* reportPull(
  api: Api,
  image: string,
  first: IteratorResult<PullEvent>,
  pulling: AsyncIterator<PullEvent>,
): AsyncGenerator<Uint8Array, void> {
  const report = new PullReport(image)
  const lines = async function* (): AsyncGenerator<readonly JsonObject[], void> {
    for (let next = first; next.done !== true; next = await pulling.next()) {
      if (next.value.kind === 'done') emitTransferEvent(api, 'pull', image)
      yield report.toLines(next.value)
    }
  }
  try {
    yield* reportLines(api, lines())
  } finally {
    await pulling.return?.()
  }
}

/**
 * Returns the lines of the progress report as bytes. If an error occurs, it becomes the last line.
 */
async function* reportLines(
  { log }: Pick<Api, 'log'>,
  all: AsyncIterable<readonly JsonObject[]>,
): AsyncGenerator<Uint8Array, void> {
  try {
    for await (const lines of all)
      if (lines.length > 0) yield Buffer.from(lines.map(lineOf).join(''))
  } catch (error) {
    const { message } = toHttpError(error, log)
    yield Buffer.from(lineOf({ errorDetail: { message }, error: message }))
  }
}

/**
 * Converts a registry's "access denied" error to status 404, as Docker does. The image may simply
 * not exist, because registries answer the same way for missing and private images.
 */
function refuseMissing(error: unknown): never {
  if (isCode(error, 'permission-denied'))
    throw new SwarmError('not-found', error.message, { cause: error })
  throw error
}

/**
 * Returns the name of the image that the client wants to pull. A name without a tag or digest means
 * all tags of the repository.
 */
function getPulled(ask: ApiRequest): string {
  const { fromImage = '', tag = '' } = Object.fromEntries(ask.query)
  // To request all tags, old clients send the image name with a trailing colon.
  const name = fromImage.replace(/:$/, '')
  const reference = parseReference(name)
  return reference.digest !== undefined || tag === '' ? name : withTag(name, tag)
}

function getAuth({ headers }: ApiRequest): string {
  return String(headers['x-registry-auth'] ?? '')
}

function hasTarget(name: string): boolean {
  return name.includes('@') || name.lastIndexOf(':') > name.lastIndexOf('/')
}

/** Returns the short name of an image without its tag, as Docker shows it. */
function familiarName(name: string): string {
  const reference = { ...parseReference(name), tag: 'latest', digest: undefined }
  return formatFamiliar(reference).replace(/:latest$/, '')
}

/** Returns the full name for a new image, or an empty string for an unnamed image. */
export function newImageName(repository: string, tag: string): string {
  if (repository === '') return ''
  return tag === '' ? formatReference(parseReference(repository)) : withTag(repository, tag)
}

export function lineOf(line: JsonObject): string {
  return `${JSON.stringify(line)}\r\n`
}

export function withTag(name: string, tag: string): string {
  const { registry, repository } = parseReference(name)
  return `${registry}/${repository}${tag.includes(':') ? '@' : ':'}${tag}`
}

function findAuth({ backend }: Api, ask: ApiRequest, image: string): Promise<string> {
  const stack = ask.query.get('stack') ?? ''
  return findTransferAuth(backend, { image, stack, registryAuth: getAuth(ask) })
}
