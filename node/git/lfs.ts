/**
 * Downloads files from a Git LFS server with its batch API. The program git-lfs is not used, because
 * it follows every address that a server names. Here each host is checked before it is contacted,
 * a header goes only to the server that it is meant for, and no file exceeds its pointer's size.
 */
import { createHash } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { pipeline } from 'node:stream/promises'
import { createSecureContext } from 'node:tls'
import { MIB } from '../../lib/amount.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { listTrustedAuthorities } from '../../lib/io/trusted-authorities.ts'
import { at, type Json, labelsAt, listAt, parseJson, textAt } from '../../lib/json/json.ts'
import type { HttpsCredentials } from './credentials.ts'
import type { Pointer } from './scan-files.ts'

/** The servers' usual limit for the objects in one request. */
export const BATCH_MAX = 100
const MEDIA_TYPE = 'application/vnd.git-lfs+json'
const REPLY_BYTES_MAX = 4 * MIB
const REDIRECTS_MAX = 5
const IDLE_MS = 60_000
const CAUSE_LENGTH_MAX = 200
const PUSH_HINT = "upload it with 'git lfs push --all origin'"

type LfsObject = Pick<Pointer, 'oid' | 'sizeBytes'>

/** An address with the headers for it. The protocol writes it as `{ href, header }`. */
export type LfsAction = Json

export type LfsOptions = HttpsCredentials & {
  /** The address of the followed repository. Only its server gets the login. */
  readonly followed: string
  /** Throws if the leader may not connect to this host. */
  readonly checkHost: (host: string) => void
  readonly signal: AbortSignal
}

export class LfsClient {
  readonly #options: LfsOptions
  readonly #agent: Agent

  constructor(options: LfsOptions) {
    this.#options = options
    const ca = [...listTrustedAuthorities(), options.authorities].filter(Boolean)
    this.#agent = new Agent({ keepAlive: true, secureContext: createSecureContext({ ca }) })
  }

  close(): void {
    this.#agent.destroy()
  }

  /** Asks the server where the objects are. Returns its answer for each, by object ID. */
  async locate(
    server: LfsAction,
    wanted: readonly LfsObject[],
  ): Promise<ReadonlyMap<string, Json>> {
    const sizes = new Map(wanted.map(({ oid, sizeBytes }) => [oid, sizeBytes]))
    const objects = [...sizes].map(([oid, size]) => ({ oid, size }))
    const href = `${textAt(server, 'href').replace(/\/$/, '')}/objects/batch`
    const body = JSON.stringify({ operation: 'download', transfers: ['basic'], objects })
    const reply = await readReply(await this.#send({ href, header: at(server, 'header') }, body))
    if (!Array.isArray(at(reply, 'objects')))
      throw refusal('the server does not answer like an LFS server: turn on LFS there')
    return new Map(listAt(reply, 'objects').map((each) => [textAt(each, 'oid'), each]))
  }

  /** Writes an object into the new file `path`. `answer` is from `locate`. */
  async download({ oid, sizeBytes }: LfsObject, answer: Json, path: string): Promise<void> {
    const action = at(answer, 'actions', 'download')
    if (action === undefined) {
      const said = formatCause(textAt(answer, 'error', 'message'))
      throw refusal(`the LFS server does not have it${said}: ${PUSH_HINT}`, 'not-found')
    }
    const wrong = refusal(`the LFS server has other data than the pointer names: ${PUSH_HINT}`)
    const hash = createHash('sha256')
    let bytes = 0
    const check = async function* (pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
      for await (const piece of pieces) {
        bytes += piece.length
        if (bytes > sizeBytes) throw wrong
        hash.update(piece)
        yield piece
      }
    }
    await pipeline(await this.#send(action, undefined), check, createWriteStream(path))
    if (hash.digest('hex') !== oid) throw wrong
  }

  async #send(action: LfsAction, body: string | undefined): Promise<IncomingMessage> {
    const first = this.#checkUrl(URL.parse(textAt(action, 'href')))
    let url = first
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const own = url.origin === first.origin ? labelsAt(action, 'header') : []
      const response = await this.#request(url, Object.fromEntries(own), body)
      const { statusCode = 0, headers } = response
      if (statusCode === 200) return response
      if (statusCode >= 400 || headers.location === undefined)
        throw newHttpFailure(url, statusCode, await readReply(response))
      response.destroy()
      url = this.#checkUrl(URL.parse(headers.location, url.href))
    }
    throw refusal(`${first.host} redirects too often: ask its operator`)
  }

  #checkUrl(url: URL | null): URL {
    if (url?.protocol !== 'https:')
      throw refusal('LFS works only with HTTPS addresses: check .lfsconfig and the LFS server')
    this.#options.checkHost(url.hostname)
    return url
  }

  #request(
    url: URL,
    given: Readonly<Record<string, string>>,
    body: string | undefined,
  ): Promise<IncomingMessage> {
    const { login, followed, signal } = this.#options
    // A commit must not use the login for other functions of that server.
    const isLfs = url.pathname.includes('/info/lfs/objects/')
    const isOwn = login !== undefined && isLfs && url.origin === URL.parse(followed)?.origin
    const basic = isOwn && Buffer.from(`${login.user}:${login.token}`).toString('base64')
    const headers = {
      'user-agent': 'git-lfs (tsswarm)',
      ...(basic && { authorization: `Basic ${basic}` }),
      ...(body !== undefined && { accept: MEDIA_TYPE, 'content-type': MEDIA_TYPE }),
      ...given,
    }
    const method = body === undefined ? 'GET' : 'POST'
    const options = { method, headers, signal, agent: this.#agent, timeout: IDLE_MS }
    return new Promise((resolve, reject) => {
      const sent = request(url, options, resolve)
      sent.on('timeout', () => sent.destroy(new Error(`no data for ${IDLE_MS / 1_000} s`)))
      sent.on('error', (cause) => {
        const message = `${url.host} cannot be reached: ${messageOf(cause)}`
        const hint = /certificate/.test(message) ? ': add its CA to the credentials' : ''
        reject(new SwarmError('unavailable', message + hint))
      })
      sent.end(body)
    })
  }
}

async function readReply(response: AsyncIterable<Buffer>): Promise<Json> {
  const pieces: Buffer[] = []
  let bytes = 0
  for await (const piece of response) {
    bytes += piece.length
    if (bytes > REPLY_BYTES_MAX) return undefined
    pieces.push(piece)
  }
  return parseJson(Buffer.concat(pieces).toString())
}

/** The error names only the host, because the rest of an address may hold a token. */
function newHttpFailure({ host }: URL, status: number, reply: Json): SwarmError {
  const cause = `${host} answers with status ${status}${formatCause(textAt(reply, 'message'))}`
  if (status >= 500 || status === 408 || status === 429) return new SwarmError('unavailable', cause)
  const hint =
    status === 401 || status === 403
      ? "the credentials must allow LFS, and only the followed repository's server gets them"
      : `turn on LFS there, and ${PUSH_HINT}`
  return refusal(`${cause}: ${hint}`, 'not-found')
}

function formatCause(said: string): string {
  return said === '' ? '' : ` (${said.slice(0, CAUSE_LENGTH_MAX)})`
}
