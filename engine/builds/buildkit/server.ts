/**
 * BuildKitServer answers the gRPC calls that buildx normally sends to the BuildKit inside a Docker
 * Engine. This makes `docker build` and `docker compose build` work with buildx's default driver.
 * The node's own builder does the work (`../build.ts`). It supports only Dockerfiles, not
 * BuildKit's low-level LLB format.
 */
import { type Duplex, Readable, Writable } from 'node:stream'
import type { ImagePlatform } from '../../../lib/docker/platform.ts'
import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import { needsBuildKit } from '../../../lib/dockerfile/needs-buildkit.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { joinStreams } from '../../../lib/io/duplex.ts'
import type { Log } from '../../../lib/log.ts'
import {
  controlService,
  type SessionBytes,
  type UsageRecord,
} from '../../../proto/gen/buildkit/control.ts'
import { lLBBridgeService as gatewayService } from '../../../proto/gen/buildkit/gateway.ts'
import { addService, newInjectedServer } from '../../../proto/grpc.ts'
import type { BidiStream, CallContext, Handlers, ServiceOptions } from '../../../proto/rpc.ts'
import type { LocalImages, LocalVolumes } from '../../runtime/node-stores.ts'
import { type CachedStep, listCache, pruneCache } from '../build-cache.ts'
import { type BuildKitApi, SESSION_HEADER } from '../buildkit-api.ts'
import { type CacheMount, pruneCacheMounts } from '../cache-mounts.ts'
import type { ChooseAuth, LocalBuilds, OnBuilt } from '../local-builds.ts'
import { newDefinition } from './definition.ts'
import { Job } from './job.ts'
import { toTimestamp } from './progress.ts'
import { Rendezvous } from './rendezvous.ts'
import { Session } from './session.ts'

/** The capabilities of BuildKit's gateway API that buildx requires. */
const CAPABILITIES = [
  ...['solve.base', 'return', 'returnmap', 'proto.refarray', 'reference.output', 'importcaches'],
  ...['frontend.inputs', 'gateway.solve.evaluate', 'gateway.evaluate'],
].map((id) => ({ id, enabled: true }))
/**
 * The capabilities that this server advertises for LLB, BuildKit's low-level build format. The
 * server cannot run LLB. But if the build context is a URL, buildx first uses LLB to look there for
 * an optional policy file. The server answers "not found", and buildx goes on.
 */
const LLB_CAPABILITIES = [
  ...['file.base', 'source.http', 'source.git', 'source.git.fullurl', 'source.git.subdir'],
  ...['constraints', 'platform', 'meta.description'],
].map((id) => ({ id, enabled: true }))
/**
 * The BuildKit worker label that tells buildx the IP address for `host-gateway` in `--add-host`.
 */
const GATEWAY_LABEL = 'org.mobyproject.buildkit.worker.moby.host-gateway-ip'

export type BuildKitOptions = {
  readonly build: LocalBuilds['build']
  readonly onBuilt: OnBuilt
  readonly chooseAuth: ChooseAuth
  readonly images: LocalImages
  readonly volumes: LocalVolumes
  readonly platform: ImagePlatform
  /** The host's IP address on the default bridge network. */
  readonly gateway: string
  readonly log: Log
}

export class BuildKitServer implements BuildKitApi {
  readonly #options: BuildKitOptions
  readonly #jobs = new Rendezvous<Job>('build')
  readonly #sessions = new Rendezvous<Session>('session')
  readonly #grpc = newInjectedServer()

  constructor(options: BuildKitOptions) {
    this.#options = options
    const serving: ServiceOptions = {
      // Allow every gRPC call, because the HTTP server has already checked the client's access
      // before handing over the connection.
      admit: () => undefined,
      onError: (error, { path }) =>
        options.log.error({ error, path }, 'a request from buildx failed'),
    }
    addService(this.#grpc.server, controlService, this.#newControl(), serving)
    addService(this.#grpc.server, gatewayService, this.#newGateway(), serving)
  }

  /** Answers the calls on a connection until the client closes it. */
  serveControl(connection: Duplex): Promise<void> {
    return new Promise((resolve) => {
      connection.once('close', resolve)
      // Close the connection when the client half-closes it. The HTTP server's default is to keep
      // it open.
      connection.allowHalfOpen = false
      this.#grpc.inject(connection)
    })
  }

  /** Registers a buildx client's connection, over which builds fetch files and secrets. */
  serveSession(id: string, connection: Duplex): Promise<void> {
    const session = new Session(connection)
    return this.#sessions.offer(id, session, () => session.closed)
  }

  getSession(id: string, signal: AbortSignal): Promise<Session> {
    return this.#sessions.get(id, signal)
  }

  #newControl(): Handlers<typeof controlService> {
    const { build, onBuilt, chooseAuth, images, platform, gateway } = this.#options
    return {
      solve: async (request, { signal }) => {
        if (request.definition !== undefined) throw needsBuildKit('LLB')
        const job = new Job(
          { build, onBuilt, chooseAuth, sessions: this.#sessions },
          request,
          signal,
        )
        return { exporterResponse: await this.#jobs.offer(request.ref, job, () => job.wait()) }
      },
      status: async ({ ref }, stream, { signal }) =>
        (await this.#jobs.get(ref, signal)).follow(stream),
      session: (stream, { findMetadata }) =>
        this.serveSession(findMetadata(SESSION_HEADER) ?? '', toConnection(stream)),
      listWorkers: async () => ({
        record: [
          { id: 'tsswarm', labels: new Map([[GATEWAY_LABEL, gateway]]), platforms: [platform] },
        ],
      }),
      listenBuildHistory: () => Promise.reject(needsBuildKit('the history of builds')),
      diskUsage: async ({ filter }) => {
        refuseFilters(filter)
        return { record: listCache(await images.list()).map(toRecord) }
      },
      prune: async ({ filter, keepDuration, reservedSpace }, stream) => {
        refuseFilters(reservedSpace === 0 ? filter : ['--reserved-space'])
        const limitMs = Date.now() - keepDuration / 1e6
        const isOld = (wallMs: number): boolean => wallMs <= limitMs
        for (const step of await pruneCache(images, isOld)) await stream.send(toRecord(step))
        for (const mount of await pruneCacheMounts(this.#options.volumes, isOld))
          await stream.send(toMountRecord(mount))
      },
    }
  }

  #newGateway(): Handlers<typeof gatewayService> {
    const getJob = ({ findMetadata, signal }: CallContext): Promise<Job> =>
      this.#jobs.get(findMetadata('buildkit-controlapi-buildid') ?? '', signal)
    return {
      ping: async () => ({ capabilities: CAPABILITIES, llbCapabilities: LLB_CAPABILITIES }),
      solve: async (request, call) => {
        if (request.frontend === '')
          throw new SwarmError('not-found', 'Dockerfile not found: this node cannot build LLB')
        const id = await (await getJob(call)).build(request, call.signal)
        return { result: { ref: { id, definition: newDefinition(id) } } }
      },
      // BuildKit's `evaluate` call is a no-op here, because the preceding `solve` call has already
      // built the whole image.
      evaluate: async () => ({}),
      return: async ({ error }, call) => {
        const job = await getJob(call)
        job.finish(error)
        return {}
      },
    }
  }
}

/**
 * Wraps a bidirectional gRPC stream as a byte stream, so that a connection can be tunnelled through
 * it.
 */
export function toConnection(stream: BidiStream<SessionBytes, SessionBytes>): Duplex {
  async function* read(): AsyncGenerator<Uint8Array, void> {
    for await (const { data } of stream) yield data
  }
  const readable = Readable.from(read(), { objectMode: false })
  const writable = new Writable({
    write: (data: Uint8Array, _, done) => void stream.send({ data }).then(() => done(), done),
  })
  return joinStreams(readable, writable)
}

function toRecord({ image, sizeBytes, isShared }: CachedStep): UsageRecord {
  return {
    id: image.id.replace('sha256:', '').slice(0, SHORT_ID_LENGTH),
    recordType: 'regular',
    inUse: image.users.length > 0,
    size: sizeBytes,
    shared: isShared,
    createdAt: toTimestamp(image.createdMs),
  }
}

function toMountRecord({ name, bytes, usedMs }: CacheMount): UsageRecord {
  return {
    id: name,
    recordType: 'exec.cachemount',
    inUse: false,
    size: bytes,
    shared: false,
    createdAt: toTimestamp(usedMs),
  }
}

function refuseFilters(filters: readonly string[]): void {
  const filter = filters.find((each) => each !== '')
  if (filter !== undefined)
    throw new SwarmError('unimplemented', `${filter} is not supported: use the filter until`)
}
