/**
 * The syntax tree of a parsed Compose file. Every node records its source file and line, so that
 * later steps can cite them in errors. Trees are immutable: a step that changes something creates
 * new nodes.
 */

import { type ErrorOptions, SwarmError } from '../errors.ts'
import { mapOrRefuse } from './faults/refusal-list.ts'

export type SourceLocation = { readonly file: string; readonly line: number }

/**
 * The YAML tag `!reset` or `!override`, which controls how a value is merged with earlier Compose
 * files. `reset` removes the earlier value. `override` replaces it instead of merging with it.
 */
export type MergeTag = 'reset' | 'override'

type Common = { readonly place: SourceLocation; readonly mark?: MergeTag | undefined }

export type MapNode = Common & {
  readonly kind: 'map'
  readonly entries: ReadonlyMap<string, Node>
}

export type ListNode = Common & { readonly kind: 'list'; readonly items: readonly Node[] }

export type ValueNode = Common & {
  readonly kind: 'value'
  /** The parsed YAML scalar. `undefined` stands for YAML's `null`. */
  readonly value: string | number | boolean | undefined
  /**
   * The value as a string, formatted as Docker Compose's Go code would format it. Large numbers
   * keep all of their digits.
   */
  readonly text: string
  /** Whether the number was written in floating-point notation, such as `1.0`. */
  readonly isFraction?: boolean
  /** How a number or a boolean was written, if that differs from `text`. */
  readonly written?: string
  /**
   * Set for a path that was written relative to a folder of the client: `./a` and `$PWD/a` for the
   * project, or `~/a` for the home folder.
   */
  readonly origin?: 'project' | 'home' | undefined
}

export type Node = MapNode | ListNode | ValueNode

/** A node's path from the root of the tree, as map keys and list indexes. */
export type Path = readonly string[]

export type Json = string | number | boolean | null | readonly Json[] | JsonObject
export type JsonObject = { readonly [key: string]: Json }

export function newMap(entries: Iterable<readonly [string, Node]>, place: SourceLocation): MapNode {
  return { kind: 'map', entries: new Map(entries), place }
}

export function newList(items: readonly Node[], place: SourceLocation): ListNode {
  return { kind: 'list', items, place }
}

export function newValue(
  value: string | number | boolean | undefined,
  place: SourceLocation,
): ValueNode {
  return { kind: 'value', value, text: value === undefined ? '' : String(value), place }
}

export function isNull(node: Node | undefined): boolean {
  return node === undefined || (node.kind === 'value' && node.value === undefined)
}

export function findText(node: Node | undefined): string | undefined {
  return node?.kind === 'value' && typeof node.value === 'string' ? node.value : undefined
}

/** Returns a scalar of any type as text. For a map or a list, the result is empty. */
export function valueText(node: Node): string {
  return node.kind === 'value' ? node.text : ''
}

export function isText(node: Node | undefined, text: string): boolean {
  return findText(node) === text
}

export function findNode(node: Node | undefined, ...path: Path): Node | undefined {
  let found = node
  for (const name of path) {
    if (found?.kind === 'map') found = found.entries.get(name)
    else found = found?.kind === 'list' ? found.items[Number(name)] : undefined
  }
  return found
}

/** Returns the entries of a YAML map. If the YAML node is not a map, the result is empty. */
export function entriesOf(node: Node | undefined): ReadonlyMap<string, Node> {
  return node?.kind === 'map' ? node.entries : new Map()
}

export function itemsOf(node: Node | undefined): readonly Node[] {
  return node?.kind === 'list' ? node.items : []
}

/**
 * Returns a copy of the map in which the key `name` has the value `node`. Undefined removes the
 * key.
 */
export function withEntry(map: MapNode, name: string, node: Node | undefined): MapNode {
  const entries = new Map(map.entries)
  if (node === undefined) entries.delete(name)
  else entries.set(name, node)
  return { ...map, entries }
}

/** Returns a copy of a map or list with `change` applied to each child. A scalar is unchanged. */
export function mapChildren(
  node: Node,
  path: Path,
  change: (child: Node, path: Path) => Node,
): Node {
  if (node.kind === 'value') return node
  if (node.kind === 'list')
    return {
      ...node,
      items: mapOrRefuse(node.items, (item, at) => change(item, [...path, `[${at}]`])),
    }
  const entries = new Map<string, Node>()
  mapOrRefuse(node.entries, ([name, entry]) => entries.set(name, change(entry, [...path, name])))
  return { ...node, entries }
}

/**
 * Returns the file and line of the value at this path, or of its nearest ancestor if the value does
 * not exist.
 */
export function locationOf(root: Node, path: Path): SourceLocation {
  let node: Node = root
  for (const name of path) {
    const next = findNode(node, name)
    if (next === undefined) break
    node = next
  }
  return node.place
}

export function formatPath(path: Path): string {
  return path.reduce(
    (text, name) => (/^\[\d+\]$/.test(name) || text === '' ? text + name : `${text}.${name}`),
    '',
  )
}

/** Returns an error with file, line and key, such as `compose.yaml:7: services.web: …`. */
export function refuseNode(
  node: { readonly place: SourceLocation },
  path: Path,
  reason: string,
  cause?: unknown,
): SwarmError {
  const where = path.length === 0 ? '' : `${formatPath(path)}: `
  const { message } = refuseAt(node.place, `${where}${reason}`)
  return new KeyRefusal(message, path, { cause, facts: node.place })
}

/** A refusal that knows which key of the Compose file is at fault. */
export class KeyRefusal extends SwarmError {
  readonly path: Path

  constructor(message: string, path: Path, options: ErrorOptions) {
    super('invalid-argument', message, options)
    this.path = path
  }
}

/** Returns an error about the entry `name` of a map. The message names only the map. */
export function refuseEntry(entry: Node, path: Path, name: string, reason: string): SwarmError {
  const { message, facts } = refuseNode(entry, path, reason)
  return new KeyRefusal(message, [...path, name], { facts })
}

export function refuseAt(place: SourceLocation, reason: string, cause?: unknown): SwarmError {
  return new SwarmError('invalid-argument', `${place.file}:${place.line}: ${reason}`, {
    cause,
    facts: place,
  })
}

/** Returns the tree as plain data, without source locations or `!reset` and `!override` tags. */
export function toJson(node: Node): Json {
  if (node.kind === 'list') return node.items.map(toJson)
  if (node.kind === 'value') return node.value ?? null
  return Object.fromEntries([...node.entries].map(([name, entry]) => [name, toJson(entry)]))
}

/** Returns a map of plain values. It leaves out those that are undefined. */
export function newValueMap(
  values: Readonly<Record<string, ValueNode['value']>>,
  place: SourceLocation,
): MapNode {
  const given = Object.entries(values).filter(([, value]) => value !== undefined)
  return newMap(
    given.map(([name, value]) => [name, newValue(value, place)]),
    place,
  )
}
