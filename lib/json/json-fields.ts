/**
 * Reads typed fields from unvalidated JSON objects. Each method returns a field with the requested
 * type, or throws an error that names the field. The keeper (the node's small helper process) uses
 * this class, because a schema library would take too much memory (`docs/contributing/keeper.md`).
 */
import { SwarmError } from '../errors.ts'
import { isObject } from './json.ts'

export class Fields {
  readonly #values: Readonly<Record<string, unknown>>

  constructor(value: unknown) {
    if (!isObject(value)) throw new SwarmError('invalid-argument', 'expected an object')
    this.#values = value
  }

  text(name: string): string {
    const value = this.#values[name]
    if (typeof value !== 'string') throw wrongType(name, 'a string')
    return value
  }

  integer(name: string): number {
    const value = this.#values[name]
    if (typeof value !== 'number' || !Number.isSafeInteger(value)) {
      throw wrongType(name, 'a whole number')
    }
    return value
  }

  number(name: string): number {
    const value = this.#values[name]
    if (typeof value !== 'number') throw wrongType(name, 'a number')
    return value
  }

  flag(name: string): boolean {
    const value = this.#values[name]
    if (typeof value !== 'boolean') throw wrongType(name, 'true or false')
    return value
  }

  choice<T extends string>(name: string, choices: readonly T[]): T {
    const value = this.text(name)
    const found = choices.find((choice) => choice === value)
    if (found === undefined) throw wrongType(name, `one of ${choices.join(', ')}`)
    return found
  }

  texts(name: string): readonly string[] {
    return this.#list(name).map((value) => {
      if (typeof value !== 'string') throw wrongType(name, 'a list of strings')
      return value
    })
  }

  integers(name: string): readonly number[] {
    return this.#list(name).map((value) => new Fields({ [name]: value }).integer(name))
  }

  pairs(name: string): readonly (readonly [string, string])[] {
    return this.#list(name).map((value) => {
      const [key, text]: readonly unknown[] = Array.isArray(value) ? value : []
      if (typeof key !== 'string' || typeof text !== 'string')
        throw wrongType(name, 'a list of pairs of strings')
      return [key, text]
    })
  }

  objects<T>(name: string, read: (fields: Fields) => T): readonly T[] {
    return this.#list(name).map((value) => read(new Fields(value)))
  }

  object<T>(name: string, read: (fields: Fields) => T): T {
    const value = this.#values[name]
    if (!isObject(value)) throw wrongType(name, 'an object')
    return read(new Fields(value))
  }

  has(name: string): boolean {
    return this.#values[name] !== undefined
  }

  #list(name: string): readonly unknown[] {
    const value = this.#values[name]
    if (!Array.isArray(value)) throw wrongType(name, 'a list')
    return value
  }
}

function wrongType(name: string, wanted: string): SwarmError {
  return new SwarmError('invalid-argument', `field "${name}" must be ${wanted}`)
}
