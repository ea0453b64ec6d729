/** Pulls and pushes images with the user's stored credentials, and prints the daemon's progress. */
import { SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt, parseJson, textAt } from '../../lib/json/json.ts'
import { type Client, type Query, rewriteDockerCommands } from '../client.ts'
import type { World } from '../command.ts'
import { readLines } from '../frames.ts'
import { findRegistryAuth } from '../service/registry-auth.ts'

export type Transfer = {
  readonly client: Client
  readonly env: World['env']
  /** Prints a progress line. If undefined, no progress is shown. */
  readonly print: ((line: string) => void) | undefined
  /** If set, credentials that cannot be read cause a warning, and the transfer is anonymous. */
  readonly warn?: World['warn']
  readonly isJson?: boolean
}

/** Whether the image's name contains a tag or a digest. */
export function hasTagOrDigest(name: string): boolean {
  return name.includes('@') || name.lastIndexOf(':') > name.lastIndexOf('/')
}

/**
 * Returns the query parameters for pulling one image. They always include a tag or digest, because
 * the daemon would otherwise pull all tags.
 */
export function pullQuery(name: string): Query {
  return { fromImage: name, tag: hasTagOrDigest(name) ? undefined : 'latest' }
}

/**
 * Sends a request to transfer an image, such as a push, and prints each new status that the daemon
 * reports.
 */
export async function transfer(
  { client, env, print, warn, isJson }: Transfer,
  path: string,
  { query, name }: { readonly query: Query; readonly name: string },
): Promise<void> {
  const auth = findRegistryAuth(name, env, warn)
  const headers = { 'X-Registry-Auth': auth === '' ? 'e30=' : auth }
  await printStatuses(client.stream(path, { method: 'POST', query, headers }), print, isJson)
}

/** Prints each new status in the daemon's reply. Throws if the reply reports an error. */
export async function printStatuses(
  reply: AsyncIterable<Buffer>,
  print: Transfer['print'],
  isJson: boolean | undefined,
): Promise<void> {
  for await (const { data } of readLines(reply)) {
    for (const line of readJsonLines(data.toString())) {
      const error = textAt(line, 'error')
      if (error !== '') throw new SwarmError('unknown', rewriteDockerCommands(error))
      const text = isJson === true ? JSON.stringify(line) : formatStatus(line)
      if (text !== '') print?.(text)
    }
  }
}

/**
 * Formats one status line of a pull or push. Returns an empty string for per-layer progress
 * updates.
 */
function formatStatus(line: Json): string {
  const [status, id] = [textAt(line, 'status'), textAt(line, 'id')]
  if (status === '' || numberAt(line, 'progressDetail', 'total') > 0) return ''
  return id === '' ? status : `${id}: ${status}`
}

export function readJsonLines(text: string): readonly Json[] {
  return text.split('\n').flatMap((line) => parseJson(line) ?? [])
}
