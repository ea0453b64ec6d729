/**
 * Expands short forms in a Compose file to long forms, such as `build: .` to a map with a context,
 * and fills in their defaults. The values have already been validated against the schema.
 */

import type { Budget } from './budget.ts'
import { mapOrRefuse } from './faults/refusal-list.ts'
import { namesToMap, toDependencies } from './merge.ts'
import {
  findNode,
  findText,
  isNull,
  type MapNode,
  mapChildren,
  type Node,
  newList,
  newMap,
  newValue,
  newValueMap,
  type Path,
  refuseNode,
  withEntry,
} from './node.ts'
import { newPathTable, type PathTable } from './path-table.ts'
import { parsePorts } from './short-port.ts'
import { parseVolume } from './short-volume.ts'

type Transform = (node: Node, path: Path, budget: Budget) => Node

const LONG_FORMS = newPathTable<Transform>({
  'configs.*': toExternal,
  'networks.*': toExternal,
  'secrets.*': toExternal,
  'volumes.*': toExternal,
  'services.*.build': (node) => wrapText(node, 'context'),
  'services.*.build.additional_contexts': toContexts,
  'services.*.build.secrets.*': (node) => wrapText(node, 'source'),
  'services.*.build.ssh': toKeys,
  'services.*.configs.*': (node) => wrapText(node, 'source'),
  'services.*.depends_on': toConditions,
  'services.*.develop.watch.*.ignore': toList,
  'services.*.develop.watch.*.include': toList,
  'services.*.devices.*': toDevice,
  'services.*.dns': toServers,
  'services.*.env_file': toVariableFiles,
  'services.*.extends': (node) => wrapText(node, 'service'),
  'services.*.gpus': toDeviceRequests,
  'services.*.label_file': toList,
  'services.*.models': namesToMapOrNull,
  'services.*.networks': namesToMapOrNull,
  'services.*.ports': toPorts,
  'services.*.secrets.*': (node) => wrapText(node, 'source'),
  'services.*.volumes.*': (node, path) =>
    node.kind === 'value' && !isNull(node) ? parseVolume(node, path) : node,
})

const DEFAULTS = newPathTable<Transform>({
  'services.*.build': (node) => withDefault(node, 'context', '.'),
  'services.*.deploy.resources.reservations.devices.*': withCount,
  'services.*.gpus.*': withCount,
  'services.*.ports.*': (node) =>
    withDefault(withDefault(node, 'protocol', 'tcp'), 'mode', 'ingress'),
  'services.*.secrets.*': (node) =>
    withDefault(node, 'target', `/run/secrets/${findText(findNode(node, 'source')) ?? ''}`),
  'services.*.volumes.*.bind': (node) => withDefault(node, 'create_host_path', true),
})

export function toLongForms(node: Node, budget: Budget): Node {
  return transform(node, [], LONG_FORMS, budget)
}

export function addDefaults(node: Node, budget: Budget): Node {
  return transform(node, [], DEFAULTS, budget)
}

/**
 * Converts the short forms in a Compose file's YAML tree to their long forms, children first.
 * `rules` holds the conversion for each path in the tree.
 */
function transform(node: Node, path: Path, rules: PathTable<Transform>, budget: Budget): Node {
  const inner = mapChildren(node, path, (child, at) => transform(child, at, rules, budget))
  const transformed = rules.find(path)?.(inner, path, budget) ?? inner
  // Keep the value's YAML tag (`!reset` or `!override`). The tag is needed later, when this Compose
  // file is merged with the preceding ones.
  return inner.mark === undefined ? transformed : { ...transformed, mark: inner.mark }
}

function wrapText(node: Node, name: string): Node {
  return findText(node) === undefined ? node : newMap([[name, node]], node.place)
}

function toList(node: Node): Node {
  return node.kind === 'value' && !isNull(node) ? newList([node], node.place) : node
}

function namesToMapOrNull(node: Node): Node {
  return isNull(node) ? node : namesToMap(node)
}

/**
 * Converts the value to a list of DNS servers, dropping the empty entries left by unset variables.
 */
function toServers(node: Node): Node {
  const list = toList(node)
  if (list.kind !== 'list') return list
  return { ...list, items: list.items.filter((item) => findText(item) !== '') }
}

function toContexts(node: Node, path: Path): Node {
  if (node.kind !== 'list') return node
  return newMap(
    node.items.map((item) => {
      const text = findText(item) ?? ''
      const equals = text.indexOf('=')
      if (equals < 0) throw refuseNode(item, path, `"${text}" must have the form name=context`)
      return [text.slice(0, equals), newValue(text.slice(equals + 1), item.place)] as const
    }),
    node.place,
  )
}

function toKeys(node: Node, path: Path): Node {
  if (node.kind !== 'list') return node
  return newMap(
    node.items.map((item) => {
      const text = findText(item) ?? ''
      const equals = text.indexOf('=')
      if (equals >= 0)
        return [text.slice(0, equals), newValue(text.slice(equals + 1), item.place)] as const
      if (text !== 'default')
        throw refuseNode(item, path, `invalid ssh key "${text}": write default or name=path`)
      return [text, newValue(undefined, item.place)] as const
    }),
    node.place,
  )
}

function toConditions(node: Node): Node {
  if (isNull(node)) return node
  const services = toDependencies(node)
  const entries = [...services.entries].map(
    ([name, entry]) =>
      [
        name,
        withDefault(withDefault(entry, 'condition', 'service_started'), 'required', true),
      ] as const,
  )
  return { ...services, entries: new Map(entries) }
}

function toVariableFiles(node: Node): Node {
  const list = toList(node)
  if (list.kind !== 'list') return list
  const items = list.items.map((item) => withDefault(wrapText(item, 'path'), 'required', true))
  return { ...list, items }
}

function toDevice(node: Node, path: Path): Node {
  const text = findText(node)
  if (text === undefined) return node
  const [source = '', target = source, permissions = 'rwm', ...more] = text.split(':')
  if (more.length > 0)
    throw refuseNode(node, path, `too many colons in "${text}": use source, target, permissions`)
  return newValueMap({ source, target: target || source, permissions }, node.place)
}

function toDeviceRequests(node: Node): Node {
  if (findText(node) === undefined) return node
  return newList([newValueMap({ count: 'all' }, node.place)], node.place)
}

function toPorts(node: Node, path: Path, budget: Budget): Node {
  if (node.kind !== 'list') return node
  const items = mapOrRefuse(node.items, (item, index) =>
    item.kind === 'value' ? parsePorts(item, [...path, `[${index}]`], budget) : [item],
  ).flat()
  return { ...node, items }
}

/** Converts the old form `external: {name: …}` to `external: true` and `name`. */
function toExternal(node: Node, path: Path): Node {
  const external = findNode(node, 'external')
  if (node.kind !== 'map' || external?.kind !== 'map') return node
  const converted: MapNode = withEntry(node, 'external', newValue(true, external.place))
  const name = findNode(external, 'name')
  if (name === undefined) return converted
  const own = findNode(node, 'name')
  if (own !== undefined && findText(own) !== findText(name))
    throw refuseNode(external, path, 'name and external.name differ: only write name')
  return withEntry(converted, 'name', name)
}

function withDefault(node: Node, name: string, value: string | boolean): Node {
  if (node.kind !== 'map' || node.entries.has(name)) return node
  return withEntry(node, name, newValue(value, node.place))
}

function withCount(node: Node): Node {
  return findNode(node, 'device_ids') === undefined ? withDefault(node, 'count', 'all') : node
}
