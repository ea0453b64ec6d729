/**
 * A Session is the connection that a build uses to fetch folders, standard input, secrets and
 * registry credentials from the BuildKit client.
 */
import type { Duplex } from 'node:stream'
import { parseReference } from '../../../lib/docker/image-reference.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { authService, fileSyncService } from '../../../proto/gen/buildkit/filesync.ts'
import { secretsService } from '../../../proto/gen/buildkit/secrets.ts'
import { uploadService } from '../../../proto/gen/buildkit/upload.ts'
import type { ClientSession } from '../buildkit-api.ts'
import type { FileCapabilities, WantedFiles } from '../local-builds.ts'
import { receiveFiles } from './receive-files.ts'
import { type Metadata, ReverseChannel } from './reverse-channel.ts'

const HUB_HOST = 'registry-1.docker.io'

export class Session implements ClientSession {
  readonly #channel: ReverseChannel

  constructor(connection: Duplex) {
    this.#channel = new ReverseChannel(connection)
  }

  get closed(): Promise<void> {
    return this.#channel.closed
  }

  /**
   * Fetches files from the client's folder `name`. `count` is called with the size of each received
   * chunk.
   */
  receive(
    name: string,
    { root, paths, excludes }: WantedFiles,
    { signal, count }: { readonly signal: AbortSignal; readonly count: (bytes: number) => void },
  ): Promise<FileCapabilities> {
    const metadata = {
      ...toMetadata('dir-name', [name]),
      ...toMetadata('followpaths', paths.includes('') ? [] : paths),
      ...toMetadata('exclude-patterns', excludes),
    }
    const call = this.#channel.open(fileSyncService.methods.diffCopy, { metadata, signal })
    return receiveFiles(call, root, count)
  }

  /**
   * Downloads data from the buildx client, such as its standard input. `url` identifies the data.
   */
  async *download(url: URL, signal: AbortSignal): AsyncGenerator<Uint8Array, void> {
    const metadata = { urlhost: url.host, urlpath: url.pathname }
    for await (const { data } of this.#channel.open(uploadService.methods.pull, {
      metadata,
      signal,
    }))
      yield data
  }

  async findSecret(id: string, signal: AbortSignal): Promise<Uint8Array | undefined> {
    const found = await ifAvailable(
      this.#channel.call(secretsService.methods.getSecret, { id }, signal),
    )
    return found?.data
  }

  async findAuth(image: string, signal: AbortSignal): Promise<string> {
    const { registry } = parseReference(image)
    const host = registry === 'docker.io' ? HUB_HOST : registry
    const found = await ifAvailable(
      this.#channel.call(authService.methods.credentials, { host }, signal),
    )
    if (found === undefined || found.secret === '') return ''
    const { username, secret } = found
    const auth = username === '' ? { identitytoken: secret } : { username, password: secret }
    return Buffer.from(JSON.stringify(auth)).toString('base64url')
  }
}

/**
 * Awaits the response to a gRPC call that this node made back to buildx. Returns undefined if
 * buildx answers `not-found` or `unimplemented`.
 */
async function ifAvailable<T>(answer: Promise<T>): Promise<T | undefined> {
  try {
    return await answer
  } catch (error) {
    const code = error instanceof SwarmError ? error.code : undefined
    if (code === 'not-found' || code === 'unimplemented') return undefined
    throw error
  }
}

/**
 * Header values can contain only ASCII. As in BuildKit, values with other characters are
 * URL-encoded.
 */
function toMetadata(name: string, values: readonly string[]): Metadata {
  if (values.length === 0) return {}
  if (values.every((value) => /^[!-~]+$/.test(value))) return { [name]: [...values] }
  const encoded = values.map((value) => encodeURIComponent(value.toWellFormed()))
  return { [name]: encoded, [`${name}-encoded`]: '1' }
}
