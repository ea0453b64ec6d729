/**
 * A strict reader for hand-written JSON. Each value carries its path in the document, so that
 * errors can say where the problem is (`syscalls[3].action: must be …`). Unknown fields are refused
 * rather than silently ignored. A null or missing field is read as an empty object, list or string.
 */
import { SwarmError } from '../errors.ts'

export type JsonPlace = { readonly json: unknown; readonly path: string }

/**
 * Returns a getter for the members of a JSON object. Throws if the object has a member whose name
 * is not in `known`.
 */
export function membersOf(place: JsonPlace, known: readonly string[]): (name: string) => JsonPlace {
  const json = place.json ?? {}
  if (typeof json !== 'object' || Array.isArray(json)) throw refuse(place, 'must be an object')
  const members = new Map<string, unknown>(Object.entries(json))
  const at = (name: string): JsonPlace => ({
    json: members.get(name),
    path: `${place.path}.${name}`,
  })
  for (const name of members.keys())
    if (!known.includes(name)) throw refuse(at(name), 'unknown field')
  return at
}

export function listOf<T>(place: JsonPlace, read: (item: JsonPlace) => T): readonly T[] {
  const json = place.json ?? []
  if (!Array.isArray(json)) throw refuse(place, 'must be a list')
  return json.map((item, at) => read({ json: item, path: `${place.path}[${at}]` }))
}

export function textOf(place: JsonPlace): string {
  const json = place.json ?? ''
  if (typeof json !== 'string') throw refuse(place, 'must be a string')
  return json
}

export function findCount(place: JsonPlace): number | undefined {
  const json = place.json ?? undefined
  if (json === undefined || (typeof json === 'number' && Number.isSafeInteger(json) && json >= 0))
    return json
  throw refuse(place, 'must be a whole number from 0 to 2^53')
}

/** Returns the JSON value as a string. Throws an error if it is not one of `words`. */
export function choiceOf<const V extends string>(place: JsonPlace, words: readonly V[]): V {
  const text = textOf(place)
  const word = words.find((each) => each === text)
  if (word !== undefined) return word
  throw refuse(
    place,
    text === '' ? 'must be given' : `"${text}" must be one of ${words.join(', ')}`,
  )
}

/**
 * Returns an error for an invalid JSON value. The message starts with the value's path in the
 * document. The caller throws the error.
 */
export function refuse({ path }: JsonPlace, reason: string): SwarmError {
  return new SwarmError('invalid-argument', `${path}: ${reason}`)
}
