/**
 * Parses request bodies, which are either JSON or empty. Error messages match Docker's. As in
 * Docker, the last value wins if a JSON object has duplicate keys.
 */
import { refusal, SwarmError } from '../lib/errors.ts'
import { parseExactly } from '../lib/json/large-numbers.ts'
import { HIDDEN, hasPlaceholder } from './access/hidden-values.ts'

/**
 * The maximum size of a request body, in bytes. Swarm objects are under 1 MiB. The limit is higher
 * because base64 encoding makes secret and config data a third larger.
 */
export const BODY_BYTES_MAX = 4_194_304

/**
 * A field or an object takes far longer to read than its few bytes suggest. No stack can store so
 * many, and a container can still expose all ports of two protocols.
 */
const BULK_MAX = 135_000
/** Only a map or list with more entries than this counts as bulk. */
const USUAL_ENTRIES_MAX = 1_000

/**
 * Returns the parsed JSON. Returns undefined if the body is empty, even if its content type is not
 * JSON.
 */
export function parseBody(body: Buffer, contentType: string): unknown {
  if (body.length === 0) return undefined
  const mediaType = (contentType.split(';')[0] ?? '').trim().toLowerCase()
  if (mediaType !== 'application/json')
    throw refusal(`unsupported Content-Type header (${contentType}): must be 'application/json'`)
  const text = body.toString('utf8')
  if (text.trim() === '') return undefined
  if (hasPlaceholder(text))
    throw refusal(
      `the request has ${HIDDEN} in place of a value, because it was read without the right to change that object: use a role that may change it, and for copied data the grant data-from`,
    )
  if (countBulk(text) > BULK_MAX)
    throw refusal(
      `the maps and lists of objects in the body have more than ${BULK_MAX} entries: send fewer`,
    )
  try {
    return parseExactly(text)
  } catch (error) {
    const reason = error instanceof Error ? error.message : ''
    throw new SwarmError(
      'invalid-argument',
      reason.includes('after JSON')
        ? 'unexpected content after JSON'
        : `invalid JSON: ${withoutContent(reason)}`,
      { cause: error },
    )
  }
}

/** Counts the fields of large objects and the objects of large lists, without parsing them. */
function countBulk(text: string): number {
  if (text.length < 2 * BULK_MAX) return 0
  const outer: number[] = []
  let [bulk, entries, isText, last] = [0, 0, false, '']
  for (let at = 0; at < text.length; at++) {
    const sign = text.charAt(at)
    if (sign === '"') isText = !isText
    else if (isText) at += sign === '\\' ? 1 : 0
    else if (sign === ':') entries++
    else if (sign === '{' || sign === '[') {
      outer.push(last === ':' ? entries : entries + 1)
      entries = 0
    } else if (sign === '}' || sign === ']') {
      if (entries > USUAL_ENTRIES_MAX) bulk += entries
      entries = outer.pop() ?? 0
    }
    if (sign > ' ') last = sign
  }
  return bulk
}

/**
 * Returns whether the request body is a byte stream, such as an uploaded archive, rather than JSON.
 */
export function isBytes(body: unknown): body is AsyncIterable<Uint8Array> {
  return typeof body === 'object' && body !== null && Symbol.asyncIterator in body
}

/**
 * Removes the excerpt of the input from a JSON parser's error message, because the input may
 * contain a secret.
 */
function withoutContent(reason: string): string {
  const quoted = reason.endsWith('is not valid JSON') ? reason.indexOf(', ') : -1
  return (quoted < 0 ? reason : reason.slice(0, quoted)).replace(/\s+/g, ' ')
}
