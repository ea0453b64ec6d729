/**
 * Handles `docker build`: parses the request parameters and streams the output as JSON lines.
 * `LocalBuilds` builds the image on this node. Also handles the raw connections from the buildx
 * plugin.
 */

import { pruneCache } from '../../../engine/builds/build-cache.ts'
import { type BuildKitApi, SESSION_HEADER } from '../../../engine/builds/buildkit-api.ts'
import { pruneCacheMounts } from '../../../engine/builds/cache-mounts.ts'
import {
  type BuildEvent,
  BuildFailure,
  type BuildRequest,
  type ChooseAuth,
  parseBuildName,
} from '../../../engine/builds/local-builds.ts'
import { joined } from '../../../engine/files/unpack.ts'
import {
  DOCKER_HUB,
  DOCKER_HUB_KEY,
  formatFamiliar,
  parseReference,
} from '../../../lib/docker/image-reference.ts'
import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import {
  type BuildInputs,
  checkInputsSize,
  INPUTS_REMOTE,
  parseBuildInputs,
} from '../../../lib/dockerfile/build-inputs.ts'
import { needsBuildKit } from '../../../lib/dockerfile/needs-buildkit.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import {
  isObject,
  parseJson,
  type JsonObject as Settings,
  textsAt,
} from '../../../lib/json/json.ts'
import { NEWLINE } from '../../../lib/lines.ts'
import { BUILT_FOR_LABEL } from '../../../rules/builds/image-stack.ts'
import { isBytes } from '../../body.ts'
import { emitObjectEvent } from '../../containers/emit-event.ts'
import { toHttpError } from '../../errors.ts'
import { checkMayBuild, confineBuild } from '../../images/confine-build.ts'
import { PullReport } from '../../images/pull-report.ts'
import { findTransferAuth } from '../../logins/request-auth.ts'
import { getFilters, isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import {
  type Answer,
  type Api,
  json,
  type Route,
  streamed,
  type Takeover,
  type TakeoverRoute,
} from '../../route.ts'
import { serveRaw } from '../../serve.ts'
import { newUntilTest } from '../../time.ts'
import { lineOf } from './image-transfers.ts'

/** Maps each integer parameter of a build request to the field of `HostConfig` that it sets. */
const AMOUNTS: Readonly<Record<string, string>> = {
  memory: 'Memory',
  memswap: 'MemorySwap',
  cpushares: 'CpuShares',
  cpuperiod: 'CpuPeriod',
  cpuquota: 'CpuQuota',
  shmsize: 'ShmSize',
}
const TEXTS: Readonly<Record<string, string>> = {
  cpusetcpus: 'CpusetCpus',
  cpusetmems: 'CpusetMems',
  cgroupparent: 'CgroupParent',
  isolation: 'Isolation',
  networkmode: 'NetworkMode',
}
/**
 * Unsupported `docker build` parameters. They either need BuildKit or are experimental in Docker.
 */
const REFUSED = ['squash', 'outputs']
/**
 * Docker 20.10 requests a BuildKit build by setting the `remote` parameter to one of these values.
 * Such requests are refused.
 */
const OLD_BUILDKIT_CONTEXTS = ['client-session', 'upload-request']
const NOTHING = ['', '0', 'false', '[]', 'null']
/**
 * How many characters of output a quiet build buffers. Only the most recent output is kept, and it
 * is sent if the build fails.
 */
const BUFFERED_CHARS_MAX = 1 << 20
const GRPC = { protocol: 'h2c', contentType: 'application/grpc' } as const

export const buildRoutes: readonly Route[] = [
  { method: 'POST', path: '/build', answer: build, isPatient: true, isStreamed: true },
  { method: 'POST', path: '/build/prune', answer: prune, isPatient: true },
  serveRaw('POST /stacks/:name/build', async (api, ask, { name }) => {
    checkMayBuild(ask.caller, name)
    if (!api.backend.local().isManager)
      throw new SwarmError('unavailable', 'only a manager builds for a stack: leave out --node')
    return build(api, ask, name)
  }),
]

/** The routes that buildx uses to upgrade a connection to gRPC. */
export const buildTakeovers: readonly TakeoverRoute[] = [
  { path: '/grpc', protocol: 'h2c', take: upgradeControl },
  { path: '/session', protocol: 'h2c', take: upgradeSession },
]

/** Labels a build with the stack that owns it. The builder labels a confined build itself. */
function withStack(request: BuildRequest, stack: string): BuildRequest {
  if (stack === '') return request
  return { ...request, labels: new Map([...request.labels, [BUILT_FOR_LABEL, stack]]) }
}

/**
 * Handles `POST /build`. As in Docker, an error before the first output sets the HTTP status, and a
 * later error is sent as a line of the output. With `stack`, the build is confined to that stack.
 */
async function build(api: Api, ask: ApiRequest, stack?: string): Promise<Answer> {
  const leaving = new AbortController()
  const upload = await readUpload(ask)
  const given = await withBuildKit(api, ask, upload, leaving.signal)
  const owner = stack ?? ask.query.get('stack') ?? ''
  const chooseAuth = newAuthChooser(api, owner)
  const findAuth = async (image: string) => chooseAuth(image, await given.findAuth(image))
  const wanted = { ...given, findAuth }
  const request =
    stack === undefined
      ? withStack(wanted, owner)
      : confineBuild(wanted, ask.caller, stack, isSet(ask.query, 'foreign'))
  const isQuiet = isSet(ask.query, 'q')
  const lines = new LineQueue()
  leaving.signal.addEventListener('abort', () => lines.close(), { once: true })
  const reports = new Map<string, PullReport>()
  const held: string[] = []
  let heldChars = 0
  const report = async (event: BuildEvent): Promise<void> => {
    const text = formatEvent(event, reports)
    if (text === '') return
    if (!isQuiet) return lines.add(text)
    held.push(text)
    heldChars += text.length
    while (heldChars > BUFFERED_CHARS_MAX) heldChars -= held.shift()?.length ?? 0
    // Start the reply now, because the server can detect a client disconnect only after the reply
    // has started. A quiet build sends no output until it ends, so the reply would otherwise start
    // too late.
    lines.begin()
  }
  const work = async (): Promise<void> => {
    const id = await api.backend.builds.build(request, report, leaving.signal)
    emitBuilt(api, id, request.names)
    const tagged = request.names.map(
      (name) => `Successfully tagged ${formatFamiliar(parseReference(name))}\n`,
    )
    const said = [`Successfully built ${shorten(id)}\n`, ...tagged]
    for (const stream of isQuiet ? [`${id}\n`] : said) await lines.add(lineOf({ stream }))
  }
  lines.end(
    work().catch(async (error: unknown) => {
      // The build stopped because the client disconnected, so there is nobody to send the error to.
      if (leaving.signal.aborted) return
      if (!lines.isBegun) throw error
      for (const text of held) await lines.add(text)
      const { status, message } = toHttpError(error, api.log)
      const code = error instanceof BuildFailure ? { code: error.exitCode } : {}
      // `tsswarm` tells a silent registry or a full disk from a fault of the Dockerfile.
      const isTold = ask.headers['user-agent'] === 'tsswarm' && status === 503
      const errorDetail = { ...code, message, unavailable: isTold || undefined }
      await lines.add(lineOf({ errorDetail, error: message }))
    }),
  )
  const first = await lines.next()
  return streamed(leaving, () => follow(first, lines, leaving))
}

/**
 * Removes the images in the build cache and the cache mounts, except those that a container uses.
 * `docker system prune` also sends this request.
 */
async function prune({ backend, wallMs }: Api, { query }: ApiRequest): Promise<Answer> {
  const refused = ['keep-storage', 'reserved-space', 'max-used-space', 'min-free-space'].find(
    (name) => !NOTHING.includes(query.get(name) ?? ''),
  )
  if (refused !== undefined)
    throw new SwarmError('unimplemented', `${refused} is not supported: use the filter until`)
  const filters = getFilters(query, ['until', 'label', 'label!'])
  // `docker system prune --filter label=…` also applies its filter to the build cache. Entries in
  // the build cache have no labels, so a request with a label filter prunes nothing.
  const hasLabel = filters.has('label')
  const isOld = newUntilTest(filters, wallMs())
  const removed = hasLabel ? [] : await pruneCache(backend.images, isOld)
  const mounts = hasLabel ? [] : await pruneCacheMounts(backend.volumes, isOld)
  const sizes = [...removed.map(({ sizeBytes }) => sizeBytes), ...mounts.map(({ bytes }) => bytes)]
  return json({
    CachesDeleted: [...removed.map(({ image }) => image.id), ...mounts.map(({ name }) => name)],
    SpaceReclaimed: sizes.reduce((sum, bytes) => sum + bytes, 0),
  })
}

function emitBuilt(api: Api, id: string, names: readonly string[]): void {
  emitObjectEvent(api, 'image', { action: 'create', id, attributes: { name: id } })
  for (const name of names.map((each) => formatFamiliar(parseReference(each))))
    emitObjectEvent(api, 'image', { action: 'tag', id, attributes: { name } })
}

type Upload = BuildInputs & { readonly archive: AsyncIterable<Uint8Array> | undefined }

/** Separates the archive from the secrets that `tsswarm` can send before it. */
async function readUpload({ query, body }: ApiRequest): Promise<Upload> {
  const remote = query.get('remote') ?? ''
  const archive = isBytes(body) ? body : undefined
  if (remote !== INPUTS_REMOTE) return { remote, archive, secrets: new Map() }
  if (query.get('version') !== '2' || archive === undefined)
    throw refusal(`remote=${remote} needs version=2 and a body`)
  const pieces = archive[Symbol.asyncIterator]()
  const line: Uint8Array[] = []
  let sizeBytes = 0
  for (let next = await pieces.next(); next.done !== true; next = await pieces.next()) {
    const end = next.value.indexOf(NEWLINE)
    const part = end < 0 ? next.value : next.value.subarray(0, end)
    sizeBytes += part.length
    checkInputsSize(sizeBytes)
    line.push(part)
    if (end < 0) continue
    const inputs = parseBuildInputs(Buffer.concat(line).toString())
    return { ...inputs, archive: joined(next.value.subarray(end + 1), pieces) }
  }
  throw refusal(`with remote=${remote}, the body must start with a line of JSON`)
}

/**
 * Returns the build request, with BuildKit's rules if the client asked for them with `version=2`.
 * `tsswarm` and libraries such as dockerode do this. They upload the build context as an ordinary
 * archive. The libraries provide credentials and secrets through a BuildKit session.
 */
async function withBuildKit(
  api: Api,
  ask: ApiRequest,
  upload: Upload,
  signal: AbortSignal,
): Promise<BuildRequest> {
  const { query } = ask
  const { secrets } = upload
  const request = readRequest(ask, upload)
  if (query.get('version') !== '2') return request
  const id = query.get('session') ?? ''
  const session = id === '' ? undefined : await (await openBuildKit(api)).getSession(id, signal)
  return {
    ...request,
    // The settings of a kept container would show the secrets in its environment.
    removal: secrets.size > 0 || session !== undefined ? 'always' : request.removal,
    findAuth: async (image) =>
      (await request.findAuth(image)) || ((await session?.findAuth(image, signal)) ?? ''),
    buildKit: {
      dockerfileFolder: undefined,
      contexts: new Map(),
      mayOfferSsh: session !== undefined,
      findSecret: async (name) => secrets.get(name) ?? session?.findSecret(name, signal),
    },
  }
}

async function upgradeControl(api: Api): Promise<Takeover> {
  const buildKit = await openBuildKit(api)
  return { ...GRPC, run: (connection) => buildKit.serveControl(connection) }
}

async function upgradeSession(api: Api, { headers }: ApiRequest): Promise<Takeover> {
  const id = String(headers[SESSION_HEADER] ?? '')
  if (id === '') throw refusal('the header X-Docker-Expose-Session-Uuid is missing')
  const buildKit = await openBuildKit(api)
  return { ...GRPC, run: (connection) => buildKit.serveSession(id, connection) }
}

function openBuildKit(api: Api): Promise<BuildKitApi> {
  const { builds } = api.backend
  if (builds.openBuildKit !== undefined)
    return builds.openBuildKit((id, names) => emitBuilt(api, id, names), newAuthChooser(api, ''))
  throw new SwarmError('unimplemented', 'this node cannot build images: use the runtime containerd')
}

function newAuthChooser({ backend }: Api, stack: string): ChooseAuth {
  return (image, registryAuth) => findTransferAuth(backend, { image, stack, registryAuth })
}

async function* follow(
  first: string | undefined,
  lines: LineQueue,
  leaving: AbortController,
): AsyncGenerator<Uint8Array, void> {
  try {
    for (let text = first; text !== undefined; text = await lines.next())
      if (text !== '') yield Buffer.from(text)
  } finally {
    leaving.abort()
  }
}

/**
 * Passes the output of a build to the client, line by line. If the client reads slowly, the build
 * waits.
 */
class LineQueue {
  isBegun = false
  #line: string | undefined
  #wake: (() => void) | undefined
  #taken: (() => void) | undefined
  #end: Promise<void> | undefined
  #isOver = false
  #isClosed = false

  /** Starts the HTTP reply without waiting for the first line of output. */
  begin(): void {
    if (this.isBegun) return
    this.isBegun = true
    this.#line = ''
    this.#wake?.()
  }

  async add(text: string): Promise<void> {
    if (text === '' || this.#isClosed) return
    this.isBegun = true
    this.#line = text
    this.#wake?.()
    await new Promise<void>((resolve) => {
      this.#taken = resolve
    })
  }

  /**
   * Called when the client disconnects. Discards all further build output, so that the build no
   * longer waits for the client to read.
   */
  close(): void {
    this.#isClosed = true
    this.#taken?.()
  }

  /**
   * Ends this output queue once the build's promise, `end`, settles. If the build fails, the
   * queue's `next` method throws the build's error.
   */
  end(end: Promise<void>): void {
    const over = (): void => {
      this.#isOver = true
      this.#wake?.()
    }
    this.#end = end
    end.then(over, over)
  }

  /** Returns the next line of the build's output. Returns undefined after the last line. */
  async next(): Promise<string | undefined> {
    if (this.#line === undefined && !this.#isOver)
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    const line = this.#line
    this.#line = undefined
    if (line === undefined) await this.#end
    this.#taken?.()
    return line
  }
}

function formatEvent(event: BuildEvent, reports: Map<string, PullReport>): string {
  switch (event.kind) {
    case 'text':
      return lineOf({ stream: event.text })
    case 'warning':
      return lineOf({ stream: `[Warning] ${event.text}\n` })
    case 'step':
      return [`Step ${event.number}/${event.count} : ${event.source}`, '\n']
        .map((stream) => lineOf({ stream }))
        .join('')
    case 'cached':
      return lineOf({ stream: ' ---> Using cache\n' })
    // Docker's classic builder shows error output in red.
    case 'output':
      return lineOf({ stream: event.isError ? `\u001B[91m${event.text}\u001B[0m` : event.text })
    case 'image':
      return lineOf({ aux: { ID: event.id } })
    case 'pull': {
      const report = reports.getOrInsertComputed(event.image, () => new PullReport(event.image))
      return report.toLines(event.event).map(lineOf).join('')
    }
    default:
      return event satisfies never
  }
}

function readRequest({ query, headers }: ApiRequest, { remote, archive }: Upload): BuildRequest {
  const refused = REFUSED.find((name) => !NOTHING.includes(query.get(name) ?? ''))
  if (refused === 'outputs') throw needsBuildKit(refused)
  if (refused !== undefined)
    throw new SwarmError('unimplemented', `${refused} is not supported by this builder`)
  if (OLD_BUILDKIT_CONTEXTS.includes(remote))
    throw new SwarmError(
      'unimplemented',
      'this docker command uses an outdated BuildKit protocol: install buildx, or set DOCKER_BUILDKIT=0',
    )
  if (remote !== '' && (!/^https?:\/\//.test(remote) || /\.git(?:#|$)/.test(remote)))
    throw new SwarmError(
      'unimplemented',
      `remote: "${remote}" is not the URL of a file: clone the repository, and build from its folder`,
    )
  if (remote !== '' && !URL.canParse(remote))
    throw refusal(`remote: "${remote}" is not a valid URL`)
  const platform = query.get('platform') ?? ''
  return {
    context: remote === '' ? archive : new URL(remote),
    dockerfile: query.get('dockerfile') || 'Dockerfile',
    names: query
      .getAll('t')
      .filter((name) => name !== '')
      .map(parseBuildName),
    args: readTexts(query, 'buildargs'),
    labels: readTexts(query, 'labels'),
    target: query.get('target') ?? '',
    platform,
    usesCache: !isSet(query, 'nocache'),
    cacheSources: textsAt(parseJson(query.get('cachefrom') ?? '')),
    pulls: isSet(query, 'pull'),
    removal: isSet(query, 'forcerm')
      ? 'always'
      : (query.get('rm') ?? '') === '' || isSet(query, 'rm')
        ? 'after-success'
        : 'never',
    hostConfig: readHostConfig(query),
    findAuth: newAuthFinder(String(headers['x-registry-config'] ?? '')),
    buildKit: undefined,
  }
}

/** Parses a parameter that holds a JSON object with string values. Skips null values. */
function readTexts(query: URLSearchParams, name: string): ReadonlyMap<string, string> {
  const given = query.get(name) ?? ''
  if (given === '' || given.trim() === 'null') return new Map()
  const value = parseJson(given)
  if (!isObject(value)) throw refusal(`${name}: must be a JSON object`)
  return new Map(
    Object.entries(value).flatMap(([key, text]) => {
      if (text === null) return []
      if (typeof text === 'string') return [[key, text] as const]
      throw refusal(`${name}.${key}: must be a string`)
    }),
  )
}

function readHostConfig(query: URLSearchParams): Settings {
  const amounts = Object.entries(AMOUNTS).flatMap(([name, member]) => {
    const text = query.get(name) ?? ''
    if (NOTHING.includes(text)) return []
    if (/^-?\d{1,15}$/.test(text)) return [[member, Number(text)] as const]
    throw refusal(`${name}: "${text}" is not a whole number`)
  })
  const texts = Object.entries(TEXTS).flatMap(([name, member]) => {
    const text = query.get(name) ?? ''
    return text === '' ? [] : [[member, text] as const]
  })
  const ulimits = parseJson(query.get('ulimits') ?? '')
  const hosts = query.getAll('extrahosts').filter((host) => host !== '')
  const options = query.getAll('securityopt').filter((option) => !NOTHING.includes(option))
  return {
    ...Object.fromEntries([...amounts, ...texts]),
    ...(Array.isArray(ulimits) ? { Ulimits: ulimits } : {}),
    ...(hosts.length === 0 ? {} : { ExtraHosts: hosts }),
    ...(options.length === 0 ? {} : { SecurityOpt: options }),
  }
}

/** Parses the header X-Registry-Config, which contains the credentials for each registry. */
function newAuthFinder(header: string): BuildRequest['findAuth'] {
  const value = parseJson(Buffer.from(header, 'base64').toString())
  const registries = isObject(value) ? value : {}
  return async (image) => {
    const { registry } = parseReference(image)
    const names =
      registry === DOCKER_HUB ? [DOCKER_HUB_KEY, registry] : [registry, `https://${registry}`]
    const found = names.map((name) => registries[name]).find((each) => each !== undefined)
    return found === undefined ? '' : Buffer.from(JSON.stringify(found)).toString('base64url')
  }
}

function shorten(id: string): string {
  return id.replace('sha256:', '').slice(0, SHORT_ID_LENGTH)
}
