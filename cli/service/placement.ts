/**
 * Applies the task placement flags: Docker's `--placement-pref` and `--generic-resource`, and
 * tsswarm's `--affinity`, `--anti-affinity`, `--placement-strategy` and `--max-unavailable`.
 *
 * In `service update`:
 * - New placement preferences rank below the existing ones.
 * - A generic resource is replaced or removed by its kind.
 * - An affinity is replaced or removed by its service name.
 */

import { PLACEMENT } from '../../lib/docker/spec-paths.ts'
import { compact, type Json, type JsonObject, listAt, setAt, textAt } from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../../rules/docker/extensions.ts'
import type { Flags } from '../command.ts'
import { parseChoice, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { splitPair } from './label.ts'
import { readListEdit, type Verb } from './list-edit.ts'

const PREFERENCES = [...PLACEMENT, 'Preferences']
const AFFINITIES = extensionPath(...PLACEMENT, 'Affinities')
const GENERIC = ['TaskTemplate', 'Resources', 'Reservations', 'GenericResources']

export function applyPlacement(before: Json, flags: Flags, verb: Verb): Json {
  let spec = before
  const strategy = flags.text('placement-strategy')
  if (strategy !== undefined) {
    const parsed = parseChoice(strategy, 'placement-strategy', ['spread', 'binpack'])
    spec = setAt(spec, extensionPath(...PLACEMENT, 'Strategy'), parsed)
  }
  const max = flags.text('max-unavailable')
  if (max !== undefined) {
    const count = parseCount(max, 'max-unavailable')
    spec = setAt(
      spec,
      extensionPath('DisruptionBudget'),
      count === 0 ? undefined : { MaxUnavailable: count },
    )
  }
  spec = editList(spec, flags, verb, {
    flag: 'placement-pref',
    path: PREFERENCES,
    parse: parsePreference,
    keyOf: (item) => textAt(item, 'Spread', 'SpreadDescriptor'),
  })
  spec = editList(spec, flags, verb, {
    flag: 'generic-resource',
    path: GENERIC,
    parse: parseGenericResource,
    parseKey: (text) => splitPair(text)[0],
    keyOf: (item) => textAt(item, 'DiscreteResourceSpec', 'Kind'),
  })
  for (const isAnti of [false, true])
    spec = editList(spec, flags, verb, {
      flag: isAnti ? 'anti-affinity' : 'affinity',
      path: AFFINITIES,
      parse: (text, flag) => parseAffinity(text, flag, isAnti),
      keyOf: affinityKey,
    })
  return spec
}

type ListFlag = {
  /**
   * The `service create` flag that adds items to this list, such as `placement-pref`. `service
   * update` uses the same name with the suffixes `-add` and `-rm`.
   */
  readonly flag: string
  readonly path: readonly string[]
  readonly parse: (text: string, flag: string) => JsonObject
  /**
   * An optional parser for a removal flag, such as `--generic-resource-rm`. It returns the key of
   * the item to remove. By default, the parser of the matching `-add` flag is used.
   */
  readonly parseKey?: (text: string) => string
  readonly keyOf: (item: Json) => string
}

/**
 * Applies the user's flags to a list in the service's spec, removals first. A new item replaces an
 * existing item with the same key.
 */
function editList(spec: Json, flags: Flags, verb: Verb, list: ListFlag): Json {
  const { flag, path, parse, keyOf } = list
  const { add, remove } = readListEdit(flags, verb, flag)
  const added = add.map((text) => parse(text, flag))
  const removed = remove.map((text) => list.parseKey?.(text) ?? keyOf(parse(text, flag)))
  if (added.length + removed.length === 0) return spec
  const items = new Map<string, Json>()
  for (const item of listAt(spec, ...path)) items.set(keyOf(item), item)
  for (const key of removed) items.delete(key)
  for (const item of added) items.set(keyOf(item), item)
  return setAt(spec, path, [...items.values()])
}

function parsePreference(text: string, flag: string): JsonObject {
  const [strategy, label] = splitPair(text)
  if (label === undefined || label === '')
    throw usageError(`invalid argument "${text}" for "--${flag}": use spread=node.labels.NAME`)
  if (strategy !== 'spread')
    throw usageError(`only the spread placement preference is supported (got: ${strategy})`)
  return { Spread: { SpreadDescriptor: label } }
}

function parseGenericResource(text: string, flag: string): JsonObject {
  const [kind, value] = splitPair(text)
  if (kind === '' || value === undefined || !/^\d+$/.test(value))
    throw usageError(`invalid argument "${text}" for "--${flag}": use KIND=NUMBER`)
  return { DiscreteResourceSpec: { Kind: kind, Value: parseCount(value, flag) } }
}

function parseAffinity(text: string, flag: string, isAnti: boolean): JsonObject {
  const [kind, name] = splitPair(text)
  if (kind !== 'service' || name === undefined || name === '')
    throw usageError(`invalid argument "${text}" for "--${flag}": use service=NAME`)
  return compact({ Service: name, Anti: isAnti ? true : undefined })
}

function affinityKey(item: Json): string {
  const { Anti = false, Service } = extensionsOf<'affinity'>(item)
  return `${Anti} ${Service}`
}
