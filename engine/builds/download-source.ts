/** Downloads the file of an `ADD URL` instruction, for `copy-step.ts`. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { utimes } from 'node:fs/promises'
import { refusal } from '../../lib/errors.ts'
import { openDownload } from '../images/registry/download.ts'
import { isFolderPath } from './copy.ts'
import type { BuildKitInputs } from './local-builds.ts'
import { newSource, type Source } from './sources.ts'

export type DownloadOptions = {
  /** The destination in the image. */
  readonly target: string
  /** The folder that receives the file. */
  readonly folder: string
  /** The expected digest, or an empty string. */
  readonly checksum: string
  readonly buildKit: BuildKitInputs | undefined
  readonly signal: AbortSignal
}

/** Matches strings that are not valid as a file's base name. */
const NO_NAME = /^\.{0,2}$|[/\0]/
/** The starts of the names of secrets that hold a server's credentials, and their schemes. */
const AUTH_SECRETS = [
  ['HTTP_AUTH_TOKEN_', 'Bearer '],
  ['HTTP_AUTH_HEADER_', ''],
] as const

/** Downloads a file and checks its digest. */
export async function downloadSource(
  address: string,
  { target, folder, checksum, buildKit, signal }: DownloadOptions,
): Promise<Source> {
  const url = URL.parse(address)
  if (url === null) throw refusal(`ADD failed: ${address} is not a valid URL`)
  const { headers, chunks, close } = await openDownload(url, signal, await findAuth(url, buildKit))
  try {
    const name =
      buildKit === undefined
        ? nameOf(url.pathname) || findOfferedName(headers['content-disposition'] ?? '')
        : nameOf(url.pathname.replace(/\/$/, '')) || '__unnamed__'
    if (name === '' && isFolderPath(target))
      throw refusal(`ADD failed: cannot determine filename from url: ${address}`)
    const source = await newSource(folder, name || 'download', chunks, 0o600)
    if (checksum !== '') await checkDigest(source.path, checksum)
    // As in Docker, the downloaded file's modification time comes from the Last-Modified header.
    // Without that header, it is the start of 1970.
    const modified = new Date(Date.parse(headers['last-modified'] ?? '') || 0)
    await utimes(source.path, modified, modified)
    return source
  } finally {
    close()
  }
}

async function findAuth(
  { hostname }: URL,
  buildKit: BuildKitInputs | undefined,
): Promise<Readonly<Record<string, string>>> {
  for (const [prefix, scheme] of AUTH_SECRETS) {
    const data = await buildKit?.findSecret(prefix + hostname)
    if (data === undefined) continue
    const text = Buffer.from(data).toString().trim()
    if (/[^ -~]/.test(text))
      throw refusal(`secret ${prefix}${hostname} must be one line of ASCII text`)
    return { authorization: scheme + text }
  }
  return {}
}

async function checkDigest(path: string, expected: string): Promise<void> {
  const [algorithm = ''] = expected.split(':')
  const sum = createHash(algorithm)
  for await (const chunk of createReadStream(path)) sum.update(chunk)
  const found = `${algorithm}:${sum.digest('hex')}`
  if (found !== expected)
    throw refusal(
      `ADD failed: digest mismatch: the download has ${found}, but --checksum is ${expected}`,
    )
}

/** Returns the file name at the end of a URL's path, or an empty string if there is none. */
function nameOf(pathname: string): string {
  const last = pathname.split('/').at(-1) ?? ''
  try {
    const name = decodeURIComponent(last)
    return NO_NAME.test(name) ? '' : name
  } catch {
    // The URL has a malformed percent escape, so use the name without decoding it.
    return last
  }
}

/** Returns the file name in a Content-Disposition header, or an empty string if there is none. */
function findOfferedName(header: string): string {
  const [, quoted, plain] = /;\s*filename=(?:"([^"]*)"|([^;\s]+))/i.exec(header) ?? []
  const name = (quoted ?? plain ?? '').split('/').at(-1) ?? ''
  return NO_NAME.test(name) ? '' : name
}
