/**
 * The strict reader for JSON objects. Each method returns a field with the requested type, or
 * throws an error that names the field. The keeper (the node's small helper process) uses this
 * class, because a schema library would take too much memory (`docs/contributing/keeper.md`).
 *
 * There are two kinds of documents:
 * - A program wrote the document, so every field that is read must be there.
 * - A person wrote the document. A null or missing field is then read as empty, and an error gives
 *   the path of the field in the document (`syscalls[3].action: must be …`).
 */
import { refusal, type SwarmError } from '../errors.ts'
import { isObject } from './json.ts'

/** Reads one item of a list. The item is the field `name` of `fields`. */
type ReadItem<T> = (fields: Fields, name: string) => T

export class Fields {
  readonly #values: Readonly<Record<string, unknown>>
  readonly #path: string | undefined

  /** `path` is given only if a person wrote the document. It names the object in errors. */
  constructor(value: unknown, path?: string) {
    const values = path === undefined ? value : (value ?? {})
    if (!isObject(values))
      throw refusal(path === undefined ? 'expected an object' : `${path}: must be an object`)
    this.#values = values
    this.#path = path
  }

  /** Throws if the object has a field whose name is not in `known`. */
  allowOnly(known: readonly string[]): void {
    for (const name of this.names())
      if (!known.includes(name)) throw this.refuse(name, 'unknown field')
  }

  names(): readonly string[] {
    return Object.keys(this.#values)
  }

  has(name: string): boolean {
    return this.#values[name] !== undefined
  }

  text(name: string): string {
    const value = this.#get(name, '')
    if (typeof value !== 'string') throw this.refuse(name, 'must be a string')
    return value
  }

  integer(name: string): number {
    const value = this.#get(name, 0)
    if (typeof value !== 'number' || !Number.isSafeInteger(value))
      throw this.refuse(name, 'must be a whole number')
    return value
  }

  /** Returns a whole number that is not negative, or undefined if the field is null or missing. */
  findCount(name: string): number | undefined {
    const value = this.#values[name] ?? undefined
    if (value === undefined) return undefined
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0)
      throw this.refuse(name, 'must be a whole number from 0 to 2^53')
    return value
  }

  number(name: string): number {
    const value = this.#get(name, 0)
    if (typeof value !== 'number') throw this.refuse(name, 'must be a number')
    return value
  }

  flag(name: string): boolean {
    const value = this.#get(name, false)
    if (typeof value !== 'boolean') throw this.refuse(name, 'must be true or false')
    return value
  }

  choice<const T extends string>(name: string, choices: readonly T[]): T {
    const value = this.text(name)
    const found = choices.find((choice) => choice === value)
    if (found !== undefined) return found
    const reason = `must be one of ${choices.join(', ')}`
    if (this.#path === undefined) throw this.refuse(name, reason)
    throw this.refuse(name, value === '' ? 'must be given' : `"${value}" ${reason}`)
  }

  texts(name: string): readonly string[] {
    if (this.#path !== undefined) return this.items(name, (fields, item) => fields.text(item))
    return this.#list(name).map((value) => {
      if (typeof value !== 'string') throw this.refuse(name, 'must be a list of strings')
      return value
    })
  }

  integers(name: string): readonly number[] {
    return this.items(name, (fields, item) => fields.integer(item))
  }

  pairs(name: string): readonly (readonly [string, string])[] {
    return this.#list(name).map((value) => {
      const [key, text]: readonly unknown[] = Array.isArray(value) ? value : []
      if (typeof key !== 'string' || typeof text !== 'string')
        throw this.refuse(name, 'must be a list of pairs of strings')
      return [key, text]
    })
  }

  items<T>(name: string, read: ReadItem<T>): readonly T[] {
    return this.#list(name).map((value, at) => {
      const item = this.#path === undefined ? name : `${name}[${at}]`
      return read(new Fields({ [item]: value }, this.#path), item)
    })
  }

  /** Reads a field that holds either a list or a single item. A missing field has no items. */
  oneOrMore<T>(name: string, read: ReadItem<T>): readonly T[] {
    if (!this.has(name)) return []
    return Array.isArray(this.#values[name]) ? this.items(name, read) : [read(this, name)]
  }

  objects<T>(name: string, read: (fields: Fields) => T): readonly T[] {
    return this.#list(name).map((value, at) =>
      read(new Fields(value, this.#path && `${this.#path}.${name}[${at}]`)),
    )
  }

  object<T>(name: string, read: (fields: Fields) => T): T {
    const value = this.#get(name, {})
    if (!isObject(value)) throw this.refuse(name, 'must be an object')
    return read(new Fields(value, this.#path && `${this.#path}.${name}`))
  }

  /** Returns an error that names the field and says why it is invalid. The caller throws it. */
  refuse(name: string, reason: string): SwarmError {
    if (this.#path === undefined) return refusal(`field "${name}" ${reason}`)
    return refusal(`${this.#path}.${name}: ${reason}`)
  }

  #list(name: string): readonly unknown[] {
    const value = this.#get(name, [])
    if (!Array.isArray(value)) throw this.refuse(name, 'must be a list')
    return value
  }

  #get(name: string, empty: unknown): unknown {
    return this.#path === undefined ? this.#values[name] : (this.#values[name] ?? empty)
  }
}
