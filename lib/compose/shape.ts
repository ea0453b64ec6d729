/**
 * Building blocks for the schema of Compose files. A `Shape` is the schema of one kind of value. It
 * validates the value in its short and long forms. It also prints the long form like `docker
 * compose config`, which omits empty and default values.
 */

import { formatDuration } from '../amount.ts'
import { findNanoseconds, findSize, splitCommand } from './amounts.ts'
import { mapOrRefuse } from './faults/refusal-list.ts'
import { parseBoolean } from './interpolate.ts'
import {
  entriesOf,
  isNull,
  type Json,
  type MapNode,
  type Node,
  type Path,
  refuseEntry,
  refuseNode,
  toJson,
  valueText,
} from './node.ts'

export type Shape = {
  /** Throws an error if this value is not allowed at this path of the Compose file. */
  readonly check: (node: Node, path: Path) => void
  /**
   * Returns the value as `docker compose config` prints it, or undefined if that command leaves it
   * out.
   */
  readonly print: (node: Node, path: Path) => Json | undefined
  /**
   * The value that `docker compose config` shows for this key if the Compose file omits the key.
   */
  readonly absent?: Json
  /** The ways to write the value, for the reference in the manual. */
  readonly forms?: readonly Form[]
}

/** The name of a plain value's type, or a collection of other values. */
export type Form =
  | string
  | { readonly kind: 'list' | 'map'; readonly item: Shape }
  | {
      readonly kind: 'object'
      readonly keys: Readonly<Record<string, Shape>>
      readonly required: readonly string[]
    }

type ValueType = 'string' | 'number' | 'integer' | 'boolean' | 'null'

const ARTICLES: Readonly<Record<ValueType | 'list' | 'map', string>> = {
  string: 'a string',
  number: 'a number',
  integer: 'an integer',
  boolean: 'a boolean',
  null: 'empty',
  list: 'a list',
  map: 'a mapping',
}

function typeOf(node: Node): ValueType | 'list' | 'map' {
  if (node.kind !== 'value') return node.kind
  if (node.value === undefined) return 'null'
  if (typeof node.value !== 'number') return typeof node.value as 'string' | 'boolean'
  return Number.isInteger(node.value) ? 'integer' : 'number'
}

function expectTypes(node: Node, path: Path, types: readonly (ValueType | 'list' | 'map')[]): void {
  const type = typeOf(node)
  if (types.includes(type) || (type === 'integer' && types.includes('number'))) return
  const wanted = types.map((each) => ARTICLES[each])
  const last = wanted.pop() ?? ''
  const list = wanted.length === 0 ? last : `${wanted.join(', ')} or ${last}`
  throw refuseNode(node, path, `must be ${list}, not ${ARTICLES[type]}`)
}

type TextRules = {
  readonly types?: readonly ValueType[]
  readonly oneOf?: readonly string[]
  readonly pattern?: RegExp
}

/**
 * Returns the schema for a Compose key with a string value. The canonical Compose file omits the
 * key if the string is empty.
 */
export function text({ types = ['string'], oneOf, pattern }: TextRules = {}): Shape {
  return {
    forms: oneOf?.map((value) => `"${value}"`) ?? types,
    check: (node, path) => {
      expectTypes(node, path, types)
      const value = valueText(node)
      if (oneOf !== undefined && !oneOf.includes(value))
        throw refuseNode(node, path, `"${value}" must be one of ${oneOf.join(', ')}`)
      if (pattern !== undefined && !pattern.test(value))
        throw refuseNode(node, path, `"${value}" is not a valid value`)
    },
    print: (node) => (valueText(node) === '' ? undefined : valueText(node)),
  }
}

type FlagRules = {
  readonly types?: readonly ValueType[]
  /**
   * The default of a boolean Compose key. `docker compose config` omits the key if it has this
   * value. If no default is given, the key is kept.
   */
  readonly silent?: boolean
}

export function flag(
  { types = ['boolean', 'string'], silent }: FlagRules = { silent: false },
): Shape {
  return {
    forms: ['boolean'],
    check: (node, path) => expectTypes(node, path, types),
    print: (node, path) => {
      if (isNull(node)) return undefined
      const value = parseBoolean(valueText(node))
      if (value === undefined)
        throw refuseNode(node, path, `"${valueText(node)}" is not a boolean: write true or false`)
      return value === silent ? undefined : value
    },
  }
}

type NumberRules = {
  readonly types?: readonly ValueType[]
  readonly min?: number
  readonly max?: number
  /**
   * Whether the value 0 is included when the Compose project is printed. By default it is omitted.
   */
  readonly keepsZero?: boolean
  /**
   * Whether to round the number to 32-bit float precision. This is for keys that Docker Compose
   * stores as a 32-bit float.
   */
  readonly isShort?: boolean
}

export function number(rules: NumberRules = {}): Shape {
  const { types = ['number', 'string'], min, max, keepsZero = false, isShort = false } = rules
  return {
    forms: [types.includes('number') ? 'number' : 'integer'],
    check: (node, path) => {
      expectTypes(node, path, types)
      if (node.kind !== 'value' || typeof node.value !== 'number') return
      if (min !== undefined && node.value < min)
        throw refuseNode(node, path, `must be greater than or equal to ${min}`)
      if (max !== undefined && node.value > max)
        throw refuseNode(node, path, `must be less than or equal to ${max}`)
    },
    print: (node, path) => {
      if (isNull(node)) return undefined
      const isWhole = !types.includes('number')
      const value = Number(valueText(node))
      if (
        valueText(node) === '' ||
        !Number.isFinite(value) ||
        (isWhole && !Number.isInteger(value))
      )
        throw refuseNode(
          node,
          path,
          `"${valueText(node)}" is not ${isWhole ? 'an integer' : 'a number'}`,
        )
      if (value === 0 && !keepsZero) return undefined
      return isShort ? shorten(value) : value
    },
  }
}

export function integer(rules: Omit<NumberRules, 'types'> = {}): Shape {
  return number({ types: ['integer', 'string'], ...rules })
}

/** Returns the shortest decimal that rounds to the same 32-bit float as `value`. */
function shorten(value: number): number {
  const target = Math.fround(value)
  for (let digits = 1; digits < 10; digits++) {
    const short = Number(target.toPrecision(digits))
    if (Math.fround(short) === target) return short
  }
  return target
}

/**
 * Returns the schema for a memory or disk size, such as `512m`. Some Compose keys accept -1 for "no
 * limit". The schema's `print` returns the number of bytes as a string.
 */
export function size(rules: Pick<NumberRules, 'types' | 'min'> = {}): Shape {
  return {
    forms: ['size'],
    check: number(rules).check,
    print: (node, path) => {
      if (isNull(node)) return undefined
      const bytes = findSize(valueText(node))
      if (bytes === undefined)
        throw refuseNode(node, path, `invalid size "${valueText(node)}": write 512m or 2g`)
      return bytes === 0 ? undefined : String(bytes)
    },
  }
}

export function duration({ keepsZero = false }: Pick<NumberRules, 'keepsZero'> = {}): Shape {
  return {
    forms: ['duration'],
    check: (node, path) => expectTypes(node, path, ['string']),
    print: (node, path) => {
      if (isNull(node)) return undefined
      const nanoseconds = findNanoseconds(valueText(node))
      if (nanoseconds === undefined)
        throw refuseNode(node, path, `invalid duration "${valueText(node)}": write 30s or 1m30s`)
      if (nanoseconds === 0 && !keepsZero) return undefined
      const sign = nanoseconds < 0 ? '-' : ''
      return `${sign}${formatDuration(Math.abs(nanoseconds))}`
    },
  }
}

/**
 * Returns the schema for a Compose key with a list value. The canonical Compose file omits the key
 * if the list is empty.
 */
export function list(
  item: Shape,
  { isUnique = false }: { readonly isUnique?: boolean } = {},
): Shape {
  return {
    forms: [{ kind: 'list', item }],
    check: (node, path) => {
      expectTypes(node, path, ['list'])
      if (node.kind !== 'list') return
      mapOrRefuse(node.items, (each, index) => item.check(each, [...path, `[${index}]`]))
      if (isUnique) checkUnique(node.items, path)
    },
    print: (node, path) => {
      if (node.kind === 'value') return isNull(node) ? undefined : [valueText(node)]
      if (node.kind !== 'list' || node.items.length === 0) return undefined
      return mapOrRefuse(
        node.items,
        (each, index) => item.print(each, [...path, `[${index}]`]) ?? '',
      )
    },
  }
}

function checkUnique(items: readonly Node[], path: Path): void {
  const known = new Set<string>()
  for (const [index, item] of items.entries()) {
    const key = JSON.stringify(toJson(item))
    if (known.has(key)) throw refuseNode(item, [...path, `[${index}]`], `${key} is listed twice`)
    known.add(key)
  }
}

export const texts: Shape = list(text(), { isUnique: true })

/** The schema for a string or a list of strings. A single string is converted to a list. */
export const textOrTexts: Shape = {
  ...either({ value: text(), list: texts }),
  print: texts.print,
}

/**
 * Returns the schema for a Compose value that can be written in several forms: as text, as a list
 * or as a map. `shapes` holds one schema for each allowed form.
 */
export function either(shapes: Partial<Readonly<Record<Node['kind'], Shape>>>): Shape {
  const kinds = { value: 'string', list: 'list', map: 'map' } as const
  const types = (['value', 'list', 'map'] as const).filter((kind) => shapes[kind] !== undefined)
  return {
    forms: Object.values(shapes).flatMap(({ forms = [] }) => forms),
    check: (node, path) => {
      const shape = shapes[node.kind]
      if (shape === undefined || isNull(node))
        expectTypes(
          node,
          path,
          types.map((kind) => kinds[kind]),
        )
      shape?.check(node, path)
    },
    print: (node, path) =>
      isNull(node) ? undefined : (shapes[node.kind] ?? shapes.list)?.print(node, path),
  }
}

/** Wraps a schema so that it also accepts an empty YAML value, which it converts to undefined. */
export function optional(shape: Shape): Shape {
  return {
    ...shape,
    check: (node, path) => {
      if (!isNull(node)) shape.check(node, path)
    },
    print: (node, path) => (isNull(node) ? undefined : shape.print(node, path)),
  }
}

const NAME = /^[a-zA-Z0-9._-]+$/

type MapRules = {
  readonly names?: RegExp
  /** Whether entries with an empty value are printed as `null`. */
  readonly keepsEmpty?: boolean
}

/** Returns the schema of a map with user-defined keys. */
export function mapOf(entry: Shape, { names = NAME, keepsEmpty = false }: MapRules = {}): Shape {
  return {
    forms: [{ kind: 'map', item: entry }],
    check: (node, path) => {
      expectTypes(node, path, ['map'])
      if (node.kind !== 'map') return
      mapOrRefuse(node.entries, ([name, each]) => {
        if (!names.test(name)) throw refuseNode(each, path, `"${name}" is not allowed as a name`)
        entry.check(each, [...path, name])
      })
    },
    print: (node, path) => {
      if (node.kind !== 'map' || node.entries.size === 0) return undefined
      const printed = mapOrRefuse(sortByName(node), ([name, each]) => {
        const value = entry.print(each, [...path, name])
        return [name, value ?? (keepsEmpty ? null : undefined)] as const
      })
      return toObject(printed)
    },
  }
}

function sortByName(node: MapNode): readonly (readonly [string, Node])[] {
  return [...node.entries].sort(([a], [b]) => (a < b ? -1 : 1))
}

function toObject(entries: readonly (readonly [string, Json | undefined])[]): Json {
  const kept = entries.filter((entry): entry is [string, Json] => entry[1] !== undefined)
  return Object.fromEntries(kept)
}

type ObjectRules = {
  readonly required?: readonly string[]
  /** Whether extension keys, which start with `x-`, are refused. */
  readonly isClosed?: boolean
}

/**
 * Returns the schema of a map with a fixed set of keys. Extension keys, which start with `x-`, are
 * accepted but dropped.
 */
export function object(
  keys: Readonly<Record<string, Shape>>,
  { required = [], isClosed = false }: ObjectRules = {},
): Shape {
  const known = new Map(Object.entries(keys))
  return {
    forms: [{ kind: 'object', keys, required }],
    check: (node, path) => {
      expectTypes(node, path, ['map'])
      if (node.kind !== 'map') return
      mapOrRefuse(node.entries, ([name, entry]) => {
        const shape = known.get(name)
        if (shape !== undefined) shape.check(entry, [...path, name])
        else if (isClosed || !name.startsWith('x-'))
          throw refuseEntry(
            entry,
            path,
            name,
            `unknown key "${name}"${suggest(name, [...known.keys()])}`,
          )
      })
      for (const name of required)
        if (!node.entries.has(name)) throw refuseNode(node, path, `${name} is missing`)
    },
    print: (node, path) => {
      if (node.kind !== 'map') return undefined
      return toObject(
        mapOrRefuse(known, ([name, shape]) => {
          const entry = node.entries.get(name)
          const value = entry === undefined ? undefined : shape.print(entry, [...path, name])
          return [name, value ?? shape.absent] as const
        }),
      )
    },
  }
}

/**
 * Adds a default value to a key's schema. If the Compose file omits the key, the normalized project
 * still contains the key, with the default as its value.
 */
export function withDefault(shape: Shape, absent: Json = {}): Shape {
  return { ...shape, absent }
}

function suggest(name: string, known: readonly string[]): string {
  const normal = (word: string): string => word.toLowerCase().replaceAll(/[^a-z]|s$/g, '')
  const close =
    known.find((each) => normal(each) === normal(name)) ??
    known.find((each) => isOneSlipAway(normal(each), normal(name)))
  return close === undefined ? '' : `: did you mean "${close}"?`
}

/** Returns whether the words differ only in one letter, or in the order of two neighbours. */
function isOneSlipAway(left: string, right: string): boolean {
  if (left.length < 4 || Math.abs(left.length - right.length) > 1) return false
  let at = 0
  while (at < left.length && left[at] === right[at]) at++
  const [a, b] = [left.slice(at), right.slice(at)]
  const swapped = a.charAt(1) + a.charAt(0) + a.slice(2)
  return a.slice(1) === b.slice(1) || a.slice(1) === b || a === b.slice(1) || swapped === b
}

const PAIR_VALUES: readonly ValueType[] = ['string', 'number', 'boolean', 'null']

type PairRules = {
  /**
   * Controls how a name without a value, such as a bare `FOO`, is printed: `true` gives `FOO:
   * null`, and `false` gives `FOO: ""`.
   */
  readonly keepsEmpty?: boolean
  readonly types?: readonly ValueType[]
}

/**
 * Returns the schema of name-value pairs, such as labels. They are written as a map, or as a list
 * of `name=value`.
 */
export function pairs({ keepsEmpty = false, types = PAIR_VALUES }: PairRules = {}): Shape {
  const empty = keepsEmpty ? null : ''
  return {
    forms: ['mapping', 'list of NAME=VALUE'],
    check: (node, path) => {
      expectTypes(node, path, ['map', 'list'])
      if (node.kind === 'list') texts.check(node, path)
      mapOrRefuse(entriesOf(node), ([name, each]) => expectTypes(each, [...path, name], types))
    },
    print: (node, path) => {
      if (node.kind === 'value') return undefined
      const found = new Map<string, Json>()
      if (node.kind === 'map')
        for (const [name, each] of sortByName(node))
          found.set(name, isNull(each) ? empty : valueText(each))
      else
        for (const [index, each] of node.items.entries()) {
          const pair = valueText(each)
          const equals = pair.indexOf('=')
          const name = equals < 0 ? pair : pair.slice(0, equals)
          if (keepsEmpty && /\s$/.test(name))
            throw refuseNode(
              each,
              [...path, `[${index}]`],
              `remove the space after "${name.trim()}"`,
            )
          found.set(name, equals < 0 ? empty : pair.slice(equals + 1))
        }
      return found.size === 0 ? undefined : Object.fromEntries(found)
    },
  }
}

/**
 * Returns the schema for driver options: a map whose values are strings or numbers. The schema's
 * `print` converts all values to strings.
 */
export function options(types: readonly ValueType[] = ['string', 'number']): Shape {
  const values: Shape = {
    forms: types,
    check: (node, path) => expectTypes(node, path, types),
    print: valueText,
  }
  return mapOf(values, { names: /./ })
}

/** A command, written either as a list of words or as a string that is split into words. */
export const command: Shape = {
  forms: ['string', { kind: 'list', item: text() }],
  check: (node, path) => {
    expectTypes(node, path, ['string', 'list', 'null'])
    if (node.kind === 'list') list(text()).check(node, path)
  },
  print: (node, path) => {
    if (isNull(node)) return null
    if (node.kind === 'list') return node.items.map(valueText)
    const split = splitCommand(valueText(node))
    if ('words' in split) return split.words
    throw refuseNode(node, path, `invalid command: ${split.problem}`)
  },
  absent: null,
}

/** Prints `empty` where the shape would leave the key out. */
export function keepEmpty(shape: Shape, empty: Json): Shape {
  return { ...shape, print: (node, path) => shape.print(node, path) ?? empty }
}

const anyDuration = duration({ keepsZero: true })

export const durationOrZero: Shape = {
  ...anyDuration,
  check: (node, path) => {
    if (node.kind !== 'value' || node.value !== 0) anyDuration.check(node, path)
  },
}

/** Accepts `false` in place of a mapping. */
export function orFalse(shape: Shape): Shape {
  return {
    forms: [...(shape.forms ?? []), 'false'],
    check: (node, path) => {
      if (node.kind !== 'value') shape.check(node, path)
      else if (parseBoolean(valueText(node)) !== false)
        throw refuseNode(node, path, 'must be a mapping, or false to turn it off')
    },
    print: (node, path) => (node.kind === 'value' ? false : shape.print(node, path)),
  }
}
